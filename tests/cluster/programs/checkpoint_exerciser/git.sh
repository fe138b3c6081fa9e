# SPDX-License-Identifier: GPL-2.0-only
# shellcheck shell=bash disable=SC2086

export GIT_AUTHOR_DATE=2020-01-01T00:00Z GIT_COMMITTER_DATE=2020-01-01T00:00Z
git init -q --template= .
for step in $(seq "$1"); do
    mkdir -p d$((step % 2)); echo $step >>d$((step % 2))/file; echo $step >new$step; rm -f new$((step - 2))
    git add -A; git -c user.name=User -c user.email=user@example.org -c maintenance.auto=false commit -qm $step
    echo $step
done
git fsck; git status --short; rm .git/index
