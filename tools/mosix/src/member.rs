// SPDX-License-Identifier: GPL-2.0-only
//! Becoming a member of a cluster: the first node begins it, the others join with its token.
//! [`System::resign`] undoes both.
//!
//! Nothing is written before the kernel has taken the configuration, or has a link. A failure leaves
//! the node as it was.

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use crate::conf::{self, Conf};
use crate::error::{Error, Result};
use crate::key::{self, Key};
use crate::leave::Left;
use crate::map::Map;
use crate::node::Node;
use crate::resolver::Lookups;
use crate::system::{System, replace};
use crate::table::Table;
use crate::token::Token;
use crate::{host, interface, setting, setup, sharing, table, text};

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

/// The first line of a new configuration.
const HEADER: &str = "# openMosix node configuration; see openmosix.conf(5)\n";

/// An address that this node joins by, as `/proc/hpc/admin/join` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) address: IpAddr,
    state: String,
}

impl Link {
    /// Returns why there is no link, as the end of a sentence.
    pub(crate) fn problem(&self) -> Option<&'static str> {
        Some(match self.state.as_str() {
            "up" | "self" | "calling" => return None,
            "off" => "has openMosix switched off",
            "conflict" => "knows another node with this node's number",
            "no-key" => "has another cluster key",
            "version" => "has another protocol version",
            "unknown-node" => "belongs to a closed cluster",
            "malformed" => "is not an openMosix node",
            _ => "does not answer",
        })
    }
}

