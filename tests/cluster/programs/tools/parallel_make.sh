# SPDX-License-Identifier: GPL-2.0-only
# Runs make with $1 jobs, none of which ends before all have started. Prints make's job limit.
# shellcheck shell=sh disable=SC2164

cd "$(mktemp -d)"
trap 'rm -r "$PWD"' EXIT
cat >Makefile <<'END'
all: $(JOBS) ; @echo $(filter -j%,$(MAKEFLAGS))
$(JOBS): ; @: >$@; until ls $(JOBS) >/dev/null 2>&1; do sleep 0.1; done
END
mosrun --wide make JOBS="$(seq -s ' ' -f job%g "$1")"
