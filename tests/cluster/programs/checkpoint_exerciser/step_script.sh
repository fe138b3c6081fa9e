# SPDX-License-Identifier: GPL-2.0-only
# The steps poll without starting programs, which would slow the job.
# shellcheck shell=bash disable=SC2046,SC2086,SC2128,SC2206,SC2317

name=$1 mosrun=$2
exec 9<> <(:)
await() {
    until "$@"; do
        [ -e /proc/$mosrun/exe ] || { cat $name.err >&2; exit 1; }
        read -rt 0.2 -u 9
    done
}
walk() {
    local pid children
    read -r children </proc/$1/task/$1/children
    for pid in $children; do
        read -r program </proc/$pid/comm && case $program in
        mosrecord | exe) continue ;; # init is called exe while it loads the job
        mos*) ;;
        *) members+=($pid) ;;
        esac && walk $pid
    done
} 2>/dev/null
is_away() {
    members=(); walk $mosrun
    [ -e tree/$name/1.out ] && [ -n "$members" ] || return
    for pid in "${members[@]}"; do read -r node </proc/$pid/where; [ "$node" = 2 ] || echo 2 >/proc/$pid/goto; done
    read -r node </proc/$members/where && [ "$node" = 2 ]
} 2>/dev/null
case $3 in
away) await is_away; echo $members >$name.first ;;
save) exec 8<$name.ckpt; kill -XFSZ $mosrun; await [ ! $name.ckpt -ef /dev/fd/8 ] ;;
killed) await [ ! -e /proc/$(<$name.first) ] ;;
esac
exit 0
