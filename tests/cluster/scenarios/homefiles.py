# SPDX-License-Identifier: GPL-2.0-only
"""Home's files on the node of its guests: read once for all of them, and never old."""

import contextlib

from clustertest.failed import Failed, expect
from clustertest.kit import program_text
from clustertest.scenario import scenario
from fixtures.fileops import injected
from fixtures.mappings import PROMPTLY

READS = "cat /sys/class/net/e*/statistics/rx_bytes"
# Bytes that a program may read from home if all files are there: its image, and the answers to its calls.
FOUND = 150_000
# The shell ends the line, so that each measurement includes the exit of its program.
SHELL = "while read word; do $0 -e 'print $ARGV[0]' $word; echo; done"


@scenario("homefiles/again", cpus=2)
def again(cluster):
    """The second program on a node finds the pages of home's files there, whoever its parent is."""
    def runs(shell, word):
        before = int(cluster[2].shell(READS))
        shell.type("%s\n" % word)
        shell.expect(r"%s\r\n%s\r\n" % (word, word), PROMPTLY)
        return int(cluster[2].shell(READS)) - before

    with contextlib.ExitStack() as stack:
        # An earlier scenario may have left /usr/bin/perl in the cache of node 2.
        perl = cluster[1].shell("copy=$(mktemp /var/tmp/perl.XXXXXX); install /usr/bin/perl $copy; echo $copy").strip()
        stack.callback(cluster[1].must, ["rm", perl])
        shells = [stack.enter_context(cluster[1].start(["sh", "-c", SHELL, perl], tty=True)) for _ in range(2)]
        for shell in shells:
            shell.move(2)
        first = runs(shells[0], "first")
        for word, shell in (("second", shells[0]), ("third", shells[1])):
            more = runs(shell, word)
            if not more <= FOUND < first:
                raise Failed("the %s program has read %d bytes, the first one %d" % (word, more, first), 2, shell.command)


TOGETHER_BYTES, TOGETHER_GUESTS = 4 << 20, 6


@scenario("homefiles/together", cpus=2, debug=True)
def together(cluster):
    """Guests that fault on the same pages at the same time fetch them once."""
    home = cluster[1]
    path = home.shell("mktemp /var/tmp/together.XXXXXX").strip()
    try:
        # A mapping of this size gets the smallest requests, which no guest waits long for.
        digest = home.shell(f"head -c {TOGETHER_BYTES} /dev/urandom | tee {path} | md5sum; truncate -s 1G {path}").split()[0]
        script = program_text("homefiles/together.py")
        with home.start(["python3", "-SIc", script, path, str(TOGETHER_BYTES), str(TOGETHER_GUESTS)], tty=True) as process:
            process.expect("^ready", 300)
            before = int(cluster[2].shell(READS))
            process.type("\n")
            expect("digests", [digest] * TOGETHER_GUESTS, process.expect("^digests .* end", 300).split()[1:-1], 1)
            received = int(cluster[2].shell(READS)) - before
    finally:
        home.must(["rm", path])
    if not TOGETHER_BYTES <= received < 2 * TOGETHER_BYTES:
        raise Failed(f"{TOGETHER_GUESTS} guests have received {received} bytes for {TOGETHER_BYTES}", 2)


@scenario("homefiles/stalled", cpus=2, slow=True, debug=True)
def stalled(cluster):
    """A guest fetches a page itself if another guest's request for it gets no answer."""
    home, middle = cluster[1], 64 << 20
    with contextlib.ExitStack() as stack:
        path = home.shell("file=$(mktemp /var/tmp/stalled.XXXXXX); printf A >$file; truncate -s 1G $file; echo $file").strip()
        stack.callback(home.must, ["rm", path])
        argv = ["python3", "-SIc", program_text("homefiles/pages.py"), path]
        first, second = guests = [stack.enter_context(home.start(argv, tty=True)) for _ in range(2)]
        for guest in guests:
            guest.expect("^ready", 300)
            guest.move(2)
            # This fetches the code that reads the mapping.
            guest.type(f"{middle}\n")
            guest.expect(f"byte {middle} is 0", 300)
        with injected(home, "fetch-stall"):
            first.type("0\n")
        second.type("0\n")
        second.expect("byte 0 is 65", PROMPTLY)
        cluster[2].shell("grep -qs read_pages /proc/[0-9]*/stack")


READER = program_text("homefiles/reader.py")
PAGES = 40


@scenario("homefiles/changed", cpus=2, slow=True, debug=True)
def changed(cluster):
    """A file changes that several guests map: each has what is there when it hears of anything, and so have new ones."""
    home = cluster[1]
    path = home.shell("mktemp /var/tmp/changed.XXXXXX").strip()

    def write(number):
        home.shell("python3 -c 'import sys; print(\"%%08d\" %% %d * 512 * %d, end=\"\")' | dd of=%s conv=notrunc status=none"
                   % (number, PAGES, path))

    def look(reader, number):
        reader.type("look\n")
        reader.expect(r"has %08d %08d\r\n" % (number, number), PROMPTLY)

    def arrive(until_end, number):
        reader = until_end.enter_context(home.start(["python3", "-c", READER, path], tty=True))
        look(reader, number)
        reader.move(2)
        return reader

    try:
        with contextlib.ExitStack() as until_end:
            readers = []
            for number in range(6):
                write(number)
                for reader in readers:
                    look(reader, number)
                readers.append(arrive(until_end, number))
                for reader in readers:
                    look(reader, number)
            for reader in readers:
                expect("where it is", "2", reader.where(), 1, reader.command)
        # Nobody has heard of this one.
        write(7)
        with contextlib.ExitStack() as until_end:
            look(arrive(until_end, 7), 7)
    finally:
        home.must(["rm", path])
