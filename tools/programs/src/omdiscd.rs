// SPDX-License-Identifier: GPL-2.0-only
//! `omdiscd`: find the other nodes of the cluster without a map.
//!
//! The words that are said, and who is believed, are in [`mosix::discovery`]. Here are sockets, a
//! clock, and the kernel, which gets each neighbour that it does not know as somebody to join.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use mosix::answers::{Answers, LONGEST};
use mosix::conf::Conf;
use mosix::discovery::{Discovery, LENGTH, Neighbour};
use mosix::interface::{self, Interface};
use mosix::{Error, Result, System, daemon, setup};

use crate::cli::Program;
use crate::output::{judge, say};
use crate::random;

mod channel;

use channel::Channel;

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
        let key = match &self.key {
            Some(path) => mosix::key::Key::read(path)?,
            None => system.key_of(&conf)?,
        };
        judge("omdiscd", &key);
        let channels = self.channels(&conf)?;
        let mut addresses: Vec<IpAddr> = channels.iter().map(|it| it.address).collect();
        addresses.dedup();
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
            system,
            conf,
            id,
            discovery,
            answers: Answers::default(),
            pending: vec![],
            joined: vec![],
            detached: !self.nodaemon,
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

    /// All places to speak, of which there has to be one.
    fn channels(&self, conf: &Conf) -> Result<Vec<Channel>> {
        let named = if self.interfaces.is_empty() { &conf.interfaces } else { &self.interfaces };
        let all = interface::all().map_err(|error| Error::io("interfaces", error))?;
        if let Some(name) = named.iter().find(|name| !all.iter().any(|it| it.name == **name)) {
            return Err(Error::NotFound(format!("interface '{name}' does not exist or is down")));
        }
        let used = all.iter().filter(|it| match named.is_empty() {
            true => it.multicast && (it.ip6 || !it.ip4.is_empty()),
            false => named.contains(&it.name),
        });
        let mut channels = vec![];
        for interface in used {
            self.open(interface, &mut channels)?;
        }
        if channels.is_empty() {
            return Err(Error::NotFound(
                "no multicast-capable interface found; specify one with -i".into(),
            ));
        }
        Ok(channels)
    }

    /// Open what an interface has; one protocol is enough.
    fn open(&self, on: &Interface, channels: &mut Vec<Channel>) -> Result<()> {
        let first = on.ip4.first().copied();
        let own = first.map(IpAddr::V4).or(on.wide.map(IpAddr::V6));
        let address = self.address.or(own).map_or_else(setup::own_address, Ok)?;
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
        Ok(())
    }
}

/// This node while it looks for others.
struct Node<'a> {
    system: &'a System,
    conf: Conf,
    id: u16,
    discovery: Discovery,
    answers: Answers,
    /// Neighbours that the kernel has still to be told of.
    pending: Vec<Neighbour>,
    /// Where those are that the kernel was told of.
    joined: Vec<IpAddr>,
    detached: bool,
}

/// A message, and the number of the channel that it came by.
type Packet = (usize, Vec<u8>);

impl Node<'_> {
    /// Announce and listen, until something is so wrong that it makes no sense.
    fn live(&mut self, mut channels: Vec<Channel>) -> Result<()> {
        let packets = listen(&channels)?;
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
                Err(RecvTimeoutError::Timeout) if Instant::now() < due => {}
                Err(RecvTimeoutError::Timeout) => {
                    self.announce(&mut channels)?;
                    due = Instant::now() + pause;
                    pause = (pause * 2).min(longest);
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Error::NotFound("receiving failed on all interfaces".into()));
                }
            }
        }
    }

    fn announce(&mut self, channels: &mut [Channel]) -> Result<()> {
        self.look()?;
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
            self.say(&format!("found node {} at {}", neighbour.id, neighbour.address));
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

    /// Join by those neighbours that the kernel does not know.
    fn join(&mut self) -> Result<()> {
        let on = self.system.me()?.is_some();
        let known = |it: &Neighbour| on && self.system.status(it.id).is_ok();
        let news = self.pending.iter().filter(|it| !known(it));
        let news: Vec<IpAddr> = news.map(|it| it.address).collect();
        if news.is_empty() {
            return Ok(());
        }
        self.joined.retain(|address| !news.contains(address));
        self.joined.extend(news);
        let surplus = self.joined.len().saturating_sub(MOST_JOINS);
        let dropped: Vec<IpAddr> = self.joined.drain(..surplus).collect();

        let by_conf = || self.system.table_of(&self.conf);
        let mut table = self.system.table().or_else(|_| by_conf())?;
        table.join.retain(|it| !self.joined.contains(it) && !dropped.contains(it));
        table.join.extend(&self.joined);
        if !on {
            self.system.apply_settings(&self.conf)?;
        }
        self.system.configure(&table, self.discovery.key())
    }

    fn say(&self, text: &str) {
        if self.detached {
            daemon::log("omdiscd", text);
        } else {
            say("omdiscd", text);
        }
    }
}

/// Have a thread listen to each channel.
fn listen(channels: &[Channel]) -> Result<Receiver<Packet>> {
    let (tell, told) = mpsc::sync_channel(64);
    for (index, channel) in channels.iter().enumerate() {
        let socket = channel.listener().map_err(|error| Error::io(&channel.name, error))?;
        let tell = tell.clone();
        thread::spawn(move || {
            // One byte more shows what is too long.
            let mut bytes = [0; LENGTH + 1];
            while let Ok(length) = socket.recv(&mut bytes) {
                if tell.send((index, bytes[..length].to_vec())).is_err() {
                    return;
                }
            }
        });
    }
    Ok(told)
}
