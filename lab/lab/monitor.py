# SPDX-License-Identifier: GPL-2.0-only
"""QEMU's monitor, which shows the processors of a node that does not respond."""

import asyncio
import re
import socket

PROMPT = b"(qemu) "
SECONDS = 10


async def processors(monitor: socket.socket) -> str:
    """Return a line for each processor with its instruction pointer, its flags and whether it is halted."""
    reader, writer = await asyncio.open_connection(sock=monitor, limit=1 << 20)
    try:
        await asyncio.wait_for(reader.readuntil(PROMPT), SECONDS)
        writer.write(b"info registers -a\n")
        text = (await asyncio.wait_for(reader.readuntil(PROMPT), SECONDS)).decode(errors="replace")
    except (TimeoutError, ConnectionError, asyncio.IncompleteReadError):
        return "QEMU's monitor does not respond"
    finally:
        writer.close()
    return "\n".join(re.findall(r"(?m)^[RE]IP=.*HLT=\d", text))
