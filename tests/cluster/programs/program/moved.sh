# SPDX-License-Identifier: GPL-2.0-only
# A shell waits here until it has made so many moves. It begins no process meanwhile, for which it would have to be at home.
# shellcheck shell=bash

set -eu
place=$(mktemp -d); trap 'rm -rf "$place"' EXIT; cd "$place"
mkfifo never; exec 3<>never
moved() { local moves; until read -r moves </proc/$$/nmigs && [ "$moves" -ge "$1" ]; do read -r -t 0.05 -u 3 || :; done; }
