# SPDX-License-Identifier: GPL-2.0-only
# Each node changes files of all others, in the same directories.
# shellcheck shell=sh disable=SC2034,SC2164

place=$1 me=$2
for turn in $(seq 30); do
    for node in 1 2 3; do
        cd "/mfs/$node$place"
        echo "$me $turn" > "new$me"
        mv "new$me" last
        read -r line < last
        if mkdir both 2>/dev/null; then rmdir both; fi
    done
done
