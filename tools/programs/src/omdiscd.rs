// SPDX-License-Identifier: GPL-2.0-only
//! `omdiscd`: find the other nodes of the cluster without a map.
//!
//! The words that are said, and who is believed, are in [`mosix::discovery`]. Here are sockets, a
//! clock, and the kernel, which gets each neighbour that it does not know as somebody to join.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::time::{Duration, Instant};

use clap::Parser;
use mosix::answers::{Answers, LONGEST};
use mosix::conf::Conf;
use mosix::discovery::{Discovery, Neighbour};
use mosix::interface::{self, Interface};
use mosix::key::Key;
use mosix::{Error, Result, System, daemon, setup};

use crate::cli::Program;
use crate::output::{judge, say};
use crate::random;

mod channel;

use channel::{Channel, Packet};

/// The pauses between announcements: at first, and at last.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(8));

/// The most addresses to join by; others are known from these.
const MOST_JOINS: usize = 16;

/// Discover the other nodes of the cluster
///
/// Nodes with the same cluster key discover each other by IPv4 and IPv6 multicast and form a
/// cluster without a map file. Starting the daemon joins the cluster. omdiscd ignores
/// unauthenticated and replayed messages.
///
/// By default, the node number is the last two bytes of the node's address: 192.168.10.220 is node
/// 2780. If another node already uses that number, omdiscd reports its address and exits.
///
/// omdiscd follows changes of the interfaces, their addresses and the key file.
///
/// Options that are not given on the command line are read from /etc/openmosix/openmosix.conf. The
/// settings in that file are applied when the first node is discovered, before this node joins.
#[derive(Parser, Debug)]
#[command(name = "omdiscd", version)]
pub struct Omdiscd {
    /// Network interfaces to use [default: all multicast-capable interfaces]
    #[arg(short, long = "interface", value_name = "NAME", value_delimiter = ',')]
    interfaces: Vec<String>,

    /// Run in the foreground and log to standard error instead of syslog
    #[arg(short, long)]
    nodaemon: bool,

    /// Multicast TTL of announcements; 1 restricts them to the local network
    #[arg(short, long, value_name = "TTL", default_value_t = 1,
          value_parser = clap::value_parser!(u32).range(1..256))]
    multicast_ttl: u32,

    /// Node number of this node
    #[arg(short, long, value_name = "ID", value_parser = clap::value_parser!(u16).range(1..))]
    pe: Option<u16>,

    /// Address to announce [default: the first address of the interface, preferring IPv4]
    #[arg(short, long)]
    address: Option<IpAddr>,

    /// Cluster key file
    #[arg(short, long, value_name = "FILE")]
    key: Option<PathBuf>,

    /// Exit unless openmosix.conf sets discover = yes
    #[arg(long)]
    configured: bool,
}

impl Program for Omdiscd {
    const SECTION: u8 = 8;

    fn run(self, system: &System) -> Result<()> {
        system.require_openmosix()?;
        let mut conf = system.conf(None)?;
        if self.configured && !conf.discover {
            return Ok(());
        }
        if let Some(key) = &self.key {
            conf.key = Some(key.clone());
        }
        let key = self.read_key(system, &conf)?;
        judge("omdiscd", &key);
        let interfaces = self.usable(&conf)?;
        let channels = self.channels(&interfaces);
        // At boot, a node that is already on may have to wait for its network.
        if !(self.configured && system.me()?.is_some()) {
            self.require(&conf, &interfaces, &channels)?;
        }
        let addresses = addresses(&channels);
        let id = self.id(system, &conf, &addresses)?;
        conf.id = Some(id);
        conf.discover = true;
        let (run, nonce) = (random::number()?, random::bytes()?);
        let mut discovery = Discovery::new(key, id, run, nonce, addresses);
        discovery.settled = system.me()?.is_some();
        if !self.nodaemon {
            daemon::detach()?;
        }
        let mut node = Node {
            options: &self,
            system,
            conf,
            interfaces,
            id,
            discovery,
            answers: Answers::default(),
            pending: vec![],
            joined: vec![],
        };
        let done = node.live(channels);
        if let (Err(error), false) = (&done, self.nodaemon) {
            node.say(&error.to_string());
        }
        done
    }
}

impl Omdiscd {
    /// The number of this node: the given one, or the kernel's, or by its address.
    fn id(&self, system: &System, conf: &Conf, addresses: &[IpAddr]) -> Result<u16> {
        let given = self.pe.or(conf.id);
        match (system.me()?, given) {
            (Some(me), Some(id)) if me != id => Err(Error::Me(format!(
                "this node is already node {me}, not {id}; run 'setpe -off' first"
            ))),
            (Some(id), _) | (None, Some(id)) => Ok(id),
            (None, None) => {
                let first = addresses.first().copied();
                setup::id_by_address(first.map_or_else(setup::own_address, Ok)?)
            }
        }
    }

    fn read_key(&self, system: &System, conf: &Conf) -> Result<Key> {
        self.key.as_deref().map_or_else(|| system.key_of(conf), Key::read)
    }

