// SPDX-License-Identifier: GPL-2.0-only
//! Becoming a member of a cluster: the first node begins it, the others join with its token.
//!
//! Nothing is written before the kernel has taken the configuration, or has a link. A failure leaves
//! the node as it was.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crate::conf::{self, Conf};
use crate::error::{Error, Result};
use crate::key::{self, Key};
use crate::map::Map;
use crate::node::Node;
use crate::system::{System, replace};
use crate::table::Table;
use crate::token::Token;
use crate::{host, interface, setup, text};

/// How long a node that does not answer is called.
const PATIENCE: Duration = Duration::from_secs(12);

/// How long the other nodes have to speak once there is a link.
const SETTLING: Duration = Duration::from_secs(5);

/// The pause between two looks at the kernel.
const PAUSE: Duration = Duration::from_millis(50);

/// So many looks without news mean that all nodes have spoken.
const CALM: u32 = 5;

/// The most addresses that are kept to join by after the next start.
const MOST: usize = 8;

/// The unit that takes part in the cluster at each start. It brings the one for sleep with it.
const UNIT: &str = "openmosix.service";

/// The first line of a new configuration.
const HEADER: &str = "# openMosix node configuration; see openmosix.conf(5)\n";

/// An address that this node joins by, as `/proc/hpc/admin/join` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Link {
    address: IpAddr,
    state: String,
}

impl System {
    /// Begin a cluster, unless this node is in one already; the number of this node, and the token
    /// for others. `secret` is the key, if there is none.
    pub fn begin(&self, id: Option<u16>, secret: &[u8]) -> Result<(u16, Token)> {
        self.require_root()?;
        let mut conf = self.conf(None)?;
        let path = self.key_path(&conf);
        let me = self.me()?;
        let has_key = path.exists();
        if me.is_some() && !has_key {
            let what =
                "is missing, but this node is in a cluster; copy the key from another node".into();
            return Err(Error::Key { path, what });
        }
        let secret = if has_key { key::secret(&path)? } else { secret.to_vec() };
        let mine = setup::own_addresses()?.into_iter().filter(interface::is_host);
        let token = Token::new(secret, mine).ok_or_else(|| Error::Key {
            path: path.clone(),
            what: "is too long for a token; copy the file to the other nodes and set join = \
                ADDRESS in their openmosix.conf"
                .into(),
        })?;
        match (me, id) {
            (Some(me), Some(id)) if me != id => return Err(already(me, id)),
            (Some(me), _) => return Ok((me, token)),
            (None, id) => conf.id = id.or(conf.id),
        }
        let knows_others = !conf.join.is_empty() || conf.discover || conf.map.is_some();
        let begins = !knows_others && self.map_file().is_err();
        if begins {
            // The own address alone begins a cluster, and this one never changes.
            conf.join = vec![Ipv4Addr::LOCALHOST.to_string()];
        }
        let table = self.table_of(&conf)?;
        self.apply_settings(&conf)?;
        self.configure(&table, &self.with_old_key(Key::new(&token.secret), &conf)?)?;
        if !has_key {
            replace(&path, &token.secret, 0o600)?;
        }
        if begins {
            self.change_conf(&[
                ("id", Some(table.me.to_string())),
                ("join", Some(conf.join.join(", "))),
            ])?;
        } else if id.is_some() {
            self.change_conf(&[("id", Some(table.me.to_string()))])?;
        }
        Ok((table.me, token))
    }

