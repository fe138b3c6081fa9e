# SPDX-License-Identifier: GPL-2.0-only
# shellcheck shell=sh disable=SC2016,SC2162

read line
exec env -i word="$line" sh -c 'read where < /proc/$$/where; echo "$$ $where $word $0 $#"; read line' "last one" "" two
