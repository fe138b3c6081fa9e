# SPDX-License-Identifier: GPL-2.0-only
"""The command line that others rely on, and what it makes of the network."""

import contextlib
import io
import unittest
from unittest import mock

from lab import command, hardware, network, place


def parse(line):
    """The options of a command line."""
    return command.parser().parse_args(line.split())


def configuration(line):
    """Return the configuration with which an `up` command starts its cluster."""
    cluster = mock.Mock()
    with mock.patch.object(command, "build", return_value=["kernel", "image"]):
        command.do_up(cluster, parse(line))
    return cluster.up.call_args.args[1]


class Lines(unittest.TestCase):
    def test_up_as_it_is_documented(self):
        options = parse("up --nodes 3 --cpus 2 --mem 1G --accel tcg --rate 1gbit --debug --name mine "
                        "--share /tmp:/there --share /:/root --quota 2=40")
        self.assertEqual((options.nodes, options.cpus, options.mem, options.accel, options.rate, options.debug),
                         (3, [(None, 2)], [(None, 1024)], "tcg", "1gbit", True))
        self.assertEqual(options.shares, [{"host": "/tmp", "guest": "/there"}, {"host": "/", "guest": "/root"}])
        self.assertEqual((options.name, options.quotas), ("mine", [(2, 40)]))

    def test_up_without_options(self):
        config = configuration("up")
        self.assertEqual([config[key] for key in ("nodes", "cpus", "mem", "accel", "rate", "debug")],
                         [2, [1, 1], [2048, 2048], "auto", None, False])

    def test_unequal_nodes(self):
        config = configuration("up --nodes 3 --cpus node2=4 --cpus 2 --mem 1=512 --mem 2=3G")
        self.assertEqual((config["cpus"], config["mem"]), ([2, 4, 2], [512, 3072, 2048]))
        with self.assertRaisesRegex(place.Failure, "--mem for node 3, and there are 2 nodes"):
            configuration("up --mem 3=1G")

    def test_description_of_the_hardware(self):
        self.assertEqual(hardware.describe([(2, 512), (2, 512)]), "2 CPUs and 512 MiB each")
        self.assertEqual(hardware.describe([(1, 512), (4, 3072)]), "1 CPU and 512 MiB, 4 CPUs and 3072 MiB")

    def test_boot_timeout(self):
        for variable, line, seconds in (("", "up", None), ("400", "up", 400), ("400", "up --boot-timeout 30", 30)):
            with mock.patch.dict("os.environ", OMLAB_BOOT_TIMEOUT=variable):
                self.assertEqual(configuration(line)["boot_timeout"], seconds)

    def test_page_levels(self):
        self.assertEqual(parse("up").page_levels, 4)
        with self.assertRaisesRegex(place.Failure, "four-level"):
            command.do_up(None, parse("up --debug --page-levels 5"))

    def test_counting_refuses_kvm(self):
        with self.assertRaisesRegex(place.Failure, "cannot count instructions with KVM"):
            command.do_up(None, parse("up --count --accel kvm"))

    def test_the_other_commands(self):
        for verb in ("cut", "heal", "kill", "start", "shell", "logs"):
            self.assertEqual(parse("%s node2 --name mine" % verb).node, 2)
        for verb in ("push", "pull"):
            options = parse("%s 1 here there" % verb)
            self.assertEqual((options.node, options.src, options.dst), (1, "here", "there"))
        self.assertEqual(parse("exec 1 --user user").user, "user")
        options = parse("start 2 --cpus 4 --without avx2 --without sse4.2")
        self.assertEqual((options.cpus, options.without), (4, ["avx2", "sse4.2"]))
        options = parse("start 2 --model Westmere,+rdtscp --append openmosix.cpu=v2")
        self.assertEqual((options.model, options.append), ("Westmere,+rdtscp", "openmosix.cpu=v2"))
        options = parse("up --model 2=EPYC-Rome --append node1=openmosix.cpu=-pku")
        self.assertEqual((options.models, options.appends), ([(2, "EPYC-Rome")], [(1, "openmosix.cpu=-pku")]))
        self.assertTrue(parse("status --json").json)
        self.assertEqual(parse("down").command, "down")

    def test_mistakes(self):
        for line in ("", "up --nodes 0", "up --nodes 65", "up --mem 64M", "up --accel xen", "up --rate fast", "up --rate 0bit",
                     "up --share /tmp", "up --share /no/such:/there", "up --share /tmp:there", "up --quota 2=4", "up --node 3",
                     "up --cpus 1=", "up --cpus =2", "up --cpus 0=2", "up --mem 1=64", "up --boot-timeout 0",
                     "start 1 --without a,b", "start 1 --cpus 0", "up --model Haswell", "up --model 1=", "up --append 1",
                     "cut", "cut 0", "cut nodes", "quota 1", "quota 1 101", "push 1 here", "count --match (", "count --mips 0", "dance"):
            with self.subTest(line), contextlib.redirect_stderr(io.StringIO()), self.assertRaises(SystemExit) as end:
                parse(line)
            self.assertEqual(end.exception.code, 2)


class Network(unittest.TestCase):
    def test_rates(self):
        for rate, bits in (("1gbit", 10 ** 9), ("100mbit", 10 ** 8), ("64kbit", 64000), ("9600bit", 9600)):
            self.assertEqual(network.bits(rate), bits)
        for rate in ("", "1", "gbit", "1.5gbit", "-1mbit", "1gb"):
            self.assertRaises(place.Failure, network.bits, rate)

    def built(self, rate):
        """The commands that make a network of two nodes, by program."""
        commands = {}
        with mock.patch.object(network, "run", lambda tool, *lines: commands.setdefault(tool, []).extend(lines)), \
                mock.patch("builtins.open", mock.mock_open()):
            network.build(2, rate)
        return commands

    def test_a_slow_network_is_slow_towards_each_node(self):
        for number, line in enumerate(self.built("100mbit")["tc"], 1):
            self.assertTrue(line.startswith("qdisc add dev tap%d root tbf rate 100000000bit " % number), line)
        self.assertEqual(len(self.built("100mbit")["tc"]), 2)

    def test_another_one_is_not(self):
        commands = self.built(None)
        self.assertNotIn("tc", commands)
        self.assertEqual(sum("master om0" in line for line in commands["ip"]), 2)


if __name__ == "__main__":
    unittest.main()
