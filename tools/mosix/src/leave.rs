// SPDX-License-Identifier: GPL-2.0-only
//! Leaving in order: guests are sent away, or own processes brought home.

mod stranded;

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::error::{Error, Result};
use crate::owner::Switches;
use crate::system::{System, write_once};
use stranded::Watch;
pub use stranded::{GuestMobility, Stranded};

/// The kernel's word for a wait that somebody else has ended.
const ECANCELED: i32 = 125;

/// How often it is looked who is left.
const LOOK: Duration = Duration::from_millis(200);

/// The switches that a drain sets, with their status flags. Clearing them cancels the drain.
const DRAIN_SWITCHES: [(&str, u16); 2] = [("admin/block", 16), ("admin/lstay", 8)];

/// The status flag of a node that is sending its guests away.
pub(crate) const EXPEL: u16 = 128;

/// Who leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leave {
    /// Guests go on to other nodes, or home; no more come.
    Expel,
    /// Own processes come home, and stay.
    Bring,
}

impl Leave {
    fn file(self) -> &'static str {
        match self {
            Self::Expel => "admin/expel",
            Self::Bring => "admin/bring",
        }
    }

    /// Who is not yet where they should be.
    fn who(self, count: u64) -> String {
        let (one, many) = match self {
            Self::Expel => ("guest is", "guests are"),
            Self::Bring => ("process is", "processes are"),
        };
        let place = if self == Self::Expel { "here" } else { "away" };
        format!("{count} {} still {place}", if count == 1 { one } else { many })
    }
}

/// How many processes are not yet where they should be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Left {
    /// Guests that are here.
    pub guests: u64,
    /// Own processes that are away.
    pub away: u64,
}

impl fmt::Display for Left {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (guests, away) = (Leave::Expel.who(self.guests), Leave::Bring.who(self.away));
        match (self.guests, self.away) {
            (_, 0) => f.write_str(&guests),
            (0, _) => f.write_str(&away),
            _ => write!(f, "{guests}, {away}"),
        }
    }
}

/// What a drain reports while it waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// The number of remaining processes has changed.
    Remaining(Left),
    /// Processes cannot leave their node.
    Stranded(Stranded),
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Remaining(left) => left.fmt(f),
            Self::Stranded(process) => process.fmt(f),
        }
    }
}

impl System {
    /// How many processes have yet to leave, or to come home.
    pub fn left(&self) -> Result<Left> {
        let count = |leave: Leave| self.number_hpc(leave.file());
        Ok(Left { guests: count(Leave::Expel)?, away: count(Leave::Bring)? })
    }

    /// Sends guests away and brings own processes home, both at once. Waits until all have arrived,
    /// `limit` is over, or `gives_up` returns true. `tell` gets the progress.
    pub fn drain(
        &self,
        limit: Option<Duration>,
        gives_up: impl Fn() -> bool,
        mut tell: impl FnMut(Report),
    ) -> Result<()> {
        const BOTH: [Leave; 2] = [Leave::Expel, Leave::Bring];

        self.require_root()?;
        self.me()?.ok_or(Error::Off)?;
        self.take_over_expel()?;
        let (mut watch, ends) = (Watch::new(self, &BOTH), self.request(&BOTH));
        let (start, mut told, mut waiting) = (Instant::now(), None, BOTH.len());
        while waiting > 0 {
            match ends.recv_timeout(LOOK) {
                Ok((leave, written)) => {
                    self.conclude(leave, written, &watch)?;
                    waiting -= 1;
                }
                Err(_) if gives_up() || limit.is_some_and(|limit| start.elapsed() >= limit) => {
                    let left = self.left()?;
                    if left == Left::default() {
                        break;
                    }
                    return Err(watch.error(format!(
                        "{left}; draining continues in the background until 'openmosix resume' \
                         cancels it"
                    )));
                }
                Err(_) => {
                    let left = self.left()?;
                    if told.replace(left) != Some(left) {
                        tell(Report::Remaining(left));
                    }
                    watch.newly_stranded().into_iter().for_each(|it| tell(Report::Stranded(it)));
                }
            }
        }
        Ok(())
    }

    /// Runs `work`, and then restores the switches that a drain sets. That cancels a drain that
    /// `work` has begun. If it switches the node off, the other nodes remember the restored switches.
    pub fn keeping_switches(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        self.me()?.ok_or(Error::Off)?;
        let Switches { block, expel: was_draining } = self.requested_switches()?;
        let lstay = self.number_hpc::<u8>("admin/lstay")? != 0;
        let (mut saved, mut transient) = (Vec::new(), if was_draining { 0 } else { EXPEL });
        for ((file, flag), is_set) in DRAIN_SWITCHES.into_iter().zip([block, lstay]) {
            transient |= if is_set { 0 } else { flag };
            if is_set && !was_draining {
                saved.push((file, false));
            }
            saved.push((file, is_set));
        }
        // An older kernel lacks the file, and the flags of a node that is off are only informative.
        let set_transient = |flags| drop(self.write_hpc("admin/transient", &format!("{flags}\n")));
        set_transient(transient);
        let result = work();
        set_transient(0);
        result.and(saved.iter().try_for_each(|&(file, is_set)| self.set_switch(file, is_set)))
    }

