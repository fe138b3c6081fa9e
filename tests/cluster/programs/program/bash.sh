# SPDX-License-Identifier: GPL-2.0-only
# shellcheck shell=bash disable=SC2012,SC2018,SC2019

for i in 1 2 3 4 5; do
	head -n $((i * 300)) "$1" | tr a-z A-Z | sort | uniq -c | sort -rn | head -n 5
	(cd / && ls -d /usr/*/ | wc -l) >count; cat count
	printf '%s\n' "$(wc -w <"$1")" "$((i ** 7 % 1001))"
	sleep 0.1 & wait $!
	moved $((i * $2))
done
f() { [ "$1" -le 1 ] && echo 1 || echo $(( $1 * $(f $(( $1 - 1 ))) )); }
f 12
