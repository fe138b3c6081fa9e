# SPDX-License-Identifier: GPL-2.0-only
"""A node: one virtual machine, its console, and the channel to its agent."""

import asyncio
import contextlib
import json
import os
import signal
import socket
import time

from lab import accel, counting, frame, network, place
from lab.quota import Quota

# no_timer_check: on a busy host the kernel's test of the timer interrupt fails, and it panics.
APPEND = ("console=ttyS0 root=/dev/vda rootfstype=ext4 rw init=/usr/sbin/lab-init panic=-1 loglevel=7 "
          "no_timer_check net.ifnames=0 omlab.node=%d omlab.accel=%s")


class Gone(place.Failure):
    """The node went off while something was under way."""


class Node:
    """One virtual machine of the cluster; states: off, booting, up."""

    def __init__(self, number, config, keep_fds):
        self.number = number
        self.config = config
        self.keep_fds = keep_fds    # inherited by QEMU: the shares, and the lock that shows we live
        self.state = "off"
        self.network = network      # or a Switch
        self.cut = False
        self.cpus, self.mem = config["cpus"][number - 1], config["mem"][number - 1]
        self.without, self.kernel = (), config["kernel"]
        self.choose(None, None)
        self.quota = Quota(config.get("quotas", {}).get(str(number), 100))
        self.hello = None
        self.process = self.writer = self.receiver = self.monitor = None
        self.sessions = {}          # number -> callable(kind, body)
        self.last_session = 0
        self.clock_waiter = None
        self.clock_lock = asyncio.Lock()

    def choose(self, model, append):
        """Select the processor MODEL and the kernel parameters APPEND. None selects those of `up`."""
        self.model = model or self.config.get("models", {}).get(str(self.number))
        self.append = self.config.get("appends", {}).get(str(self.number), "") if append is None else append

    def command(self, channel, monitor, cable):
        """QEMU's command line, with the descriptors of its CHANNEL to the agent and its MONITOR, and its CABLE."""
        config = self.config
        append = APPEND % (self.number, config["accel"])
        with open("/proc/cpuinfo", encoding="utf-8") as cpuinfo:
            append += accel.clock_argument(config["accel"], cpuinfo.read())
        if config["accel"] == "tcg":
            # QEMU can abort if a CPU accesses its APIC while another sizes the PCI BARs. init starts the others.
            append += " maxcpus=1"
            # The TSC is the host's. Its watchdog, the ACPI timer, wraps if the node stalls for five seconds.
            append += " tsc=nowatchdog"
        if config.get("debug"):
            # On a busy host, the initcalls outlast the fixed 30 seconds of this self-test.
            append += " initcall_blacklist=rcu_tasks_verify_schedule_work"
        if config["page_levels"] == 4:
            append += " no5lvl"
        if config.get("plugin"):
            # The plugin finds functions by their addresses in System.map.
            append += " nokaslr"
        if self.append:
            append += " " + self.append
        qemu = ["qemu-system-x86_64", "-name", "node%d" % self.number, "-nodefaults", "-no-user-config",
                # QEMU's HPET keeps ticking after Linux has shut it down, and wakes the main loop each time.
                "-nographic", "-no-reboot", "-machine", "pc,hpet=off",
                *accel.options(config["accel"], self.without, self.model),
                "-smp", str(self.cpus), "-m", str(self.mem),
                "-kernel", self.kernel, "-append", append,
                "-device", "virtio-rng-pci",
                "-chardev", "file,id=console,append=on,path=node%d.console" % self.number,
                "-serial", "chardev:console",
                "-chardev", "socket,id=monitor,fd=%d" % monitor, "-mon", "monitor",
                # QEMU's main loop polls two descriptors for every port, and the default is 31 ports.
                "-device", "virtio-serial-pci,max_ports=2",
                "-chardev", "socket,id=agent,fd=%d" % channel,
                "-device", "virtserialport,chardev=agent,name=org.openmosix.lab",
                "-netdev", cable + ",id=net",
                "-device", "virtio-net-pci,netdev=net,romfile=,mac=%s" % network.mac(self.number)]
        for disk in (config["image"], config["kit"]):
            qemu += ["-drive", "if=virtio,format=raw,snapshot=on,cache=unsafe,file=%s" % disk]
        for index, share in enumerate(config["shares"]):
            model = "passthrough" if config["root"] else "none"
            qemu += ["-fsdev", "local,id=share%d,path=/proc/self/fd/%d,security_model=%s,multidevs=remap"
                     % (index, share["fd"], model),
                     "-device", "virtio-9p-pci,fsdev=share%d,mount_tag=share%d" % (index, index)]
        return qemu

    async def start(self):
        """Power on.  Returns when QEMU runs; `hello` is done when the agent is there."""
        plugin = []
        if self.config.get("plugin"):
            counts = counting.create_files("node%d" % self.number, self.kernel, self.cpus)
            plugin = ["-plugin", "%s,counts=%s" % (self.config["plugin"].replace(",", ",,"), counts)]
        ours, theirs = socket.socketpair()
        self.monitor, monitor = socket.socketpair()
        self.hello = asyncio.get_running_loop().create_future()
        with open("node%d.console" % self.number, "a") as console:
            console.write("--- omlab: node %d: power on, %s ---\n" % (self.number, time.strftime("%F %T")))
        cable, plug = await self.network.plug(self.number)
        with open("qemu.log", "a") as log, theirs, monitor, plug or contextlib.nullcontext():
            self.process = await asyncio.create_subprocess_exec(
                *self.command(theirs.fileno(), monitor.fileno(), cable), *plugin,
                stdin=asyncio.subprocess.DEVNULL, stdout=log, stderr=log,
                pass_fds=[theirs.fileno(), monitor.fileno(), *([plug.fileno()] if plug else []), *self.keep_fds],
                env={**os.environ, "TMPDIR": os.getcwd()})
        reader, self.writer = await asyncio.open_connection(sock=ours, limit=1 << 20)
        self.state = "booting"
        self.begin_quota()
        self.receiver = asyncio.create_task(self.receive(reader, self.process))

    async def receive(self, reader, process):
        """Hand out the agent's frames until the machine is off."""
        parser = frame.Parser()
        try:
            while True:
                data = await reader.read(1 << 18)
                if not data:
                    break
                for number, kind, body in parser.feed(data):
                    self.dispatch(number, kind, body)
        except (ConnectionError, frame.Malformed):
            process.kill()
        await process.wait()
        await self.quota.end()
        self.state = "off"
        self.writer.close()
        self.monitor.close()
        if not self.hello.done():
            # The next cluster of this name overwrites the console.
            with open("node%d.console" % self.number, errors="replace") as console:
                last = "".join(console.readlines()[-40:])
            self.hello.set_exception(Gone("node %d went off while it booted (QEMU's status: %s)\n%s" % (
                self.number, process.returncode, last)))
            self.hello.exception()  # it may be that nobody waits
        if self.clock_waiter and not self.clock_waiter.done():
            self.clock_waiter.set_exception(Gone("node %d went off" % self.number))
        for deliver in list(self.sessions.values()):
            deliver(None, b"")
        self.sessions.clear()

    def dispatch(self, number, kind, body):
        """One frame from the agent."""
        if kind == frame.HELLO:
            if not self.hello.done():
                self.state = "up"
                self.hello.set_result(None)
        elif kind == frame.CLOCK:
            if self.clock_waiter and not self.clock_waiter.done():
                self.clock_waiter.set_result((time.time_ns(), *frame.CLOCK_BODY.unpack(body)))
        elif number in self.sessions:
            deliver = self.sessions[number]
            if kind == frame.EXIT:
                del self.sessions[number]
            deliver(kind, body)

    async def send(self, number, kind, body=b""):
        """A frame to the agent."""
        if self.state != "up":
            raise Gone("node %d is %s" % (self.number, self.state))
        self.writer.write(frame.pack(number, kind, body))
        try:
            await self.writer.drain()
        except ConnectionError:
            raise Gone("node %d went off" % self.number) from None

    async def open(self, wish, deliver):
        """Begin a session; DELIVER(kind, body) gets its frames, and (None, b"") if the node goes off."""
        self.last_session += 1
        number = self.last_session
        self.sessions[number] = deliver
        try:
            await self.send(number, frame.OPEN, json.dumps(wish).encode())
        except Gone:
            self.sessions.pop(number, None)
            raise
        return number

    async def run(self, script, *args):
        """Run a shell script as root; return (status, what it printed)."""
        done = asyncio.get_running_loop().create_future()
        output = []

        def deliver(kind, body):
            if kind in (frame.STDOUT, frame.STDERR):
                output.append(body)
            elif kind == frame.EXIT and not done.done():
                done.set_result(frame.EXIT_BODY.unpack(body)[0])
            elif kind is None and not done.done():
                done.set_exception(Gone("node %d went off" % self.number))

        wish = {"argv": ["/bin/sh", "-c", script, "omlab", *map(str, args)], "user": "root", "tty": None,
                "env": {}}
        number = await self.open(wish, deliver)
        try:
            await self.send(number, frame.STDIN)
            status = await done
        except asyncio.CancelledError:
            if self.state == "up":
                await self.send(number, frame.CLOSE)
            raise
        return status, b"".join(output).decode(errors="replace")

    async def clock_offset(self, rounds):
        """Nanoseconds by which the node's clock is behind ours, and how far that may be wrong.

        Of ROUNDS exchanges the quickest counts.
        """
        best = None
        # One at a time: who sets the clock while the node boots may meet who keeps it.
        async with self.clock_lock:
            for _ in range(rounds):
                self.clock_waiter = asyncio.get_running_loop().create_future()
                before = time.time_ns()
                await self.send(0, frame.CLOCK)
                after, theirs = await self.clock_waiter
                if best is None or after - before < best[0]:
                    best = (after - before, (before + after) // 2 - theirs)
        return best[1], best[0] // 2

    async def set_clock(self):
        """Make the node's clock ours, at once."""
        for rounds in (2, 12):
            offset, _ = await self.clock_offset(rounds)
            await self.send(0, frame.STEP, frame.CLOCK_BODY.pack(offset))

    async def keep_clock(self):
        """Bring the node's clock nearer to ours without a jump."""
        offset, doubt = await self.clock_offset(8)
        if abs(offset) > doubt:
            await self.send(0, frame.SLEW, frame.CLOCK_BODY.pack(offset))

    def begin_quota(self):
        """Have the machine keep its quota."""
        send = self.process.send_signal
        self.quota.begin(lambda: send(signal.SIGCONT), lambda: send(signal.SIGSTOP))

    async def set_quota(self, percent):
        """Give the machine another quota, now and when it is powered on again."""
        await self.quota.end()
        self.quota.percent = percent
        if self.state != "off":
            self.begin_quota()

    async def kill(self):
        """Power off, as if the plug were pulled."""
        if self.state != "off":
            self.process.send_signal(signal.SIGKILL)
            await self.receiver
