# SPDX-License-Identifier: GPL-2.0-only
# A job of which the quota takes one checkpoint, and that keeps appending.

open R, "/dev/urandom"; read R, $data, 12 << 20;
until (-e "go") {
    open F, ">>disk/results" or die $!; print F "x" x 4096; close F or die $!;
    select undef, undef, undef, 0.1;
}
