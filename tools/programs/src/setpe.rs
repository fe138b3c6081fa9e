// SPDX-License-Identifier: GPL-2.0-only
//! `setpe`: tell the kernel which nodes there are, or show it, or switch openMosix off.

use std::ffi::OsString;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fs, mem, thread};

use clap::{ArgGroup, Parser, ValueEnum};
use mosix::key::Key;
use mosix::leave::{Left, Report};
use mosix::map::Map;
use mosix::resolver::Lookups;
use mosix::table::{self, Table};
use mosix::{Error, Result, System, setup};
use sd_notify::NotifyState;

use crate::cli::Program;
use crate::output::{judge, print, report_skipped, say};

/// Configure the kernel's table of cluster nodes
///
/// setpe reads the nodes from a map file, by default the first of /etc/openmosix.map,
/// /etc/mosix.map and /etc/hpc.map that exists. Each line is either "ID ADDRESS COUNT" (COUNT nodes
/// with consecutive numbers and addresses) or "ID ADDRESS ALIAS" (an additional address of a node);
/// # starts a comment. The map and the cluster key must be identical on all nodes.
///
/// setpe determines the number of this node by looking up its interface addresses in the map.
///
/// Without a map, a node joins through the address of any node that is up. Its number is then the
/// last two bytes of its own address, unless -p overrides it.
#[derive(Parser, Debug)]
#[command(name = "setpe", version, group = ArgGroup::new("action"))]
pub struct Setpe {
    /// Load the map file into the kernel
    #[arg(short, long, visible_short_alias = 'W', group = "action",
          required_unless_present_any = ["read", "off", "join"])]
    write: bool,

    /// Print the kernel's node table in map file format
    #[arg(short, long, group = "action")]
    read: bool,

    /// Switch openMosix off on this node (also -off), after sending its guests away and bringing
    /// its processes home
    #[arg(long, group = "action")]
    off: bool,

    /// With --off, kill the guests and the processes that are away instead of migrating them
    #[arg(long, conflicts_with_all = ["write", "read", "join"])]
    force: bool,

    /// Join the cluster through the node at ADDRESS; can be repeated and combined with -w. Giving
    /// only this node's own address creates a new cluster
    #[arg(short, long, value_name = "ADDRESS", value_delimiter = ',',
          conflicts_with_all = ["read", "off"])]
    join: Vec<String>,

    /// Admit only the nodes in the map [default: any node with the key and an unused number]
    #[arg(long, conflicts_with_all = ["read", "off"])]
    closed: bool,

    /// Only validate the map file and this node's entry in it
    #[arg(short, long, conflicts_with_all = ["read", "off"])]
    check: bool,

    /// Map file to read or, with -r, to write; - is standard input or output
    #[arg(short, long, value_name = "FILE", conflicts_with = "off")]
    file: Option<PathBuf>,

    /// Node number of this node [default: determined from its address]
    #[arg(short, long, value_name = "ID", conflicts_with_all = ["read", "off"],
          value_parser = clap::value_parser!(u16).range(1..))]
    pe: Option<u16>,

    /// Require all addresses in the map to be of this family
    #[arg(short, long, value_name = "KIND", conflicts_with_all = ["read", "off"])]
    network: Option<Network>,

    /// Maximum number of gateways between two nodes; ignored, accepted for compatibility
    #[arg(short, long, value_name = "0|1|2", value_parser = clap::value_parser!(u8).range(0..=2))]
    gateways: Option<u8>,

    /// Cluster key file, which must be accessible only to its owner [default: key and oldkey from
    /// openmosix.conf, or else /etc/openmosix/key]
    #[arg(short, long, value_name = "FILE")]
    key: Option<PathBuf>,
}

/// Kinds of addresses.
#[derive(ValueEnum, Clone, Copy, Debug)]
enum Network {
    /// IPv4
    Inet,
    /// IPv6
    Inet6,
}

impl Program for Setpe {
    const SECTION: u8 = 8;

    fn modernise(args: Vec<OsString>) -> Vec<OsString> {
        let modern = |arg| if arg == "-off" { "--off".into() } else { arg };
        args.into_iter().map(modern).collect()
    }

    fn run(self, system: &System) -> Result<()> {
        if self.off && !self.force && system.me()?.is_some() {
            system.keeping_switches(|| drain(system).and_then(|()| switch_off(system)))
        } else if self.off {
            switch_off(system)
        } else if self.read {
            self.show(&system.table()?)
        } else {
            self.configure(system)
        }
    }
}

/// How long `--off` waits for migrations. By default, a silent node is given up earlier.
const DRAIN_LIMIT: Duration = Duration::from_secs(120);

