# SPDX-License-Identifier: GPL-2.0-only
# Repeats the command after the number of the first round in new directories, so that every
# loss hits it, however fast the host is.
# shellcheck shell=bash disable=SC2046,SC2103,SC2164

for ((round = $1; ; round++)); do
    mkdir $round; cd $round; seq 3000 >source
    "${@:2}" >../$round.out
    cd ..; echo $round
    [ ! -e ../last ] || [ $round -lt $(<../last) ] || exit 0
done
