# SPDX-License-Identifier: GPL-2.0-only

require "digest"
threads = 4.times.map { |seed| Thread.new {
  value = seed.to_s
  40000.times { value = Digest::SHA256.digest(value) }
  value.unpack1("H*")
} }
puts threads.map(&:value)