    /// Join the cluster of a token, by the node `host` if it is given, unless this node is a member
    /// already.
    pub fn join(&self, token: &Token, host: Option<&str>, id: Option<u16>) -> Result<()> {
        self.require_root()?;
        let conf = self.conf(None)?;
        let path = self.key_path(&conf);
        let before = self.me()?.map(|_| self.table()).transpose()?;
        let is_other =
            if path.exists() { key::secret(&path)? != token.secret } else { before.is_some() };
        if is_other {
            return Err(Error::Me(format!(
                "this node already belongs to another cluster (key file {0}); to leave that \
                 cluster, run: sudo systemctl disable --now openmosix; sudo setpe -off; sudo rm \
                 {0}",
                path.display()
            )));
        }
        let addresses = addresses(token, host)?;
        let mut table = match &before {
            Some(table) => table.clone(),
            None => Table {
                me: id.or(conf.id).map_or_else(|| id_towards(addresses[0]), Ok)?,
                map: Map::default(),
                join: vec![],
                closed: conf.closed,
            },
        };
        if let Some(id) = id.filter(|id| *id != table.me) {
            return Err(already(table.me, id));
        }
        if !self.has_others()? {
            table.join = addresses;
            let key = self.with_old_key(Key::new(&token.secret), &conf)?;
            self.apply_settings(&conf)?;
            self.configure(&table, &key)?;
            if let Err(error) = self.await_link(host, table.me) {
                match &before {
                    Some(before) => self.configure(before, &key)?,
                    None => self.switch_off()?,
                }
                return Err(error);
            }
        }
        self.settle()?;
        replace(&path, &token.secret, 0o600)?;
        if conf.map.is_some() || conf.discover {
            return Ok(());
        }
        // Any of the nodes may be down at the next start.
        let others = self.nodes()?.into_iter().filter(|node| node.up && node.id != table.me);
        let join: Vec<String> = others.take(MOST).map(|node| node.address.to_string()).collect();
        self.change_conf(&[("id", Some(table.me.to_string())), ("join", Some(join.join(", ")))])
    }

    /// Have the node take part in its cluster at each start; why not, if that fails.
    pub fn enable(&self) -> std::result::Result<(), String> {
        const BY_HAND: &str = "run 'mosctl apply' after each boot";

        if !self.path("run/systemd/system").is_dir() {
            return Err(format!("systemd is not running; {BY_HAND}"));
        }
        let systemctl = |words: &[&str]| {
            let done = Command::new(self.path("usr/bin/systemctl")).args(words).output();
            let done = done.map_err(|error| error.to_string())?;
            let said = String::from_utf8_lossy(&done.stderr).trim().to_string();
            if done.status.success() { Ok(()) } else { Err(said) }
        };
        systemctl(&["enable", "--quiet", UNIT])
            .and_then(|()| systemctl(&["start", UNIT]))
            .map_err(|why| format!("cannot enable or start openmosix.service ({why}); {BY_HAND}"))
    }

    fn key_path(&self, conf: &Conf) -> PathBuf {
        conf.key.as_ref().map_or_else(|| self.key_file(), |path| self.named_file(path))
    }

    fn change_conf(&self, values: &[(&str, Option<String>)]) -> Result<()> {
        let path = self.path(conf::PATH);
        let old = if path.exists() {
            let bytes = fs::read(&path).map_err(|error| Error::io(&path, error))?;
            text::decode(&bytes)
        } else {
            HEADER.into()
        };
        replace(&path, conf::changed(&old, values).as_bytes(), 0o644)
    }

    fn has_others(&self) -> Result<bool> {
        let me = self.me()?;
        Ok(me.is_some() && self.nodes()?.iter().any(|node| node.up && Some(node.id) != me))
    }

    /// The addresses that this node joins by.
    fn links(&self) -> Result<Vec<Link>> {
        const FILE: &str = "admin/join";
        let text = self.read_hpc(FILE)?;
        let link = |line: &str| {
            let mut words = line.split_whitespace();
            let (address, _node) = (words.next()?.parse().ok()?, words.next()?);
            Some(Link { address, state: words.next()?.to_string() })
        };
        let links = text.lines().map(link).collect::<Option<_>>();
        links.ok_or_else(|| {
            Error::format(self.hpc(FILE), "expected an address and a state on each line")
        })
    }

    /// Wait for a link to one of the nodes to join by; why there is none.
    fn await_link(&self, host: Option<&str>, me: u16) -> Result<()> {
        let start = Instant::now();
        loop {
            let links = self.links()?;
            if links.iter().any(|link| link.state == "up") {
                return Ok(());
            }
            let may_come = |link: &Link| ["calling", "down", "silent"].contains(&&*link.state);
            if !links.iter().any(may_come) || start.elapsed() >= PATIENCE {
                return Err(refused(&links, host, me));
            }
            thread::sleep(PAUSE);
        }
    }

