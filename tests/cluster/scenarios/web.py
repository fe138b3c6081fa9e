# SPDX-License-Identifier: GPL-2.0-only
"""The cluster page in Chromium, and the metrics in Prometheus, both through `omlab web`."""

import contextlib
import json
import subprocess
import tempfile

from clustertest import patience
from clustertest.failed import expect
from clustertest.kit import probe
from clustertest.scenario import scenario
from fixtures.browser import ENTER, ESCAPE, IN_WEB_ROOT, build_web_root, chromium, http, server
from fixtures.omd import SLEEP, start_daemons, stop_daemon

# The kernel keeps 15 bytes of a name, and the command line keeps all.
MARKUP = "<img src=x onerror=document.title=1>"
# Holds a chip above the middle of another card, which the chip crosses when its process migrates.
IN_FLIGHT = """
const [chip, card] = [...arguments].map((it) => document.querySelector(it));
chip.getAnimations().forEach((animation) => animation.cancel());
const [from, to] = [chip, card].map((it) => it.getBoundingClientRect());
const translate = `${to.x - from.x}px ${to.y - from.y}px`;
chip.animate([{translate, transformOrigin: "0 0", scale: "4 8", zIndex: 5, offset: 0}], {duration: 1e9});
"""


@contextlib.contextmanager
def forwarded(cluster, *options):
    """Run `omlab web`, and yield its link."""
    with server(cluster.command("web", *options), r"http://\S+#token=\w+\n") as link:
        yield link[0].strip()


@contextlib.contextmanager
def named_sleeper(node, name, **options):
    """Start a process with this name."""
    node.must(["ln", "-sf", "/usr/bin/sleep", "/tmp/" + name])
    with node.start(["/tmp/" + name, "infinity"], **options) as process:
        node.must(["rm", "/tmp/" + name])
        yield process


def card(number):
    """Return the selector of a node's card."""
    return f'.node[data-node="{number}"]'


def chip(process, node=None):
    """Return the selector of a process for which no action is running, optionally on one node."""
    return f'{card(node) if node else "#nodes"} .chip[data-key="{process.node.number}/{process.pid}"]:not(.pending)'


def arrives(browser, process, number):
    """Wait until both the kernel and the page have the process on a node."""
    place = 0 if number == process.node.number else number
    process.node.until(f"/proc/{process.pid}/where", f"^{place}$", 120)
    browser.wait(chip(process, number))


@scenario("web/migrate", nodes=3, debug=True)
def migrate(cluster):
    """Dragging and the keyboard migrate a process, a refusal shows its reason, and names stay text."""
    start_daemons(cluster)
    home = cluster[1]
    with (named_sleeper(home, MARKUP, user="user") as job, home.start([probe("stay"), "mlock"], user="user") as held,
          forwarded(cluster, "--user", "user") as link, chromium() as browser):
        held.ready()
        browser.open(link)
        browser.wait(chip(job, 1) + " b", MARKUP[:15])
        browser.drag(chip(job), card(2))
        arrives(browser, job, 2)
        browser.wait("#activity li", MARKUP[:15] + "node1→node2")

        browser.script("document.querySelector(arguments[0]).focus()", chip(job))
        browser.type("mNode3" + ENTER)
        arrives(browser, job, 3)
        browser.type("h")
        arrives(browser, job, 1)

        browser.script(IN_FLIGHT, chip(job), card(2))
        browser.hold_over(chip(held), card(2))
        browser.wait(card(2) + " .verdict", "has locked memory")
        browser.mouse("pointerUp")
        browser.wait(".toast[role=alert]", "did not move to node 2: it has locked memory (mlock)")
        arrives(browser, held, 1)

        browser.click(chip(job))
        browser.wait("dialog code", MARKUP)
        browser.wait("dialog", "placed by an explicit request")
        expect("images, title", [1, "openMosix"], browser.script("return [document.images.length, document.title]"))
        browser.press("Lock")
        home.until(f"/proc/{job.pid}/lock", "^1$", 120)

        origins = browser.script("return performance.getEntriesByType('resource').map((it) => new URL(it.name).origin)")
        expect("origins of all resources", {link.split("/#")[0]}, set(origins))
        expect("errors of the page", [], browser.errors())
        browser.open("about:blank")
        browser.open(link)
        browser.wait("#signed-out", "This link is used")


