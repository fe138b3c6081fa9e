# SPDX-License-Identifier: GPL-2.0-only
"""The state of tests/probes/interrupt.c survives migration."""

from fixtures.matrix import add_routes

add_routes("interrupt")
