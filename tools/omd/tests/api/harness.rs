// SPDX-License-Identifier: GPL-2.0-only
//! Starts daemons on loopback addresses of their own, and talks to them.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use fake::{Running, Tree};
use nix::sys::stat::Mode;
use serde_json::Value;

pub const OMD: &str = env!("CARGO_BIN_EXE_omd");
pub const WEB_PORT: u16 = 24680;
pub const METRICS_PORT: u16 = 24681;
pub const PEER_PORT: u16 = 24661;
const PATIENCE: Duration = Duration::from_secs(60);

/// A range of loopback addresses that no other test uses.
#[derive(Clone, Copy)]
pub struct Network(u8);

impl Network {
    pub fn new() -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }

    pub fn address(self, node: u8) -> Ipv4Addr {
        let [low, high, ..] = std::process::id().to_le_bytes();
        Ipv4Addr::new(127, low | 1, self.0.wrapping_add(high), node)
    }

    /// Returns the files of a node of the fake cluster, in which nodes 1 and 2 are up.
    pub fn tree(self, node: u8) -> Tree {
        let tree = Tree::cluster();
        tree.write("proc/hpc/admin/mospe", &format!("{node}\n"));
        tree.write("proc/hpc/admin/config", &format!("me {node}\n"));
        tree.write_mode("etc/openmosix/key", "the key of this cluster", 0o600);
        for (id, name) in (1..).zip(["alpha", "beta", "gamma"]) {
            tree.write(&format!("proc/hpc/nodes/{id}/address"), &self.address(id).to_string());
            tree.write(&format!("proc/hpc/nodes/{id}/name"), name);
        }
        tree
    }

    pub fn start(self, node: u8) -> Node {
        let (tree, address) = (self.tree(node), self.address(node));
        nix::unistd::mkfifo(&tree.root().join("proc/hpc/events"), Mode::S_IRWXU).unwrap();
        let events =
            File::options().read(true).write(true).open(tree.root().join("proc/hpc/events"));
        let [web, metrics, peers] =
            [WEB_PORT, METRICS_PORT, PEER_PORT].map(|port| format!("{address}:{port}"));
        let daemon =
            tree.start(OMD, &["--listen", &web, "--metrics", &metrics, "--cluster", &peers]);
        until(|| TcpStream::connect(&peers).is_ok());
        Node { daemon, tree, address, events: events.unwrap() }
    }
}

pub fn until(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < PATIENCE, "the condition was not met");
        std::thread::sleep(Duration::from_millis(10));
    }
}

pub struct Response {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl Response {
    pub fn read(mut stream: impl Read) -> Self {
        let mut bytes = Vec::new();
        // A server that closes with unread input resets the connection after its response.
        let _ = stream.read_to_end(&mut bytes);
        let text = String::from_utf8(bytes).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").expect("a response");
        Self { status: head[9..12].parse().unwrap(), head: head.into(), body: body.into() }
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        serde_json::from_str(&self.body).unwrap()
    }

    /// Returns the message of a refusal with this status.
    #[track_caller]
    pub fn refusal(&self, status: u16) -> String {
        assert_eq!(self.status, status, "{}", self.body);
        serde_json::from_str::<Value>(&self.body).unwrap()["error"]["message"]
            .as_str()
            .unwrap()
            .into()
    }
}

fn request(line: &str, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    format!("{line} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}

pub struct Node {
    pub daemon: Running,
    pub tree: Tree,
    pub address: Ipv4Addr,
    events: File,
}

impl Node {
    pub fn connect(&self, port: u16) -> TcpStream {
        let stream = TcpStream::connect((self.address, port)).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream
    }

    /// Sends a request over TCP.
    pub fn tcp(&self, port: u16, line: &str, headers: &[&str], body: &str) -> Response {
        let mut stream = self.connect(port);
        // An oversized request is refused before it has been sent completely.
        let _ = stream.write_all(request(line, headers, body).as_bytes());
        Response::read(stream)
    }

    fn unix(&self, line: &str, headers: &[&str], body: &str) -> UnixStream {
        let mut stream = UnixStream::connect(self.tree.root().join(programs::web::SOCKET)).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(request(line, headers, body).as_bytes()).unwrap();
        stream
    }

    /// Sends a request over the Unix socket.
    pub fn ask(&self, line: &str, body: &str) -> Response {
        Response::read(self.unix(line, &[], body))
    }

    pub fn get(&self, path: &str) -> Value {
        self.ask(&format!("GET {path}"), "").json()
    }

    /// Runs one of the tools, and returns its output.
    pub fn tool(&self, name: &str, args: &[&str]) -> String {
        self.tree.run(Path::new(OMD).with_file_name(name).to_str().unwrap(), args).data()
    }

    /// Makes the fake kernel report a line.
    pub fn report(&self, line: &str) {
        writeln!(&self.events, "{line}").unwrap();
    }

    /// Makes the fake kernel report a migration.
    pub fn migrated(&self, seq: u64, reason: &str) {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
        let result = if reason.is_empty() { "ok" } else { "failed" };
        self.report(&format!(
            "migration seq={seq} time_ms={now} pid=42 uid=0 comm=a\\x0ab from=0 to=3 \
             result={result} bytes=4096 freeze_us=2000 total_us=3000 reason={reason}"
        ));
    }

    /// Opens an event stream, and waits until it is established.
    pub fn follow(&self, query: &str, headers: &[&str]) -> Events {
        let stream = self.unix(&format!("GET /v1/events{query}"), headers, "");
        let mut events = Events { lines: BufReader::new(stream), id: String::new() };
        while !events.line().starts_with(':') {}
        events
    }
}

pub struct Events {
    lines: BufReader<UnixStream>,
    /// The last event id.
    pub id: String,
}

impl Events {
    fn line(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(self.lines.read_line(&mut line).unwrap(), 0, "the stream has ended");
        line.trim_end().into()
    }

    pub fn next(&mut self) -> Value {
        let (mut data, start) = (Value::Null, Instant::now());
        loop {
            assert!(start.elapsed() < PATIENCE, "no event has arrived");
            match self.line().split_once(": ") {
                Some(("data", text)) => data = serde_json::from_str(text).unwrap(),
                Some(("id", id)) => self.id = id.into(),
                None if !data.is_null() => return data["event"].take(),
                _ => (),
            }
        }
    }
}