    fn named<'a>(&'a self, conf: &'a Conf) -> &'a [String] {
        if self.interfaces.is_empty() { &conf.interfaces } else { &self.interfaces }
    }

    /// Returns the selected interfaces that are up.
    fn usable(&self, conf: &Conf) -> Result<Vec<Interface>> {
        let mut all = interface::all().map_err(|error| Error::io("interfaces", error))?;
        all.retain(|it| match self.named(conf) {
            [] => it.multicast && (it.ip6 || !it.ip4.is_empty()),
            named => named.contains(&it.name),
        });
        Ok(all)
    }

    /// Fails unless all named interfaces are up and there is a channel.
    fn require(&self, conf: &Conf, usable: &[Interface], channels: &[Channel]) -> Result<()> {
        let is_missing = |name: &&String| !usable.iter().any(|it| it.name == **name);
        if let Some(name) = self.named(conf).iter().find(is_missing) {
            return Err(Error::NotFound(format!("interface '{name}' does not exist or is down")));
        }
        if channels.is_empty() {
            return Err(Error::NotFound(
                "no multicast-capable interface with an address found; specify one with -i".into(),
            ));
        }
        Ok(())
    }

    fn channels(&self, interfaces: &[Interface]) -> Vec<Channel> {
        let mut channels = vec![];
        interfaces.iter().for_each(|interface| self.open(interface, &mut channels));
        channels
    }

    /// Open what an interface has; one protocol is enough.
    fn open(&self, on: &Interface, channels: &mut Vec<Channel>) {
        let first = on.ip4.first().copied();
        let own = first.map(IpAddr::V4).or(on.wide.map(IpAddr::V6));
        let other = || setup::own_addresses().ok()?.into_iter().find(interface::is_host);
        let Some(address) = self.address.or(own).or_else(other) else { return };
        let ttl = self.multicast_ttl;
        let ip4 = first.map(|own| Channel::ip4(on, own, address, ttl));
        let ip6 = (on.ip6 && on.multicast).then(|| Channel::ip6(on, address, ttl));
        for (channel, protocol) in [(ip4, "IPv4"), (ip6, "IPv6")] {
            match channel {
                Some(Ok(channel)) => channels.push(channel),
                Some(Err(error)) => {
                    say("omdiscd", format_args!("{}: {protocol}: {error}", on.name))
                }
                None => {}
            }
        }
    }
}

/// Returns the addresses that are announced.
fn addresses(channels: &[Channel]) -> Vec<IpAddr> {
    let mut addresses: Vec<IpAddr> = channels.iter().map(|it| it.address).collect();
    addresses.dedup();
    addresses
}

/// This node while it looks for others.
struct Node<'a> {
    options: &'a Omdiscd,
    system: &'a System,
    conf: Conf,
    /// The interfaces for which the channels were opened.
    interfaces: Vec<Interface>,
    id: u16,
    discovery: Discovery,
    answers: Answers,
    /// Neighbours that the kernel has still to be told of.
    pending: Vec<Neighbour>,
    /// The nodes and addresses that the kernel was told of, the oldest first.
    joined: Vec<(u16, IpAddr)>,
}

