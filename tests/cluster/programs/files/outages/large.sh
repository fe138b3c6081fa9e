# SPDX-License-Identifier: GPL-2.0-only
# A file that is larger than the memory that is left, written to another node's disk and read again.
# shellcheck shell=sh

me=$1 other=$2 place=$3
yes "$me" | head -c 400M > "/mfs/$other$place/large$me"
yes "$me" | head -c 400M | cmp - "/mfs/$other$place/large$me"
