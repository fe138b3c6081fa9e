# SPDX-License-Identifier: GPL-2.0-only
"""checkpoint_file.py FILE EDIT [ARG…]: edit a checkpoint, following the documented format."""

import ctypes
import json
import struct
import sys

PAGE = 4096
XXH64 = ctypes.CDLL("libxxhash.so.0").XXH64
XXH64.restype, XXH64.argtypes = ctypes.c_uint64, [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64]


def digest(data, seed=0):
    """Return the hash of some bytes."""
    return XXH64(bytes(data), len(data), seed)


def change_vdso(manifest, data):
    """Change the last byte of the saved vDSO, which is padding in its only segment."""
    content = manifest["vdso"]["code"]
    start, end = content["offset"], content["offset"] + content["length"]
    data[end - 1] ^= 1
    data[start:start + 8] = struct.pack("<Q", digest(data[start + 8:end]))
    content["hash"] = digest(data[start:start + 8])


def main(path, edit, *args):
    """Apply one edit. Only the flips leave a wrong hash."""
    with open(path, "rb") as file:
        data = bytearray(file.read())
    interpreter, line, _ = data[:PAGE].split(b"\n", 2)
    header = json.loads(line)
    manifest = json.loads(data[header["manifest_offset"]:])
    del data[header["manifest_offset"]:]
    if edit == "vdso":
        change_vdso(manifest, data)
    elif edit == "flip-memory":
        data[manifest["processes"][0]["memory"]["offset"] + PAGE] ^= 1
    elif edit == "processor":
        manifest["processor"]["present"].append("avx9")
    elif edit == "any-processor":
        manifest["processor"] = {"present": [], "absent": []}
    elif edit == "label":
        manifest["processes"][0]["settings"]["security_labels"] = ["jail (enforce)"]
    elif edit == "landlocked":
        manifest["processes"][0]["settings"]["is_landlocked"] = True
    elif edit == "feature":
        manifest["requires"].append("future")
    elif edit == "rename":
        next(it for it in manifest["files"] if it["path"] == args[0])["path"] = args[1]
    else:
        assert edit == "flip-manifest", edit
    text = json.dumps(manifest).encode()
    header.update(manifest_length=len(text), manifest_hash=digest(text) ^ (edit == "flip-manifest"))
    line = json.dumps(header, separators=(",", ":")).encode()
    data[:PAGE] = (interpreter + b"\n" + line + b"\n").ljust(PAGE, b"\0")
    with open(path, "wb") as file:
        file.write(data + text)


if __name__ == "__main__":
    main(*sys.argv[1:])
