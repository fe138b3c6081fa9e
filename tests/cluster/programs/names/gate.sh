# SPDX-License-Identifier: GPL-2.0-only
# Waits until cc1 has opened the FIFO, and completes the source when its terminal receives a line.
# shellcheck shell=sh disable=SC2034

exec 3>gate
echo opened
read -r line
echo 'int answer(void) { return EDOM; }' >&3