    /// Sets or clears one of the switches of a drain.
    pub(crate) fn set_switch(&self, file: &str, is_set: bool) -> Result<()> {
        match file {
            "admin/block" => self.set_block(is_set),
            _ => self.write_hpc(file, if is_set { "1\n" } else { "0\n" }),
        }
    }

    /// Take guests again, and let own processes go, unless the configuration says otherwise.
    pub fn resume(&self) -> Result<()> {
        self.require_root()?;
        if self.is_prepared_for_sleep() {
            self.wake()?;
        }
        let conf = self.conf(None)?;
        for name in ["block", "lstay"] {
            let configured = conf.settings.iter().find(|(setting, _)| setting.name == name);
            let is_set = configured.is_some_and(|(_, value)| value == "1");
            self.set_switch(&format!("admin/{name}"), is_set)?;
        }
        Ok(())
    }

    /// Starts `leave`, and waits at most `limit` for its end. `tell` gets each obstacle once.
    pub fn leave(
        &self,
        leave: Leave,
        limit: Option<Duration>,
        tell: impl FnMut(Stranded),
    ) -> Result<()> {
        self.leave_unless(leave, limit, || false, tell)
    }

    /// Like [`Self::leave`], but also stops waiting when `gives_up` returns true.
    pub(crate) fn leave_unless(
        &self,
        leave: Leave,
        limit: Option<Duration>,
        gives_up: impl Fn() -> bool,
        mut tell: impl FnMut(Stranded),
    ) -> Result<()> {
        self.require_openmosix()?;
        if leave == Leave::Expel {
            self.take_over_expel()?;
        }
        let leaves = [leave];
        let (mut watch, ends) = (Watch::new(self, &leaves), self.request(&leaves));
        let start = Instant::now();
        let written = loop {
            let remaining = limit.map_or(Duration::MAX, |it| it.saturating_sub(start.elapsed()));
            match ends.recv_timeout(remaining.min(LOOK)) {
                Ok((_, written)) => break written,
                Err(_) if remaining <= LOOK || gives_up() => {
                    break Err(ErrorKind::Interrupted.into());
                }
                Err(_) => watch.newly_stranded().into_iter().for_each(&mut tell),
            }
        };
        self.conclude(leave, written, &watch)
    }

    /// Writes the requests, and returns a channel for their results. The kernel waits in the write,
    /// so each has a thread, which ends with the program at the latest.
    fn request(&self, leaves: &[Leave]) -> mpsc::Receiver<(Leave, io::Result<()>)> {
        let (sender, receiver) = mpsc::channel();
        for &leave in leaves {
            let (path, sender) = (self.hpc(leave.file()), sender.clone());
            thread::spawn(move || sender.send((leave, write_once(&path, "1\n"))));
        }
        receiver
    }

    /// Interprets the result of a request.
    fn conclude(&self, leave: Leave, written: io::Result<()>, watch: &Watch) -> Result<()> {
        let prefix = match written {
            Ok(()) if self.stranded(leave).is_empty() => return Ok(()),
            Ok(()) => "",
            Err(error) if error.kind() == ErrorKind::Interrupted => "",
            Err(error) if error.raw_os_error() == Some(ECANCELED) => {
                "the operation was cancelled: "
            }
            Err(error) => return Err(Error::io(self.hpc(leave.file()), error)),
        };
        match self.number_hpc(leave.file())? {
            0 if prefix.is_empty() => Ok(()),
            left => Err(watch.error(format!("{prefix}{}", leave.who(left)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fake::Tree;

    #[test]
    fn the_kernel_is_asked() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        system.leave(Leave::Expel, None, |_| ()).unwrap();
        assert_eq!(tree.read("proc/hpc/admin/expel"), "1\n");
        system.leave(Leave::Bring, Some(Duration::from_secs(20)), |_| ()).unwrap();
        assert_eq!(tree.read("proc/hpc/admin/bring"), "1\n");
        assert!(matches!(
            System::at(Tree::new().root()).leave(Leave::Bring, None, |_| ()),
            Err(Error::NoKernel)
        ));
    }

    #[test]
    fn draining_and_back() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        system.drain(None, || false, |_| ()).unwrap();
        assert_eq!(
            ["expel", "bring"].map(|it| tree.read(&format!("proc/hpc/admin/{it}"))),
            ["1\n"; 2]
        );
        tree.write("etc/openmosix/openmosix.conf", "block = yes\n");
        system.resume().unwrap();
        assert_eq!(
            ["block", "lstay"].map(|it| tree.read(&format!("proc/hpc/admin/{it}"))),
            ["1\n", "0\n"]
        );
        system.switch_off().unwrap();
        assert!(matches!(system.drain(None, || false, |_| ()), Err(Error::Off)));
    }

    #[test]
    fn who_is_left() {
        assert_eq!(Leave::Expel.who(1), "1 guest is still here");
        assert_eq!(Leave::Bring.who(2), "2 processes are still away");
        let left = |guests, away| Left { guests, away }.to_string();
        assert_eq!(left(0, 1), "1 process is still away");
        assert_eq!(left(2, 1), "2 guests are still here, 1 process is still away");
    }
}