/// A line of the configuration: a name, and its value or `None` to remove it.
type Line = (&'static str, Option<String>);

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
        let begins = !self.has_method(&conf);
        let mut lines = vec![];
        if begins || !has_key {
            lines = add_defaults(&mut conf, begins);
        }
        if begins {
            // The own address alone begins a cluster, and this one never changes.
            conf.join = vec![Ipv4Addr::LOCALHOST.to_string()];
        }
        let (table, _) = self.table_of(&conf)?;
        self.apply_settings(&conf)?;
        self.configure(&table, &self.with_old_key(Key::new(&token.secret), &conf)?)?;
        if begins || id.is_some() {
            lines.push(("id", Some(table.me.to_string())));
        }
        if begins {
            lines.push(("join", Some(conf.join.join(", "))));
        }
        self.change_conf(&lines)?;
        if !has_key {
            replace(&path, &token.secret, 0o600)?;
        }
        Ok((table.me, token))
    }

    /// Join the cluster of a token, by the node `host` if it is given, unless this node is a member
    /// already.
    pub fn join(&self, token: &Token, host: Option<&str>, id: Option<u16>) -> Result<()> {
        self.require_root()?;
        let mut conf = self.conf(None)?;
        let path = self.key_path(&conf);
        let before = self.me()?.map(|_| self.table()).transpose()?;
        let is_other =
            if path.exists() { key::secret(&path)? != token.secret } else { before.is_some() };
        if is_other {
            return Err(Error::Me(format!(
                "this node already belongs to another cluster (key file {}); to leave that \
                 cluster, run: sudo openmosix leave",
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
        let is_new = before.is_none() && !(path.exists() && self.has_method(&conf));
        let keeps_list = conf.map.is_some() || (conf.waits_for_discovery() && !is_new);
        let mut lines = vec![];
        if is_new {
            lines = add_defaults(&mut conf, !keeps_list);
        }
        let connects = !self.has_others()?;
        if connects {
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
        if !keeps_list {
            let join = self.join_list(host, table.me)?;
            if connects {
                // Drop the addresses of the token that belong to other networks.
                table.join = Lookups::default().join(&join)?;
                self.configure(&table, &self.with_old_key(Key::new(&token.secret), &conf)?)?;
            }
            lines.push(("id", Some(table.me.to_string())));
            // An empty list would be invalid.
            lines.extend((!join.is_empty()).then(|| ("join", Some(join.join(", ")))));
        }
        // The key comes last: with it, a repeated command takes the node for an existing member.
        self.change_conf(&lines)?;
        replace(&path, &token.secret, 0o600)
    }

    /// Leaves the cluster for good: switches openMosix off, and removes the key and the lines that
    /// `init` and `join` write. Returns whether the node was a member.
    ///
    /// A key file that the configuration names remains, because other machines may use it.
    ///
    /// Fails without any change unless the node has been drained.
    pub fn resign(&self) -> Result<bool> {
        self.require_root()?;
        let conf = self.conf(None)?;
        let was_member = self.me()?.is_some() || self.key_path(&conf).exists();
        let left = self.left()?;
        if left != Left::default() {
            return Err(Error::Left(format!("{left}; this node remains in the cluster")));
        }
        self.disable().map_err(Error::Me)?;
        let mounts = fs::read_to_string(self.path("proc/self/mounts")).unwrap_or_default();
        if mounts.lines().any(|mount| mount.split(' ').nth(2) == Some("mfs")) {
            let unmounted = self.run("umount", &["--all", "--lazy", "--types", "mfs"]);
            unmounted.map_err(|why| Error::Me(format!("cannot unmount /mfs ({why})")))?;
        }
        self.switch_off()?;
        self.resume()?;
        let key = self.key_file();
        match fs::remove_file(&key) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(Error::io(key, error)),
            _ => (),
        }
        let path = self.path(conf::PATH);
        if path.exists() {
            let names = ["id", "join", "discover", "key", "oldkey", sharing::TRUST, conf::MOUNT];
            self.change_conf(&names.map(|name| (name, None)))?;
            if fs::read(&path).is_ok_and(|rest| rest == HEADER.as_bytes()) {
                fs::remove_file(&path).map_err(|error| Error::io(&path, error))?;
            }
        }
        Ok(was_member)
    }

    /// Returns whether the configuration already says how to find other nodes.
    fn has_method(&self, conf: &Conf) -> bool {
        !conf.join.is_empty() || conf.discover || conf.map.is_some() || self.map_file().is_ok()
    }

    /// Lists other nodes to join through at the next boot, when any of them may be down. A node is
    /// listed by a name that resolves to it, or else by its address.
    fn join_list(&self, host: Option<&str>, me: u16) -> Result<Vec<String>> {
        let host = host.filter(|host| host::is_name(host));
        let host = host.and_then(|host| Some((host, table::address(host).ok()?)));
        let entry = |node: Node| {
            let typed = host.filter(|(_, address)| *address == node.address);
            let resolves = |name: &String| {
                host::is_name(name) && table::address(name).is_ok_and(|it| it == node.address)
            };
            typed
                .map(|(name, _)| name.to_string())
                .or_else(|| node.name.clone().filter(resolves))
                .unwrap_or_else(|| node.address.to_string())
        };
        let others = self.nodes()?.into_iter().filter(|node| node.up && node.id != me);
        Ok(others.take(MOST).map(entry).collect())
    }

    fn key_path(&self, conf: &Conf) -> PathBuf {
        conf.key.as_ref().map_or_else(|| self.key_file(), |path| self.named_file(path))
    }

    fn change_conf(&self, values: &[Line]) -> Result<()> {
        if values.is_empty() {
            return Ok(());
        }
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
    pub(crate) fn links(&self) -> Result<Vec<Link>> {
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

/// Adds the comparison of users to the settings of a new member. Returns the lines to write for it,
/// for a hard mount and, if `discovers`, for discovery. Values that the administrator has set remain.
fn add_defaults(conf: &mut Conf, discovers: bool) -> Vec<Line> {
    let is_given = |name: &str| conf.given.iter().any(|given| given == name);
    let mut lines = vec![];
    if !is_given(conf::MOUNT) {
        lines.push((conf::MOUNT, Some("hard".into())));
    }
    if discovers && !is_given("discover") {
        lines.push(("discover", Some("yes".into())));
    }
    if !is_given(sharing::TRUST) {
        lines.push((sharing::TRUST, Some("none".into())));
        conf.settings.extend(setting::find(sharing::TRUST).map(|it| (it, "none".into())));
    }
    lines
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
