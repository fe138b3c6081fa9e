# SPDX-License-Identifier: GPL-2.0-only
# shellcheck shell=bash disable=SC2046,SC2164

cd $(mktemp -d)
git init -q .
python3 - <<'END'
import random
chance = random.Random(1)
for number in range(400):
    with open("file%d" % number, "w") as file:
        file.write("\n".join("%x" % chance.getrandbits(200 + number % 7) for _ in range(150)))
END
export GIT_AUTHOR_DATE=2000-01-01T00:00:00Z GIT_COMMITTER_DATE=2000-01-01T00:00:00Z
git add .
git -c user.name=user -c user.email=user commit -qm all
git -c pack.threads=3 gc -q --aggressive
git fsck --full --strict && git count-objects -v | grep -v size && git rev-parse HEAD
