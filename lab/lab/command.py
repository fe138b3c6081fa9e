# SPDX-License-Identifier: GPL-2.0-only
"""The command line of `omlab`."""

import argparse
import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable

from lab import counting, hardware, network, place, quota, transfer, web
from lab.cluster import Cluster, NotUp, say
from lab.execute import Execution
from lab.stall import LONGEST

FAILED = 1        # of most commands
NOT_UP = 3        # status: there is no such cluster
EXEC_FAILED = 125  # exec, shell, count: omlab failed, not the command

ABOUT = """\
A cluster of virtual machines on one computer, to try and to test openMosix.

The nodes are numbered from 1, named node1, node2 ... and have the addresses
10.1.0.1, 10.1.0.2 ...  They run Debian trixie; whatever is written on them is
thrown away when they are powered off.  Several clusters may be up at once,
told apart by --name (or $OMLAB_NAME).
"""

HELP = {
    "up": """\
Bring a cluster up, and return when every node sees every other.

The kernel, the guests' disk and the build root are made first if they are
missing, however long that takes.  What it waits for is said on stderr: with
openMosix in the kernel, that every node shows status UP for every other;
otherwise, that they answer to ping.  $OMLAB_KERNEL names another kernel (a bzImage) to boot.""",
    "exec": """\
Run a command on a node, as if it ran here.

Standard output and standard error stay apart, standard input is passed, and
the exit status is the command's (128 + N if signal N ended it; 127 if there
is no such command, 126 if it cannot be run, 125 if omlab itself failed).
Nothing is added and no shell is between: the arguments arrive as they are.
SIGINT, SIGTERM, SIGHUP and SIGQUIT are passed on to the command's process
group.  The end of the command ends the exec, even if a process that it left
behind still holds its output.  If omlab is killed, the command gets SIGHUP.

The command starts in the user's home directory with a small environment of
its own.  Besides root there is an ordinary user named "user".""",
    "push": """\
Copy a file or a directory to a node.

As with cp -r: an existing directory DST gets SRC inside.  Modes are kept,
everything belongs to root.""",
    "pull": """\
Copy a file or a directory from a node.

As with cp -r: an existing directory DST gets SRC inside.  Modes are kept.
A file of /proc may be pulled, too.""",
    "shell": "Log in to a node: an interactive shell on a terminal of its own.",
    "web": """\
Make the cluster page of a node reachable from this computer's browser.

Prints a link that works once, and forwards a port of the loopback address
until it is interrupted.  Run it again for a new link.""",
    "cut": """\
Take a node's network away, in both directions, until `heal`.

Its cable is pulled at the far end: the node keeps its carrier and its address
and merely meets silence.  exec, push, pull and shell go on working.""",
    "heal": "Give a node its network back.  Returns at once; the others see the node again a little later.",
    "limit": "Limit the traffic towards a node to --rate.  Without the option, restore the cluster's rate.",
    "stall": """\
Have a node stand still for SECONDS, and return when it goes on.

As if it had no memory left: its kernel answers on the network, and no
program or worker of it gets on.  exec and shell wait, too.""",
    "kill": "Power a node off, as if its plug were pulled.  What was written on it is lost.",
    "start": """\
Power a node on again, from the clean disk, and return when it sees the others that are on.

It may have other processors than before, until it is powered off.""",
    "quota": """\
Give a node only a part of the time, as if its processors were slower.

PERCENT is of the time of all its CPUs, from 5 to 100; 100 is no quota.  It
holds until it is changed, also when the node is powered off and on.  The
kernel measures its speed when it boots, and when somebody tells it to:
`mosctl setspeed 0`.""",
    "count": """\
Run a command on this computer, and print the instructions of every node meanwhile.

The cluster must have been started with `up --count`.  The report goes to
standard error, and the exit status is the command's, as for exec.  Timer
interrupts are counted apart, because their number depends on the elapsed time.

    omlab count --top 20 -- omlab exec 1 -- mosrun -2 true""",
    "status": """\
Show the nodes and what their kernels complain about.

Warnings, oopses, lockdep, RCU, hung-task and KASAN reports are
found on the consoles and shown by fingerprint: kind and topmost functions.
The exit status is 0 if all is well, 1 if there is any report, 3 if the
cluster is not up.""",
    "logs": "Print a node's console, from the first power-on of this cluster.  Works after `down`, too.",
    "down": "End a cluster: all its machines, its network and its daemon.  Its consoles stay for `logs`.",
}


