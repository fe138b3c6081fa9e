# SPDX-License-Identifier: GPL-2.0-only
"""The pinned versions. The real apt talks to a local server that is mirror and snapshot archive."""

import hashlib
import http.server
import os
import shutil
import subprocess
import tempfile
import threading
import unittest
import urllib.parse
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
OLDER, PINNED, NEWER = (f"7.3.{number}-1~bpo13+1" for number in (4, 8, 10))
ARCH = {"source": "all", "config": "amd64"}


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def control(kind, version):
    return (f"Package: linux-{kind}-7.3\nVersion: {version}\nArchitecture: {ARCH[kind]}\n"
            "Maintainer: test\nDescription: test\n")


def package(kind, version, code="stock\n"):
    """Return a reproducible package whose kernel has one source file."""
    with tempfile.TemporaryDirectory() as folder:
        base = Path(folder)
        write(base / "linux/Makefile", "VERSION = 7\nPATCHLEVEL = 3\n")
        write(base / "linux/release", version)
        write(base / "linux/fork.c", code)
        write(base / "root/DEBIAN/control", control(kind, version))
        subprocess.run(["sh", "-ec", """
            mkdir -p root/usr/src
            chmod 755 root/DEBIAN
            tar --mtime=@1 --sort=name -I 'xz -0' -cf root/usr/src/linux-source-7.3.tar.xz linux
            SOURCE_DATE_EPOCH=1 dpkg-deb -Znone --build root out.deb
        """], cwd=base, check=True, stdout=subprocess.DEVNULL)
        return (base / "out.deb").read_bytes()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        path = urllib.parse.unquote(self.path)
        self.server.requests.append(path)
        body = self.server.files.get(path, b"")
        self.send_response(200 if path in self.server.files else 404)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Checkout(unittest.TestCase):
    """A copy of the scripts with an empty cache and without a build root."""

    def setUp(self):
        self.top = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.cache = self.top / "cache"
        shutil.copytree(TOP / "scripts", self.top / "scripts")
        self.stub("host", "")
        self.stub("inroot", 'exec "$@"')
        self.env = {"PATH": os.environ["PATH"], "OPENMOSIX_CACHE": str(self.cache)}

    def stub(self, name, script):
        write(self.top / "scripts" / name, f"#!/bin/sh\n{script}\n")

    def script(self, name, *args, status=0):
        done = subprocess.run([self.top / "scripts" / name, *args], env=self.env, text=True,
                              capture_output=True, check=False)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done


