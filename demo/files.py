# SPDX-License-Identifier: GPL-2.0-only
"""The end: a file that both nodes read and write, and so does a program that moves meanwhile."""

from typing import Any

USER = ["setpriv", "--reuid=1000", "--regid=1000", "--clear-groups"]
FILE = "/home/user/notes"
SHARED = "/mfs/1" + FILE
PROGRAM = """\
import os, time
place = None
while place != "2":
    before, place = place, os.readlink("/mfs/here")
    if place != before:
        with open("%s", "a") as notes:
            print("a program on node", place, file=notes)
    time.sleep(0.05)
""" % SHARED
EXPECTED = "written on node 1\nchanged on node 2\na program on node 1\na program on node 2\n"


class Files:
    """One file of node 1, by its name there and below /mfs."""

    def __init__(self, cluster: Any, screen: Any) -> None:
        self.cluster, self.screen = cluster, screen

    def type(self, number: int, command: str) -> str:
        """Have an ordinary user type a command on a node; what it prints."""
        output: str = self.cluster[number].user.shell(command)
        self.screen.command(number, command, output)
        return output

    def run(self) -> bool:
        """Whether both nodes see all that was written."""
        screen, home = self.screen, self.cluster[1]
        screen.step("Access the files of any node through oMFS: /mfs/1 is node 1")
        for number, node in self.cluster.nodes.items():
            node.write("/proc/hpc/admin/balance", "off")
            node.must(["mkdir", "-p", "/mfs"])
            node.must(["mount", "-t", "mfs", "mfs", "/mfs"])
            screen.command(number, "mount -t mfs mfs /mfs", prompt="#")
        self.type(1, "echo written on node 1 > %s" % FILE)
        self.type(2, "echo changed on node 2 >> %s" % SHARED)

        home.user.must(["tee", "/tmp/notes.py"], stdin=PROGRAM)
        screen.command(1, "python3 /tmp/notes.py &       # appends a line on each node it runs on")
        with home.user.start(["python3", "/tmp/notes.py"]) as program:
            home.until(FILE, "program on node 1")
            # The program ends as soon as it has arrived. The file shows that it did.
            self.type(1, "echo 2 > /proc/%d/goto" % program.pid)
            status = program.finish(120)["status"]
        seen = [self.type(1, "cat %s" % FILE), self.type(2, "cat %s" % SHARED)]
        return status == 0 and seen == [EXPECTED, EXPECTED]
