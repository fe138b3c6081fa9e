# SPDX-License-Identifier: GPL-2.0-only
"""Headless Chromium, driven through WebDriver, and other programs of scripts/webroot."""

import base64
import contextlib
import json
import os
import re
import signal
import subprocess
import tempfile
import urllib.error
import urllib.request

from . import patience
from .failed import Failed
from .place import TOP

IN_WEB_ROOT = [os.path.join(TOP, "scripts", "inroot"), "--web"]
# The web root has only uid 0, for which Chromium needs --no-sandbox.
FLAGS = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--disable-dev-shm-usage", "--no-first-run",
         "--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-proxy-server"]
ENTER, ESCAPE = "\ue007", "\ue00c"
# Requests to the loopback address must not follow $http_proxy.
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# Records whether the next press hits the element arguments[0], and hides a miss from the page.
WATCH_PRESS = """
const press = window.press = {isHit: null, listeners: new AbortController()};
for (const type of ["pointerdown", "pointerup", "click"]) {
    addEventListener(type, (event) => {
        press.isHit ??= event.target.closest(arguments[0]) !== null;
        if (press.isHit) return;
        event.stopImmediatePropagation();
        event.preventDefault();
    }, {capture: true, signal: press.listeners.signal});
}
"""


def http(url, body=None, method=None, headers=None, seconds=180):
    """Send a request, and return the status and the text of the response."""
    data = None if body is None else json.dumps(body).encode()
    try:
        response = DIRECT.open(urllib.request.Request(url, data, headers or {}, method=method), timeout=seconds)
    except urllib.error.HTTPError as refusal:
        response = refusal
    with response:
        return response.status, response.read().decode()


@contextlib.contextmanager
def server(argv, pattern):
    """Run a program on the host, and yield the first match of PATTERN in its output."""
    with tempfile.TemporaryFile() as log:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=TOP,
                                   start_new_session=True)

        def output():
            return os.pread(log.fileno(), 1 << 20, 0).decode(errors="replace")
        try:
            patience.until(lambda: f"{argv} printed {output()!r}",
                           lambda: re.search(pattern, output()) or process.poll() is not None)
            found = re.search(pattern, output())
            if not found:
                raise Failed(f"it has ended: {output()}", command=" ".join(argv))
            yield found
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def build_web_root():
    """Create the web root if it is missing, however long that takes."""
    subprocess.run([*IN_WEB_ROOT, "true"], cwd=TOP, check=True)


class Browser:
    """One WebDriver session. Elements are named by CSS selectors."""

    def __init__(self, url):
        self.url = url

    def call(self, path, body=None):
        """Send a WebDriver command."""
        status, text = http(self.url + path, body)
        value = json.loads(text)["value"]
        if status != 200:
            raise Failed(value["message"], command=f"WebDriver {path} {body}")
        return value

    def open(self, url):
        """Load a page."""
        self.call("/url", {"url": url})

    def script(self, code, *args):
        """Run the body of a JavaScript function, and return its result."""
        return self.call("/execute/sync", {"script": code, "args": args})

    def devtools(self, command, **params):
        """Send a command of the DevTools protocol."""
        self.call("/goog/cdp/execute", {"cmd": command, "params": params})

    def emulate(self, width=1280, height=900, scheme="light", scale=1):
        """Set the size of the screen, and the preferred color scheme."""
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=scale,
                      mobile=False)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def texts(self, selector):
        """Return the text of all matching elements that are displayed."""
        return self.script("return [...document.querySelectorAll(arguments[0])]"
                           ".filter((it) => it.checkVisibility()).map((it) => it.textContent)", selector)

    def wait(self, selector, text=""):
        """Wait for a displayed element that contains TEXT."""
        patience.until(lambda: f"{selector} does not show {text!r}; the page shows {self.texts('body')}",
                       lambda: any(text in found for found in self.texts(selector)))

    def center(self, selector):
        """Return a pointer movement to the middle of an element, after waiting for it."""
        self.wait(selector)
        x, y = self.script("""const it = document.querySelector(arguments[0]);
            it.getAnimations().forEach((animation) => animation.cancel());
            it.scrollIntoView({block: "nearest"});
            const box = it.getBoundingClientRect();
            return [box.x + box.width / 2, box.y + box.height / 2]""", selector)
        return {"type": "pointerMove", "x": round(x), "y": round(y)}

    def mouse(self, *actions):
        """Perform pointer movements, and "pointerDown" and "pointerUp"."""
        actions = [{"type": it, "button": 0} if isinstance(it, str) else it for it in actions]
        self.call("/actions", {"actions": [{"type": "pointer", "id": "mouse", "actions": actions}]})

    def mouse_on(self, selector, *actions):
        """Perform actions on an element. The page is live, so the element can move before the press."""
        def is_hit():
            self.script(WATCH_PRESS, selector)
            self.mouse(self.center(selector), *actions)
            hit = self.script("return press.isHit")
            if not hit:
                self.mouse("pointerUp")
            self.script("press.listeners.abort()")
            return hit
        patience.until(lambda: f"{selector} is covered", is_hit)

    def click(self, selector):
        """Click an element."""
        self.mouse_on(selector, "pointerDown", "pointerUp")

    def double_click(self, selector):
        """Dispatch the events of a double click. On a busy host, two real clicks can be too far apart."""
        self.wait(selector)
        self.script("""const it = document.querySelector(arguments[0]);
            it.dispatchEvent(new PointerEvent("pointerdown", {bubbles: true}));
            for (const detail of [1, 2]) it.dispatchEvent(new MouseEvent("click", {bubbles: true, detail}))""", selector)

    def hold_over(self, source, card):
        """Drag an element until the page highlights a card as the target, and keep the button down."""
        def is_over():
            self.mouse(self.center(card))
            return self.texts(card + ".over")
        self.mouse_on(source, "pointerDown")
        patience.until(lambda: f"{card} is not highlighted", is_over)

    def drag(self, source, card):
        """Drag an element, and drop it on a card."""
        self.hold_over(source, card)
        self.mouse("pointerUp")

    def press(self, label):
        """Click the button of the dialog that has this label."""
        self.wait("dialog button", label)
        index = self.texts("dialog .buttons button").index(label)
        self.click(f"dialog .buttons button:nth-child({index + 1})")

    def type(self, keys):
        """Press keys."""
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self.call("/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def errors(self):
        """Return the script errors and policy violations since the last call."""
        entries = self.call("/se/log", {"type": "browser"})
        return [it["message"] for it in entries if it["level"] == "SEVERE" and it["source"] != "network"]

    def screenshot(self, path):
        """Save the screen as PNG."""
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.call("/screenshot")))


@contextlib.contextmanager
def chromium():
    """Start a browser with an empty profile."""
    build_web_root()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        driver = [*IN_WEB_ROOT, "env", f"TMPDIR={scratch}", f"HOME={scratch}", "chromedriver", "--port=0"]
        with server(driver, r"started successfully on port (\d+)") as started:
            sessions = f"http://127.0.0.1:{started[1]}/session"
            wanted = {"goog:chromeOptions": {"args": FLAGS}, "goog:loggingPrefs": {"browser": "ALL"}}
            session = Browser(sessions).call("", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]
            browser = Browser(f"{sessions}/{session}")
            try:
                browser.emulate()
                yield browser
            finally:
                http(browser.url, method="DELETE")
