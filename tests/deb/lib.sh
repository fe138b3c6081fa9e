# SPDX-License-Identifier: GPL-2.0-only
# shellcheck shell=bash
#
# Functions of the tests that run on the plain Debian of tests/deb/run.
set -uo pipefail
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
passed=0 failed=0

# check NAME COMMAND…: reports whether the command succeeds, and shows its output if not.
check() {
	local name=$1
	shift
	if "$@" >/srv/log 2>&1; then
		passed=$((passed + 1))
		echo "ok $name"
	else
		failed=$((failed + 1))
		echo "not ok $name"
		sed 's/^/# /' /srv/log
	fi
}
summarize() { echo "$passed passed, $failed failed, 0 skipped"; }

# Runs a command, and keeps its output for said().
record() { "$@" 2>&1 | tee /srv/said; }
said() { grep -qF -- "$1" /srv/said; }
# fails_with TEXT COMMAND…
fails_with() { ! record "${@:2}" && said "$1"; }

# Lists every file with its mode, owner and, below /etc, content, except the state of apt and dpkg.
files() {
	find / -xdev \( -path /proc -o -path /sys -o -path /dev -o -path /run -o -path /srv -o -path /tmp -o -path /var/log \
		-o -path /var/cache -o -path /var/lib/apt -o -path /var/lib/dpkg \) -prune -o -printf '%p %M %u:%g %l\n' | sort
	find /etc -type f -exec sha256sum {} + | sort -k 2
}
same() { files | diff /srv/before -; }

# Makes FOLDER the only source of apt.
use_repository() {
	rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
	echo "deb [trusted=yes] file:$1 ./" >/etc/apt/sources.list.d/openmosix.list
	apt-get --error-on=any update
}
