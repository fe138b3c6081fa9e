# SPDX-License-Identifier: GPL-2.0-only
# Appends to the file ARGV[0] and truncates it by name, while the appended data is still cached.
use strict;

for (1 .. 12) {
	open(my $file, ">>", $ARGV[0]) or die "open: $!";
	syswrite($file, "x" x 2000) or die "write: $!" for 1 .. 4;
	truncate($ARGV[0], 100) or die "truncate: $!";
	close($file) or die "close: $!";
}