@scenario("web/administer", nodes=3, slow=True)
def administer(cluster):
    """Root's page controls other nodes, shows warnings, and adapts to the screen and to failures."""
    start_daemons(cluster)
    home = cluster[1]
    with cluster[2].start(SLEEP, user="user") as job, forwarded(cluster) as link, chromium() as browser:
        browser.open(link.split("#")[0])
        browser.wait("#signed-out", "openmosix web")
        browser.open(link)
        browser.wait("#health", "healthy")
        browser.wait("#charts .edge")
        browser.drag(chip(job), card(3))
        arrives(browser, job, 3)
        browser.double_click(chip(job))
        arrives(browser, job, 2)

        try:
            browser.click(card(1) + " .name")
            # The charts move the buttons when they arrive, as a warning moves the cards.
            browser.wait("dialog .edge")
            browser.press("Drain")
            browser.wait("#warnings", "sudo openmosix resume")
        finally:
            home.must(["openmosix", "resume"])
        browser.wait("#health", "healthy")
        browser.click(card(2) + " .name")
        browser.wait("dialog .edge")
        browser.type(ESCAPE)
        browser.click("#search")
        browser.type("zzz")
        browser.wait("#empty", "No process matches")

        backgrounds = set()
        for scheme in ("light", "dark"):
            browser.emulate(width=360, scheme=scheme)
            backgrounds.add(browser.script("return getComputedStyle(document.body).backgroundColor"))
        expect("background colors", 2, len(backgrounds))
        overflow = "const root = document.documentElement; return root.scrollWidth - root.clientWidth"
        patience.until(lambda: "the page scrolls sideways", lambda: browser.script(overflow) == 0)

        try:
            stop_daemon(cluster[3])
            browser.wait("#warnings", "omd is not running on node 3")
            stop_daemon(home)
            browser.wait("#disconnected", "No connection to omd")
        finally:
            start_daemons(cluster)
        browser.wait("#signed-out", "The session has ended")
        expect("errors of the page", [], browser.errors())


@scenario("web/pending", slow=True)
def pending(cluster):
    """The page stays live with more pending migrations than a browser has connections."""
    start_daemons(cluster)
    home = cluster[1]
    with contextlib.ExitStack() as stack:
        jobs = [stack.enter_context(home.start(SLEEP, user="user")) for _ in range(8)]
        pids = [str(job.pid) for job in jobs]
        home.must(["kill", "-STOP", *pids])
        browser = stack.enter_context(chromium())
        browser.open(stack.enter_context(forwarded(cluster)))
        for job in jobs:
            browser.drag(chip(job), card(2))
            home.until(f"/proc/{job.pid}/goto", "^2$", 120)
        with home.start(SLEEP, user="user") as new:
            browser.wait(chip(new, 1))
        home.must(["kill", "-CONT", *pids])
        for job in jobs:
            arrives(browser, job, 2)


@scenario("web/slow-link", slow=True)
def slow_link(cluster):
    """The page reconnects although every request takes longer than its usual timeout."""
    start_daemons(cluster)
    with forwarded(cluster) as link, chromium() as browser:
        browser.open(link)
        browser.wait("#health", "healthy")
        browser.devtools("Network.enable")
        browser.devtools("Network.emulateNetworkConditions", offline=False, latency=9000, downloadThroughput=-1,
                         uploadThroughput=-1)
        browser.wait("#disconnected", "No connection to omd")
        browser.wait("#health", "healthy")


@scenario("web/prometheus")
def prometheus(cluster):
    """promtool accepts the metrics, and Prometheus scrapes a node, whatever its guests are called."""
    start_daemons(cluster)
    build_web_root()
    name = 'a",b="\\n}'
    with (named_sleeper(cluster[1], name) as job, forwarded(cluster, "2") as link,
          tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch):
        job.move(2)
        address = link.split("/")[2]
        done = subprocess.run([*IN_WEB_ROOT, "promtool", "check", "metrics"], input=http(f"http://{address}/metrics")[1],
                              capture_output=True, text=True, check=False)
        expect("promtool check metrics", (0, ""), (done.returncode, done.stdout + done.stderr))

        with open(f"{scratch}/config", "w", encoding="utf-8") as file:
            json.dump({"scrape_configs": [{"job_name": "openmosix", "scrape_interval": "5s",
                                           "static_configs": [{"targets": [address]}]}]}, file)
        command = [*IN_WEB_ROOT, "prometheus", f"--config.file={scratch}/config", f"--storage.tsdb.path={scratch}/data",
                   "--web.listen-address=127.0.0.1:0"]
        with server(command, r'Listening on.*address=(127\.0\.0\.1:\d+)') as listening:
            def query(expression):
                status, text = http(f"http://{listening[1]}/api/v1/query?query={expression}")
                return json.loads(text)["data"]["result"] if status == 200 else []
            patience.until(lambda: f"up: {query('up')}", lambda: query("openmosix_guests"))
            expect("guests", [(name, "1")], [(it["metric"]["command"], it["value"][1]) for it in query("openmosix_guests")])
            expect("nodes that are up", str(cluster.size), query("sum(openmosix_node_up)")[0]["value"][1])