def node_number(text):
    """NODE: 2 or node2."""
    match = re.fullmatch(r"(?:node)?([1-9]\d{0,2})", text)
    if not match:
        raise argparse.ArgumentTypeError("not a node: %s" % text)
    return int(match.group(1))


def count(most):
    """A whole number from 1 to MOST."""
    def parse(text):
        if not text.isdigit() or not 1 <= int(text) <= most:
            raise argparse.ArgumentTypeError("not a number from 1 to %d: %s" % (most, text))
        return int(text)
    return parse


def percent(text):
    """PERCENT: 40 or 40%."""
    number = text.removesuffix("%")
    if not number.isdigit() or not quota.LEAST <= int(number) <= quota.ALL:
        raise argparse.ArgumentTypeError("not a percentage from %d to %d: %s" % (quota.LEAST, quota.ALL, text))
    return int(number)


def node_percent(text):
    """NODE=PERCENT."""
    node, _, part = text.partition("=")
    return node_number(node), percent(part)


def feature(text):
    """FEATURE: avx2."""
    if not re.fullmatch(r"[a-z0-9][a-z0-9_.-]*", text):
        raise argparse.ArgumentTypeError("not a feature of a processor: %s" % text)
    return text


def model(text: str) -> str:
    """Parse a processor model of QEMU, optionally with features: Haswell or Westmere,+rdtscp."""
    if not re.fullmatch(r"\w[\w.-]*(,[+-]?\w[\w.=-]*)*", text):
        raise argparse.ArgumentTypeError("not a processor model such as Haswell or Westmere,+rdtscp: %s" % text)
    return text


def node_model(text: str) -> tuple[int, str]:
    """Parse NODE=MODEL."""
    node, _, name = text.partition("=")
    return node_number(node), model(name)


def node_parameters(text: str) -> tuple[int, str]:
    """Parse NODE=PARAMETERS."""
    node, _, parameters = text.partition("=")
    if not parameters.strip():
        raise argparse.ArgumentTypeError("not NODE=PARAMETERS, such as 2=openmosix.cpu=v3: %s" % text)
    return node_number(node), parameters


def mebibytes(text):
    """MEM: 2048, 2048M or 2G."""
    match = re.fullmatch(r"(\d+)([MmGg]?)(?:i?[Bb])?", text)
    size = int(match.group(1)) * (1024 if match.group(2) in "Gg" and match.group(2) else 1) if match else 0
    if size < 128:
        raise argparse.ArgumentTypeError("not a memory size of at least 128M: %s" % text)
    return size


def for_nodes(parse_value: Callable[[str], int]) -> Callable[[str], hardware.Setting]:
    """Return a parser for NODE=VALUE, or for a plain VALUE, which applies to all nodes."""
    def parse(text: str) -> hardware.Setting:
        node, equals, value = text.rpartition("=")
        return node_number(node) if equals else None, parse_value(value)
    return parse


def rate(text):
    """RATE: checked here, so that mistakes show early."""
    try:
        network.bits(text)
    except place.Failure as failure:
        raise argparse.ArgumentTypeError(str(failure)) from None
    return text


def expression(text: str) -> re.Pattern[str]:
    """Parse a regular expression."""
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError("not a regular expression (%s): %s" % (error, text)) from None


def share(text):
    """HOSTDIR:GUESTDIR."""
    host, _, guest = text.rpartition(":")
    if not host or not guest.startswith("/") or re.search(r"\s", guest):
        raise argparse.ArgumentTypeError("not HOSTDIR:/GUESTDIR: %s" % text)
    if not os.path.isdir(host):
        raise argparse.ArgumentTypeError("no directory %s" % host)
    return {"host": os.path.abspath(host), "guest": guest}


