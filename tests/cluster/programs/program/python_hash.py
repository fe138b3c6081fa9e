# SPDX-License-Identifier: GPL-2.0-only

import hashlib, sys
data = open(sys.argv[1], "rb").read()
for name in ("md5", "sha1", "sha256", "sha512", "blake2b", "sha3_256"):
    value = b""
    for turn in range(30):
        value = hashlib.new(name, value + data).digest()
    print(name, value.hex())
