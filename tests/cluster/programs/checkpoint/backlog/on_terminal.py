# SPDX-License-Identifier: GPL-2.0-only
# Runs the shell command argv[1] with a terminal as its input.

import pty
import subprocess
import sys

sys.exit(subprocess.call(sys.argv[1], shell=True, stdin=pty.openpty()[1]))
