# SPDX-License-Identifier: GPL-2.0-only
# Everyday changes, none of which is synced.
# shellcheck shell=sh

mkdir -p new/sub; echo first >new/sub/file; ln new/sub/file new/link; ln -s sub/file new/symlink; mkfifo new/fifo
head -c 3M /dev/urandom >new/large; truncate -s 2500000 new/large; setfattr -n user.a -v value new/large
for version in 1 2 3; do echo $version >document.tmp; mv document.tmp document; done
echo more >>old; chmod 400 old; touch -d 2001-01-01 new/link; rm removed; mv moved new/; cp --reflink=never new/link copy
mkdir gone; echo gone >gone/file; mv gone/file kept; rmdir gone; chmod 555 new/sub