def parser():
    """The grammar."""
    name = argparse.ArgumentParser(add_help=False)
    name.add_argument("--name", default=argparse.SUPPRESS, help="the cluster's name (default: $OMLAB_NAME or default)")
    top = argparse.ArgumentParser(prog="omlab", description=ABOUT, parents=[name],
                                  formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False)
    commands = top.add_subparsers(dest="command", metavar="COMMAND", required=True)

    def command(verb, *positionals, usage=None):
        sub = commands.add_parser(verb, parents=[name], help=HELP[verb].split("\n")[0], description=HELP[verb],
                                  formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False,
                                  usage=usage)
        for positional in positionals:
            sub.add_argument(positional.lower(), metavar=positional,
                             **({"type": node_number} if positional == "NODE" else {}))
        return sub

    up = command("up")
    up.add_argument("--nodes", type=count(64), default=2, metavar="N", help="number of nodes (default: 2)")
    up.add_argument("--cpus", type=for_nodes(count(64)), action="append", default=[], metavar="[NODE=]C",
                    help="CPUs of all nodes, or of one: 2=4; may be repeated (default: 1)")
    up.add_argument("--mem", type=for_nodes(mebibytes), action="append", default=[], metavar="[NODE=]M",
                    help="memory of all nodes, or of one, in MiB or as 2G: 1=512; may be repeated (default: 2G)")
    up.add_argument("--boot-timeout", type=count(86400), default=os.environ.get("OMLAB_BOOT_TIMEOUT") or None,
                    metavar="SECONDS", help="time in which a booting node must show progress "
                    "(default: $OMLAB_BOOT_TIMEOUT, or 180, or 600 with --debug)")
    up.add_argument("--accel", choices=("auto", "kvm", "tcg"), default="auto",
                    help="auto (default) takes KVM if a guest really boots with it in time, else TCG")
    up.add_argument("--rate", type=rate, metavar="RATE",
                    help="speed of each node's network, as 1gbit or 100mbit (tbf on its cable, towards the node)")
    up.add_argument("--debug", action="store_true", help="boot the debug kernel")
    up.add_argument("--count", action="store_true", help="count instructions, for `omlab count`; implies --accel tcg")
    up.add_argument("--page-levels", type=int, choices=(4, 5), default=4,
                    help="levels of page tables (default: 4); with KVM, 5 needs a host with LA57")
    up.add_argument("--share", type=share, action="append", default=[], metavar="HOSTDIR:GUESTDIR", dest="shares",
                    help="show a directory of the host on all nodes, read-write (9p); may be repeated")
    up.add_argument("--quota", type=node_percent, action="append", default=[], metavar="NODE=PERCENT", dest="quotas",
                    help="a node runs only for this part of the time, from the start; may be repeated")
    up.add_argument("--model", type=node_model, action="append", default=[], metavar="NODE=MODEL", dest="models",
                    help="a node's processor model, by QEMU's name: 2=Haswell; may be repeated")
    up.add_argument("--append", type=node_parameters, action="append", default=[], metavar="NODE=PARAMETERS",
                    dest="appends", help="further kernel parameters of a node: 2=openmosix.cpu=v3; may be repeated")
    run = command("exec", "NODE", usage="omlab exec NODE [--user U] [--tty] -- CMD [ARG ...]")
    run.add_argument("--user", default="root", metavar="U", help="run as this user (default: root)")
    run.add_argument("--tty", "-t", action="store_true",
                     help="give the command a terminal; output and errors then are one stream")
    command("push", "NODE", "SRC", "DST")
    command("pull", "NODE", "SRC", "DST")
    command("shell", "NODE").add_argument("--user", default="root", metavar="U", help="log in as (default: root)")
    page = command("web")
    page.add_argument("node", type=node_number, nargs="?", default=1, metavar="NODE", help="default: 1")
    page.add_argument("--user", default="root", metavar="U", help="with this user's rights (default: root)")
    page.add_argument("--port", type=count(65535), metavar="P",
                      help="port on this computer (default: 4680, or any if that is in use)")
    for verb in ("cut", "heal", "kill"):
        command(verb, "NODE")
    start = command("start", "NODE")
    start.add_argument("--cpus", type=count(64), metavar="C", help="with so many CPUs (default: as for up)")
    start.add_argument("--without", type=feature, action="append", default=[], metavar="FEATURE",
                       help="whose CPUs lack a feature, by QEMU's name: avx2; may be repeated")
    start.add_argument("--model", type=model, metavar="MODEL",
                       help="with this processor model, by QEMU's name: Haswell (default: as for up)")
    start.add_argument("--append", metavar="PARAMETERS", help="with these further kernel parameters (default: as for up)")
    start.add_argument("--kernel", type=os.path.realpath, metavar="BZIMAGE", help="with this kernel (default: as for up)")
    command("limit", "NODE").add_argument("--rate", type=rate, metavar="RATE", help="such as 8mbit")
    command("stall", "NODE").add_argument("seconds", type=count(LONGEST), metavar="SECONDS",
                                          help="from 1 to %d" % LONGEST)
    command("quota", "NODE").add_argument("percent", type=percent, metavar="PERCENT", help="from 5 to 100")
    meter = command("count", usage="omlab count [--top N] [--match REGEX] [--mips M] -- CMD [ARG ...]")
    meter.add_argument("--top", type=count(1000000), default=0, metavar="N",
                       help="list the N kernel functions with the most instructions, and their calls")
    meter.add_argument("--match", type=expression, metavar="REGEX", help="list the kernel functions whose names match")
    meter.add_argument("--mips", type=count(100000), default=0, metavar="M",
                       help="limit each CPU to M million instructions per second meanwhile")
    command("status").add_argument("--json", action="store_true", help="for programs")
    command("logs", "NODE")
    command("down")
    return top