/// Migrates the processes that switching off would kill.
fn drain(system: &System) -> Result<()> {
    let report = |report| match report {
        Report::Remaining(left) if left == Left::default() => {}
        Report::Remaining(left) => say("setpe", format_args!("waiting, because {left}")),
        Report::Stranded(process) => say("setpe", process),
    };
    match system.drain(Some(DRAIN_LIMIT), || false, report) {
        Err(Error::Left(_)) => Err(Error::Left(format!(
            "openMosix stays on, because {}; run 'openmosix drain' to wait longer, or add --force \
             to kill these processes",
            system.left()?
        ))),
        result => result,
    }
}

/// The interval at which the progress of the writeback is checked.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// How long systemd has to wait for further progress. The kernel waits a minute for a client.
const STOP_TIMEOUT_US: u32 = 90_000_000;

/// Switches openMosix off. While writeback advances, extends the timeout of the calling unit.
fn switch_off(system: &System) -> Result<()> {
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            let mut last = system.written_back().ok();
            while ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let now = system.written_back().ok();
                if mem::replace(&mut last, now) != now {
                    // Without the notification, the unit's own timeout applies.
                    let _ = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(STOP_TIMEOUT_US)]);
                }
            }
        });
        let result = system.switch_off();
        drop(running);
        result
    })
}

impl Setpe {
    fn configure(&self, system: &System) -> Result<()> {
        if !self.check {
            // Without it neither map nor key would help.
            system.require_openmosix()?;
        }
        let mut lookups = Lookups::default();
        let join = lookups.join(&self.join)?;
        if let Some(name) = lookups.failed().next().filter(|_| join.is_empty() && !self.write) {
            let what = format!("'{name}': not an IP address or a known host name");
            return Err(Error::NotFound(what));
        }
        report_skipped("setpe", &lookups);
        let (me, map) = if self.write { self.by_map(system)? } else { self.without_map()? };
        let table = Table { me, map, join, closed: self.closed };
        if self.check {
            return print(&self.summary(&table));
        }
        let key = match &self.key {
            Some(file) => Key::read(file)?,
            None => system.key_of(&system.conf(None)?)?,
        };
        judge("setpe", &key);
        // A manual start must not expose files that a start by the unit protects.
        if system.me()?.is_none() {
            system.restrict_sharing()?;
        }
        system.configure(&table, &key)
    }

    /// The map, and the number of this node in it.
    fn by_map(&self, system: &System) -> Result<(u16, Map)> {
        let path = self.map_file(system)?;
        let map = table::read_map(&path, &read(&path)?)?;
        self.check_network(&path, &map)?;
        Ok((setup::id_in_map(&path, &map, self.pe)?, map))
    }

    fn map_file(&self, system: &System) -> Result<PathBuf> {
        self.file.as_ref().map_or_else(|| system.map_file(), |file| Ok(file.clone()))
    }

    fn without_map(&self) -> Result<(u16, Map)> {
        let by_address = || setup::own_address().and_then(setup::id_by_address);
        Ok((self.pe.map_or_else(by_address, Ok)?, Map::default()))
    }

    fn summary(&self, table: &Table) -> String {
        let source = match &self.file {
            Some(file) => format!("{}: ", file.display()),
            None => String::new(),
        };
        let count = match table.map.len() {
            0 => "no map".to_string(),
            1 => "1 node".to_string(),
            nodes => format!("{nodes} nodes"),
        };
        format!("{source}{count}, this is node {}\n", table.me)
    }

    fn check_network(&self, path: &Path, map: &Map) -> Result<()> {
        let (name, other) = match self.network {
            None => return Ok(()),
            Some(Network::Inet) => ("inet", map.addresses().find(|address| address.is_ipv6())),
            Some(Network::Inet6) => ("inet6", map.addresses().find(|address| address.is_ipv4())),
        };
        match other {
            None => Ok(()),
            Some(address) => {
                Err(Error::format(path, format!("{address} is not an {name} address")))
            }
        }
    }

    fn show(&self, table: &Table) -> Result<()> {
        let mut text = format!("# Node table of node {}\n{}", table.me, table.map);
        for address in &table.join {
            text.push_str(&format!("# joined through {address}\n"));
        }
        if table.closed {
            text.push_str("# closed: only the listed nodes are admitted\n");
        }
        match &self.file {
            Some(file) if !is_standard(file) => {
                fs::write(file, text).map_err(|error| Error::io(file, error))
            }
            _ => print(&text),
        }
    }
}

fn is_standard(path: &Path) -> bool {
    path == Path::new("-")
}

/// The content of a file, or of standard input.
fn read(path: &Path) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    let done = if is_standard(path) {
        std::io::stdin().lock().read_to_end(&mut content).map(|_| content)
    } else {
        fs::read(path)
    };
    done.map_err(|error| Error::io(path, error))
}