class Packages(Checkout):
    def setUp(self):
        super().setUp()
        self.server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        self.server.files, self.server.requests = {}, []
        threading.Thread(target=self.server.serve_forever, args=(0.01,)).start()
        self.addCleanup(self.server.shutdown)
        url = f"http://127.0.0.1:{self.server.server_port}"
        self.env.update(OPENMOSIX_SNAPSHOT=url, no_proxy="127.0.0.1")
        write(self.cache / "packages/sources.list",
              f"deb [trusted=yes] {url} trixie-backports main\n")
        write(self.top / "patches/series", "hook.patch\n")
        write(self.top / "patches/hook.patch",
              "--- a/fork.c\n+++ b/fork.c\n@@ -1 +1,2 @@\n stock\n+hook\n")
        self.pin(PINNED)

    def pin(self, version):
        text = f"VERSION=7.3\nSUITE=trixie\nPACKAGE_VERSION={version}\n"
        for kind in ARCH:
            data = package(kind, version)
            for name in ("sha1", "sha256"):
                text += f"linux_{kind}_{name}=".upper() + hashlib.new(name, data).hexdigest() + "\n"
        write(self.top / "KERNEL", text)

    def mirror(self, *versions, kind="source", **contents):
        files, index = self.server.files, ""
        for version in versions:
            data = files[f"/{version}.deb"] = package(kind, version, **contents)
            index += (f"{control(kind, version)}Filename: {version}.deb\nSize: {len(data)}\n"
                      f"SHA256: {hashlib.sha256(data).hexdigest()}\n\n")
        name, data = "main/binary-amd64/Packages", index.encode()
        files[f"/dists/trixie-backports/{name}"] = data
        files["/dists/trixie-backports/Release"] = (
            "Codename: trixie-backports\nNotAutomatic: yes\nDate: Sat, 01 Jan 2000 00:00:00 UTC\n"
            f"SHA256:\n {hashlib.sha256(data).hexdigest()} {len(data)} {name}\n").encode()

    def snapshot(self, kind="source", **contents):
        address = hashlib.sha1(package(kind, PINNED)).hexdigest()
        self.server.files[f"/file/{address}"] = package(kind, PINNED, **contents)

    def unpacks(self, version):
        done = self.script("unpack")
        self.assertEqual(done.stdout, f"{self.cache}/source\n")
        self.assertEqual((self.cache / "source/release").read_text(), version)
        self.assertEqual((self.cache / "source.identity").read_text(), version + "\n")
        return done.stderr

    def refuses(self, reason):
        self.assertIn(reason, self.script("unpack", status=1).stderr)
        self.assertFalse((self.cache / "source").exists())

    def test_the_pinned_version_is_preferred_and_cached(self):
        self.mirror(OLDER, PINNED, NEWER)
        self.assertNotIn("untested", self.unpacks(PINNED))
        self.assertFalse([path for path in self.server.requests if path.startswith("/file/")])
        self.server.requests.clear()
        (self.cache / "source.identity").unlink()
        self.unpacks(PINNED)
        self.assertEqual(self.server.requests, [])

    def test_the_snapshot_is_preferred_to_a_newer_version(self):
        self.mirror(NEWER)
        self.snapshot()
        self.unpacks(PINNED)

    def test_the_snapshot_serves_when_the_suite_is_gone(self):
        self.refuses("KERNEL_TARBALL=FILE takes linux-7.3.8.tar.xz")
        self.snapshot()
        self.unpacks(PINNED)

    def test_a_newer_version_is_checked_reported_and_kept(self):
        self.mirror(NEWER)
        self.assertIn(f"all patches apply to {NEWER}", self.unpacks(NEWER))
        self.snapshot()
        self.server.requests.clear()
        notice = self.unpacks(NEWER)
        self.assertIn(f"untested linux-source-7.3 {NEWER}", notice)
        self.assertEqual(self.server.requests, [])
        os.unlink(notice.partition("remove ")[2].partition(" to search")[0])
        self.unpacks(PINNED)

    def test_a_newer_version_that_breaks_a_patch_is_refused(self):
        self.mirror(NEWER, code="rewritten\n")
        self.refuses("hook.patch does not apply")
        self.snapshot()
        self.unpacks(PINNED)

    def test_an_older_version_is_refused(self):
        self.mirror(OLDER)
        self.refuses(f"older than {PINNED}")

    def test_a_wrong_checksum_from_the_mirror_is_refused(self):
        self.mirror(PINNED, NEWER, code="altered\n")
        self.refuses("wrong checksum")

    def test_a_wrong_checksum_from_the_snapshot_is_refused_and_not_cached(self):
        self.mirror(NEWER)
        self.snapshot(code="altered\n")
        self.refuses("wrong checksum")
        self.snapshot()
        self.unpacks(PINNED)

    def test_the_cache_follows_the_pin_and_outdates_old_objects(self):
        self.mirror(PINNED, NEWER)
        for version in (PINNED, NEWER, PINNED):
            write(self.cache / "old.o", version)
            self.pin(version)
            self.script("assemble")
            release = self.cache / "tree/release"
            self.assertEqual(release.read_text(), version)
            self.assertGreaterEqual(release.stat().st_mtime, (self.cache / "old.o").stat().st_mtime)

    def test_a_new_pin_keeps_edits_in_the_tree(self):
        self.mirror(PINNED, NEWER)
        self.script("assemble")
        write(self.cache / "tree/fork.c", "edited\n")
        self.pin(NEWER)
        for name in ("assemble", "refresh"):
            self.assertIn("stock source has changed", self.script(name, status=1).stderr)
        self.assertEqual((self.cache / "tree/fork.c").read_text(), "edited\n")
        self.script("assemble", "--discard")
        self.assertEqual((self.cache / "tree/release").read_text(), NEWER)

    def test_linux_config_has_the_same_fallbacks(self):
        self.mirror(NEWER, kind="config")
        path = Path(self.script("kernel-package", "config").stdout.strip())
        self.assertEqual(path.read_bytes(), package("config", NEWER))
        path.unlink()
        self.snapshot("config", code="altered\n")
        self.assertIn("wrong checksum", self.script("kernel-package", "config", status=1).stderr)
        self.snapshot("config")
        self.script("kernel-package", "config")
        self.assertEqual(path.read_bytes(), package("config", PINNED))