def build(kernel):
    """Have all built that a cluster needs: the paths of KERNEL, if it is one of ours, and of the disk."""
    try:
        done = subprocess.run([os.path.join(place.SCRIPTS, "build"), kernel], stdout=subprocess.PIPE,
                              stdin=subprocess.DEVNULL, text=True, check=True)
    except subprocess.CalledProcessError:
        raise place.Failure("nothing to boot, see above") from None
    return done.stdout.splitlines()


def do_up(cluster, options):
    """Find or make kernel, programs and disk, then start."""
    quotas = dict(options.quotas)
    if max(quotas, default=0) > options.nodes:
        raise place.Failure("a quota for node %d, and there are %d nodes" % (max(quotas), options.nodes))
    for number, value in options.models + options.appends:
        if number > options.nodes:
            raise place.Failure("%s for node %d, and there are %d nodes" % (value, number, options.nodes))
    cpus = hardware.per_node("--cpus", options.cpus, options.nodes, hardware.DEFAULT_CPUS)
    mem = hardware.per_node("--mem", options.mem, options.nodes, hardware.DEFAULT_MEM)
    appends = {number: " ".join(text for node, text in options.appends if node == number)
               for number, _ in options.appends}
    # The kernel clears its LA57 flag briefly while it identifies the processor, and KASAN reports
    # an interrupt in that window as a wild access.
    if options.debug and options.page_levels == 5:
        raise place.Failure("the debug kernel needs four-level page tables")
    if options.count and options.accel == "kvm":
        raise place.Failure("cannot count instructions with KVM; use --accel tcg")
    lock = cluster.claim()
    kernel = os.environ.get("OMLAB_KERNEL")
    *made, image = build("none" if kernel else "debug" if options.debug else "lab")
    if not kernel:
        kernel = os.path.join(made[0], "bzImage")
    if options.count:
        counting.read_functions(os.path.realpath(kernel))  # Fail before anything boots.
    cluster.up(lock, {
        "plugin": counting.build_plugin() if options.count else None, "accel": "tcg" if options.count else options.accel,
        "nodes": options.nodes, "cpus": cpus, "mem": mem, "rate": options.rate, "boot_timeout": options.boot_timeout,
        "debug": options.debug, "shares": options.shares, "quotas": quotas, "kernel": os.path.realpath(kernel),
        "image": image, "page_levels": options.page_levels, "models": dict(options.models), "appends": appends})
    return 0


def do_exec(cluster, options):
    """A command on a node."""
    try:
        return Execution(cluster, options.node, options.argv, options.user, options.tty).run()
    except place.Failure as failure:
        say(str(failure))
        return EXEC_FAILED


def do_shell(cluster, options):
    """An interactive terminal."""
    options.argv, options.tty = ["/bin/bash", "--login"], True
    return do_exec(cluster, options)


def do_push(cluster, options):
    """Files to a node."""
    return transfer.push(cluster, options.node, options.src, options.dst)


def do_pull(cluster, options):
    """Files from a node."""
    return transfer.pull(cluster, options.node, options.src, options.dst)


def do_web(cluster, options):
    """Forward the cluster page."""
    web.serve(cluster, options.node, options.user, options.port)
    return 0