    /// Wait until the nodes that are there have spoken.
    fn settle(&self) -> Result<()> {
        let start = Instant::now();
        let mut calm = 0;
        // The first one tells of the others.
        while start.elapsed() < SETTLING && calm < CALM {
            let has_spoken = |node: &Node| {
                node.up && node.cpus.is_some() && node.fits.as_deref() != Some("unknown")
            };
            calm = if self.nodes()?.iter().all(has_spoken) { calm + 1 } else { 0 };
            thread::sleep(PAUSE);
        }
        Ok(())
    }
}

fn already(me: u16, id: u16) -> Error {
    Error::Me(format!("this node is already node {me}, not {id}; omit --id"))
}

/// Where to call, without the addresses of this machine; at least one.
fn addresses(token: &Token, host: Option<&str>) -> Result<Vec<IpAddr>> {
    let found = host.map(|host| host::addresses(host).map_err(|what| (host, what)));
    let (named, unknown) = match found {
        Some(Ok(found)) => (found, None),
        Some(Err(unknown)) => (vec![], Some(unknown)),
        None => (vec![], None),
    };
    let mine = setup::own_addresses()?;
    let mut addresses: Vec<IpAddr> = vec![];
    for address in named.into_iter().chain(token.addresses.iter().copied()) {
        let is_other = !mine.contains(&address) && interface::is_host(&address);
        if is_other && !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    // A node is known by one address. Of two machines that both have IPv4 and IPv6 it is the former.
    if addresses.iter().any(|it| it.is_ipv4() && interface::towards(*it).is_ok()) {
        addresses.retain(IpAddr::is_ipv4);
    }
    match (addresses.is_empty(), unknown) {
        (false, _) => Ok(addresses),
        (true, Some((host, what))) => Err(Error::NotFound(format!("'{host}': {what}"))),
        (true, None) => Err(Error::Me(
            "this token was created on this machine; run the join command on the other machines"
                .into(),
        )),
    }
}

/// The number of this machine by the address that the other one sees.
fn id_towards(other: IpAddr) -> Result<u16> {
    let address = interface::towards(other).or_else(|_| setup::own_address());
    address.and_then(setup::id_by_address)
}

/// Why no node has let this one in: what says most, and what to do.
fn refused(links: &[Link], host: Option<&str>, me: u16) -> Error {
    let order = ["conflict", "no-key", "version", "unknown-node", "malformed", "down", "off"];
    let rank = |link: &&Link| order.iter().position(|it| *it == link.state).unwrap_or(order.len());
    let Some(Link { address, state }) = links.iter().min_by_key(rank) else {
        return Error::NoAnswer("no node address to join through".into());
    };
    let there = host.map_or(address.to_string(), |host| format!("{host} ({address})"));
    let what = match state.as_str() {
        "conflict" => format!(
            "node number {me} is already in use in the cluster; choose another one with --id"
        ),
        "no-key" => format!(
            "the token does not match the cluster key of {there}; run 'sudo openmosix init' on \
             that node and use the command that it prints"
        ),
        "version" => format!(
            "{there} uses an incompatible protocol; install the same openMosix version on both \
             nodes"
        ),
        "unknown-node" => format!(
            "the cluster of {there} is closed; add this node to its map, or remove 'closed' from \
             openmosix.conf on that node"
        ),
        "malformed" => format!("the service at {there} is not openMosix; check the address"),
        "off" => {
            let what =
                format!("openMosix is off on {there}; run 'sudo openmosix init' on that node");
            return Error::NoAnswer(what);
        }
        _ => {
            return Error::NoAnswer(format!(
                "no response from {there} on TCP port 4660; check that the node is up and that \
                 no firewall blocks the port"
            ));
        }
    };
    Error::Me(what)
}
