# SPDX-License-Identifier: GPL-2.0-only
#
# The transport's half that touches sockets, pages on their way through them, and the sockets of
# checkpoints.

obj-y := checkpoint.o pages.o records.o socket.o
