# SPDX-License-Identifier: GPL-2.0-only
# shellcheck shell=sh disable=SC2086

for pause; do
    "$0" 600 &
    sleep $pause
    echo 2 > /proc/$!/goto
    until grep -q setuid-sleep /proc/$!/comm; do sleep 0.01; done
    echo racer $!
done 2> /dev/null
wait