class Compilers(Checkout):
    """The checkout has one probe, which compiles with a warning."""

    def setUp(self):
        super().setUp()
        write(self.top / "KERNEL", 'COMPILERS="rustc=1.99 gcc=14"\n')
        self.stub("unpack", "")
        self.stub("buildroot", f"echo {self.top}")
        self.probes = self.top / "tests/probes"
        write(self.probes / "warns.c", "int main(void) { int unused; }\n")
        shutil.copy(TOP / "tests/probes/Makefile", self.probes)

    def install(self, rustc="1.99.1+dfsg1-1", gcc="4:14.2.0-1"):
        write(self.top / "var/lib/dpkg/status",
              f"Package: gcc\nVersion: {gcc}\n\nPackage: gcc-13-base\nVersion: 13.1\n\n"
              f"Package: rustc\nVersion: {rustc}\n")

    def test_only_other_releases_are_untested(self):
        self.install()
        self.assertEqual(self.script("untested-compilers", self.top).stdout, "")
        self.install(rustc="1.990.0")
        self.assertEqual(self.script("untested-compilers", self.top).stdout, "rustc 1.990.0\n")

    def test_a_warning_does_not_fail_the_build(self):
        self.assertIn("unused", self.script("inroot", "make", "-C", self.probes).stderr)
        self.assertTrue((self.probes / "probe-warns").exists())

    def test_a_warning_of_a_tested_compiler_fails_the_check(self):
        self.install(rustc="1.100.0")
        self.assertIn("not ok 1 - probes", self.script("check", "probes", status=1).stdout)

    def test_a_warning_of_an_untested_compiler_is_shown_and_skipped(self):
        self.install(gcc="4:15.1.0-1")
        self.assertRegex(self.script("check", "probes").stdout, "(?s)unused.*# SKIP .* gcc 15.1")


class Rust(Checkout):
    """The toolchain of the tools, among those that rustup has installed."""

    def setUp(self):
        super().setUp()
        write(self.top / "KERNEL", "")
        write(self.top / "tools/Cargo.toml", '[workspace.package]\nrust-version = "1.100"\n')
        self.stub("inroot", 'OPENMOSIX_RUST=$("${0%/*}/rust" --path) OPENMOSIX_IN_ROOT=1 exec "$@"')
        self.env["RUSTUP_HOME"] = str(self.top / "rustup")
        self.env["PATH"] = f"{self.install('1.99.1')}/bin:{self.env['PATH']}"

    def install(self, version):
        root = self.top / "rustup/toolchains" / version
        write(root / "bin/rustc",
              f'#!/bin/sh\n[ $1 = --version ] && echo "rustc {version} (0 0)" || echo {root}\n')
        write(root / "bin/cargo", f"#!/bin/sh\necho cargo {version}\n")
        for program in (root / "bin").iterdir():
            program.chmod(0o755)
        return root

    def test_an_older_release_is_refused_with_the_remedy(self):
        self.assertIn("rustup toolchain install 1.100", self.script("rust", "cargo", status=1).stderr)

    def test_an_installed_toolchain_need_not_be_the_default(self):
        self.install("1.100.1")
        self.assertEqual(self.script("rust", "cargo").stdout, "cargo 1.100.1\n")
        self.assertEqual(self.script("rust", "--untested").stdout, "")

    def test_the_default_toolchain_is_preferred(self):
        self.install("1.100.1")
        self.env["PATH"] = f"{self.install('1.101.0')}/bin:{self.env['PATH']}"
        self.assertEqual(self.script("rust", "cargo").stdout, "cargo 1.101.0\n")
        self.assertEqual(self.script("rust", "--untested").stdout, "rustc 1.101.0\n")