impl Node<'_> {
    /// Announce and listen, until something is so wrong that it makes no sense.
    fn live(&mut self, mut channels: Vec<Channel>) -> Result<()> {
        // Keeping the sender makes the receiver wait even if there is no channel.
        let (mut _sender, mut packets) = listen(&channels)?;
        let (mut pause, longest) = PAUSES;
        let mut due = Instant::now();
        loop {
            let next = self.answers.due().map_or(due, |answer| answer.min(due));
            let packet = packets.recv_timeout(next.saturating_duration_since(Instant::now()));
            while let Some((index, bytes)) = self.answers.next(Instant::now()) {
                if let Some(channel) = channels.get_mut(index) {
                    self.send(channel, &bytes);
                }
            }
            match packet {
                Ok((index, bytes)) => {
                    if let Some(channel) = channels.get_mut(index) {
                        self.hear(index, channel, &bytes)?;
                    }
                }
                Err(_) if Instant::now() < due => {}
                Err(_) => {
                    if self.reopen(&mut channels) {
                        (_sender, packets) = listen(&channels)?;
                        pause = PAUSES.0;
                    }
                    self.announce(&mut channels)?;
                    due = Instant::now() + pause;
                    pause = (pause * 2).min(longest);
                }
            }
        }
    }

    /// Replaces the channels if an interface or an address has changed. Returns whether it has.
    fn reopen(&mut self, channels: &mut Vec<Channel>) -> bool {
        // Listing fails if an interface disappears meanwhile. The next round tries again.
        let Ok(now) = self.options.usable(&self.conf) else { return false };
        if now == self.interfaces {
            return false;
        }
        *channels = self.options.channels(&now);
        (self.interfaces, self.answers) = (now, Answers::default());
        self.discovery.set_addresses(addresses(channels));
        true
    }

    fn is_up(system: &System, id: u16) -> bool {
        system.status(id).is_ok_and(|status| status.is_up())
    }

    fn announce(&mut self, channels: &mut [Channel]) -> Result<()> {
        self.look()?;
        // Keep the previous key while the file is being replaced.
        if let Ok(key) = self.options.read_key(self.system, &self.conf) {
            self.discovery.set_key(key);
        }
        self.discovery.retain(|id| Self::is_up(self.system, id));
        self.discovery.round(random::bytes()?);
        for channel in channels {
            let bytes = self.discovery.announcement(channel.address);
            self.send(channel, &bytes);
        }
        self.tell_kernel();
        Ok(())
    }

    /// Look whether this node is on. Who switches it off wants it to be off.
    fn look(&mut self) -> Result<()> {
        let on = self.system.me()? == Some(self.id);
        if self.discovery.settled && !on {
            return Err(Error::Off);
        }
        self.discovery.settled = on;
        Ok(())
    }

    fn hear(&mut self, index: usize, channel: &mut Channel, bytes: &[u8]) -> Result<()> {
        let heard = self.discovery.hear(bytes, channel.address);
        if let Some(answered) = heard.answered {
            self.answers.heard(answered);
        }
        match (heard.answer, heard.to) {
            (Some(bytes), Some(to)) => {
                let pause = Duration::from_millis(random::number()? % LONGEST.as_millis() as u64);
                self.answers.add(Instant::now(), pause, to, index, bytes);
            }
            (Some(bytes), None) => self.send(channel, &bytes),
            (None, _) => {}
        }
        if let Some(rival) = heard.rival {
            let Neighbour { id, address, .. } = rival;
            if self.discovery.gives_way(&rival) {
                let what = format!(
                    "node number {id} is already in use by {address}; choose another one with -p"
                );
                return Err(Error::Me(what));
            }
            self.say(&format!(
                "{address} also claims node number {id}; this node keeps the number"
            ));
        }
        if let Some(neighbour) = heard.found {
            self.look()?;
            if !self.joined.contains(&(neighbour.id, neighbour.address)) {
                self.say(&format!("found node {} at {}", neighbour.id, neighbour.address));
            }
            self.pending.retain(|it| it.id != neighbour.id);
            self.pending.push(neighbour);
            self.tell_kernel();
        }
        Ok(())
    }

    fn send(&self, channel: &mut Channel, bytes: &[u8]) {
        match channel.send(bytes) {
            Ok(()) => channel.dumb = false,
            Err(error) if !channel.dumb => {
                channel.dumb = true;
                self.say(&format!("{}: {error}", channel.name));
            }
            Err(_) => {}
        }
    }

    /// Tell the kernel of new neighbours; what fails is tried again with the next announcement.
    fn tell_kernel(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        match self.join() {
            Ok(()) => self.pending.clear(),
            Err(error) => self.say(&error.to_string()),
        }
    }

    /// Joins through the neighbours to which the kernel has no link.
    fn join(&mut self) -> Result<()> {
        let on = self.system.me()?.is_some();
        let news = self.pending.iter().filter(|it| !(on && Self::is_up(self.system, it.id)));
        let news: Vec<(u16, IpAddr)> = news.map(|it| (it.id, it.address)).collect();
        if news.is_empty() {
            return Ok(());
        }
        // A node's new address replaces its old one.
        let mut joined = self.joined.clone();
        joined.retain(|old| news.contains(old) || news.iter().all(|new| new.0 != old.0));
        joined.extend(news.iter().filter(|new| !self.joined.contains(new)));
        joined.drain(..joined.len().saturating_sub(MOST_JOINS));

        let old = self.system.table().ok();
        let by_conf = || self.system.table_of(&self.conf).map(|(table, _)| table);
        let mut table = old.clone().map_or_else(by_conf, Ok)?;
        let has = |list: &[(u16, IpAddr)], address: &IpAddr| list.iter().any(|it| it.1 == *address);
        table.join.retain(|address| has(&joined, address) || !has(&self.joined, address));
        for (_, address) in &joined {
            if !table.join.contains(address) {
                table.join.push(*address);
            }
        }
        if !on {
            // The administrator may have changed the settings during the wait, or left the cluster.
            let conf = self.system.conf(None)?;
            let key = self.options.read_key(self.system, &conf)?;
            self.system.apply_settings(&conf)?;
            self.system.configure(&table, &key)?;
        } else if old.as_ref() != Some(&table) {
            self.system.reconfigure(&table)?;
        }
        self.joined = joined;
        Ok(())
    }

    fn say(&self, text: &str) {
        if self.options.nodaemon {
            say("omdiscd", text);
        } else {
            daemon::log("omdiscd", text);
        }
    }
}

/// Starts to receive on all channels.
fn listen(channels: &[Channel]) -> Result<(SyncSender<Packet>, Receiver<Packet>)> {
    let (sender, packets) = mpsc::sync_channel(64);
    for (index, channel) in channels.iter().enumerate() {
        channel.listen(index, sender.clone()).map_err(|error| Error::io(&channel.name, error))?;
    }
    Ok((sender, packets))
}
