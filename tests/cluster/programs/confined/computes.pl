# SPDX-License-Identifier: GPL-2.0-only
# Computes without system calls, for about half a second of CPU time in all.

my ($count, $start) = (0, (times)[0]);
do { $count++ for 1 .. 100_000 } until (times)[0] - $start > 0.5;
open my $where, "<", "/proc/self/where" or die;
print <$where>;
