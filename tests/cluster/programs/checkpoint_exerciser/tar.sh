# SPDX-License-Identifier: GPL-2.0-only
# shellcheck shell=bash disable=SC2086

for step in $(seq "$1"); do
    mkdir batch; cp source batch/$step; ln -s $step batch/link
    XZ_OPT='-0 -T1' tar -cJf part.tmp --mtime=@0 --sort=name batch
    mv part.tmp $step.tar.xz; mv batch done$step; rm -rf done$((step - 1))
    echo $step
done
