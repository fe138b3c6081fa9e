# SPDX-License-Identifier: GPL-2.0-only
"""Debian's CRIU on a lab node.

The lab's kernel has no netfilter, and libnftables then ends CRIU while it probes the kernel. CRIU
uses that library only to lock network connections, so a job without them runs with an empty one.
"""

LIBRARY = "/tmp/no-nftables.so"
SOURCE = """
void *nft_ctx_new(unsigned int flags) { return ""; }
void nft_ctx_free(void *context) {}
int nft_run_cmd_from_buffer(void *context, const char *command) { return 0; }
"""


def criu_command(node):
    """Prepare a node, and return the shell words that run CRIU there."""
    node.must(["gcc", "-shared", "-fPIC", "-xc", "-o", LIBRARY, "-"], 180, stdin=SOURCE)
    return f"env LD_PRELOAD={LIBRARY} criu"
