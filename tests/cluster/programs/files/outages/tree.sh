# SPDX-License-Identifier: GPL-2.0-only
# A source tree, looked through twice: the second look finds all of it in the cache.
# shellcheck shell=sh disable=SC2164

cd "/mfs/1$1/one"; git init -q; mkdir -p a/b; cp /etc/*.conf a; cp /etc/passwd a/b
git add .; git -c user.name=x -c user.email=x commit -qm x; sleep 1; touch .; git status --short; git status --short
