# SPDX-License-Identifier: GPL-2.0-only

open my $file, "<", $ARGV[0] or die; my (%count, $sum);
while (<$file>) { $count{lc $_}++ for split; $sum += length }
for my $turn (1 .. 4) { my %turned = map { scalar reverse($_) => $count{$_} } keys %count; %count = %turned }
printf "%s %d\n", $_, $count{$_} for (sort { $count{$b} <=> $count{$a} || $a cmp $b } keys %count)[0 .. 30];
print "$sum\n";
