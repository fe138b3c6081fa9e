# SPDX-License-Identifier: GPL-2.0-only
"""The name cache under AppArmor profiles, and the cause that mosctl why gives when the cache is off."""

import struct

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import scenario
from fixtures.names import AWAY, HOME, at_least, cache_modes, uses

SECURITY = "/sys/kernel/security"
# From security/apparmor/include/policy_unpack.h.
U32, NAME, STRING, STRUCT, STRUCT_END = 2, 4, 5, 7, 8
COMPLAIN, UNCONFINED = 1, 3
ABI = 7

LOOKER = program_text("names/labels/looker.py")


def profile(name, mode):
    """Return the binary policy of a profile without rules."""
    def text(tag, value):
        return struct.pack(f"<BH{len(value) + 1}s", tag, len(value) + 1, value.encode())

    def numbers(*values):
        return b"".join(struct.pack("<BI", U32, value) for value in values)

    def group(title, content):
        return text(NAME, title) + bytes([STRUCT]) + content + bytes([STRUCT_END])

    body = text(STRING, name) + group("flags", numbers(0, mode, 0)) + numbers(0, 0, 0, 0)
    return text(NAME, "version") + numbers(ABI) + group("profile", body)


@scenario("names/labels", slow=True)
def labels(cluster):
    """A profile that allows everything leaves the cache on, and mosctl why names what turns it off."""
    home = cluster[HOME]
    home.shell(f"mountpoint -q {SECURITY} || mount -t securityfs none {SECURITY}")
    for name, mode in (("editor", UNCONFINED), ("watched", COMPLAIN)):
        load = f"open('{SECURITY}/apparmor/.replace', 'wb', 0).write({profile(name, mode)!r})"
        home.must(["python3", "-c", load])
    for settings, place, name, cause in (("on on", "/", "editor", None), ("on on", "/", "watched", "label"),
                                         ("off on", "/", "editor", "setting"), ("on off", "/", "editor", "setting"),
                                         ("on on", "/proc", "editor", "file_system")):
        before = uses(cluster)
        with cache_modes(cluster, *settings.split()), home.start(["python3", "-c", LOOKER, place, name], tty=True) as looker:
            looker.expect("^done")
            lines = home.must(["mosctl", "why", str(looker.pid)]).splitlines()
        expect("causes", [f"({cause})"] if cause else [],
               [line.split()[-1] for line in lines if line.startswith("the name cache is off")], HOME)
        if cause in ("label", "setting"):
            expect("cached lookups", before, uses(cluster), AWAY)
        else:
            at_least("cached lookups", 50, uses(cluster) - before, AWAY)
