# SPDX-License-Identifier: GPL-2.0-only
# Git reads files that are as new as the index, and uses threads for 1,000 files or more.
# shellcheck shell=sh disable=SC2035,SC2086

git init -q
for dir in $(seq 30); do
    mkdir $dir
    for file in $(seq 30); do echo same >$dir/$file; done
done
touch -d yesterday */*
git add .
git -c user.name=x -c user.email=x commit -qm x
echo changed >1/1; echo new >2/new; rm 3/3