def do_request(cluster, options):
    """cut, heal, kill."""
    cluster.connect().request(options.command, node=options.node)
    return 0


def do_start(cluster, options):
    """Power on."""
    cluster.connect().request("start", node=options.node, cpus=options.cpus, without=options.without,
                              kernel=options.kernel, model=options.model, append=options.append)
    return 0


def do_limit(cluster: Cluster, options: argparse.Namespace) -> int:
    """Change the rate of a link."""
    cluster.connect().request("limit", node=options.node, rate=options.rate)
    return 0


def do_stall(cluster, options):
    """A node stands still."""
    cluster.connect().request("stall", node=options.node, seconds=options.seconds)
    return 0


def do_quota(cluster, options):
    """A part of the time."""
    cluster.connect().request("quota", node=options.node, percent=options.percent)
    return 0


def do_count(cluster: Cluster, options: argparse.Namespace) -> int:
    """Count while a command runs on the host."""
    # End through the with statement, which removes the limit.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    try:
        with counting.counted(cluster, options.mips) as interval:
            try:
                status = subprocess.run(options.argv, env={**os.environ, "OMLAB_NAME": cluster.name}).returncode
            except OSError as error:
                say("%s: %s" % (options.argv[0], error.strerror))
                return 127 if isinstance(error, FileNotFoundError) else 126
    except place.Failure as failure:
        say(str(failure))
        return EXEC_FAILED
    print(*counting.describe(interval, options.top, options.match), sep="\n", file=sys.stderr)
    return status if status >= 0 else 128 - status


def do_status(cluster, options):
    """Nodes and reports."""
    try:
        status = cluster.status()
    except NotUp as failure:
        say(str(failure))
        return NOT_UP
    if options.json:
        print(json.dumps(status, indent=1))
    else:
        print("cluster %s: %d nodes, %s, %s%s" % (
            status["name"], len(status["nodes"]),
            hardware.describe([(node["cpus"], node["mem"]) for node in status["nodes"]]), status["accel"],
            ", %s" % status["rate"] if status["rate"] else ""))
        print("%-5s %-10s %-8s %-8s %-6s %s" % ("node", "address", "state", "network", "quota", "reports"))
        for node in status["nodes"]:
            print("%-5d %-10s %-8s %-8s %-6s %d" % (node["node"], node["address"], node["state"], node["network"],
                                                    "%d%%" % node["quota"], len(node["reports"])))
        for node in status["nodes"]:
            for report in node["reports"]:
                print("\nnode %d: %s\n%s" % (node["node"], report["fingerprint"], report["text"].strip("\n")))
    return FAILED if status["reports"] else 0


def do_logs(cluster, options):
    """A console."""
    sys.stdout.write(cluster.console(options.node))
    return 0


def do_down(cluster, _options):
    """The end."""
    if not cluster.down():
        say("cluster %s was not up" % cluster.name)
    return 0


DO = {"up": do_up, "exec": do_exec, "push": do_push, "pull": do_pull, "shell": do_shell, "cut": do_request,
      "heal": do_request, "kill": do_request, "start": do_start, "quota": do_quota, "stall": do_stall,
      "limit": do_limit, "web": do_web, "count": do_count, "status": do_status, "logs": do_logs, "down": do_down}


def main(arguments):
    """Run `omlab ARGUMENTS`; return its exit status."""
    for fd in (0, 1, 2):  # a closed standard stream must not become some other file of ours
        try:
            os.fstat(fd)
        except OSError:
            os.open("/dev/null", os.O_RDWR)
    argv = None
    if "--" in arguments:
        cut = arguments.index("--")
        arguments, argv = arguments[:cut], arguments[cut + 1:]
    grammar = parser()
    options = grammar.parse_args(arguments)
    if (options.command in ("exec", "count")) != bool(argv):
        grammar.error("exec and count need `-- CMD`, and no other command has it")
    options.argv = argv
    try:
        cluster = Cluster(getattr(options, "name", os.environ.get("OMLAB_NAME") or "default"))
        return DO[options.command](cluster, options)
    except place.Failure as failure:
        say(str(failure))
        return FAILED
    except BrokenPipeError:  # head has seen enough
        os.dup2(os.open("/dev/null", os.O_WRONLY), 1)
        return 141
    except KeyboardInterrupt:
        return 130
