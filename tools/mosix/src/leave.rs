// SPDX-License-Identifier: GPL-2.0-only
//! Leaving in order: guests are sent away, or own processes brought home.

use std::fmt;
use std::io::ErrorKind;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::error::{Error, Result};
use crate::system::{System, write_once};

/// The kernel's word for a wait that somebody else has ended.
const ECANCELED: i32 = 125;

/// How often it is looked who is left.
const LOOK: Duration = Duration::from_millis(200);

/// The switches that a drain sets, with their status flags. Clearing them cancels the drain.
const DRAIN_SWITCHES: [(&str, u16); 2] = [("admin/block", 16), ("admin/lstay", 8)];

/// The status flag of a node that is sending its guests away.
const EXPEL: u16 = 128;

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

impl System {
    /// How many processes have yet to leave, or to come home.
    pub fn left(&self) -> Result<Left> {
        let count = |leave: Leave| self.number_hpc(leave.file());
        Ok(Left { guests: count(Leave::Expel)?, away: count(Leave::Bring)? })
    }

    /// Send guests away and bring own processes home, both at once, and wait until all are where
    /// they should be, at most `limit`, or until somebody gives up. `tell` hears how many are left.
    pub fn drain(
        &self,
        limit: Option<Duration>,
        gives_up: impl Fn() -> bool,
        mut tell: impl FnMut(Left),
    ) -> Result<()> {
        self.require_root()?;
        self.me()?.ok_or(Error::Off)?;
        let (tells, ends) = mpsc::channel();
        for leave in [Leave::Expel, Leave::Bring] {
            let (system, tells) = (self.clone(), tells.clone());
            thread::spawn(move || tells.send(system.leave(leave, None)));
        }
        let (start, mut told, mut waiting) = (Instant::now(), None, 2);
        while waiting > 0 {
            match ends.recv_timeout(LOOK) {
                Ok(done) => {
                    done?;
                    waiting -= 1;
                }
                Err(_) if gives_up() || limit.is_some_and(|limit| start.elapsed() >= limit) => {
                    let left = self.left()?;
                    if left == Left::default() {
                        break;
                    }
                    return Err(Error::Left(format!(
                        "{left}; draining continues in the background until 'openmosix resume' \
                         cancels it"
                    )));
                }
                Err(_) => {
                    let left = self.left()?;
                    if told.replace(left) != Some(left) {
                        tell(left);
                    }
                }
            }
        }
        Ok(())
    }

    /// Runs `work`, and then restores the switches that a drain sets. That cancels a drain that
    /// `work` has begun. If it switches the node off, the other nodes remember the restored switches.
    pub fn keeping_switches(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let status = format!("nodes/{}/status", self.me()?.ok_or(Error::Off)?);
        let was_draining = self.number_hpc::<u16>(&status)? & EXPEL != 0;
        let (mut saved, mut transient) = (Vec::new(), if was_draining { 0 } else { EXPEL });
        for (file, flag) in DRAIN_SWITCHES {
            let value = self.number_hpc::<u64>(file)?;
            transient |= if value == 0 { flag } else { 0 };
            if value != 0 && !was_draining {
                saved.push((file, "0\n".into()));
            }
            saved.push((file, format!("{value}\n")));
        }
        // An older kernel lacks the file, and the flags of a node that is off are only informative.
        let set_transient = |flags| drop(self.write_hpc("admin/transient", &format!("{flags}\n")));
        set_transient(transient);
        let result = work();
        set_transient(0);
        result.and(saved.iter().try_for_each(|(file, value)| self.write_hpc(file, value)))
    }

    /// Take guests again, and let own processes go, unless the configuration says otherwise.
    pub fn resume(&self) -> Result<()> {
        self.require_root()?;
        let conf = self.conf(None)?;
        for name in ["block", "lstay"] {
            let configured = conf.settings.iter().find(|(setting, _)| setting.name == name);
            let value = configured.map_or("0", |(_, value)| value);
            self.write_hpc(format!("admin/{name}"), &format!("{value}\n"))?;
        }
        Ok(())
    }

    /// Have them leave, and wait until all have, at most `limit`.
    pub fn leave(&self, leave: Leave, limit: Option<Duration>) -> Result<()> {
        self.require_openmosix()?;
        let path = self.hpc(leave.file());
        let done = match limit {
            None => write_once(&path, "1\n"),
            Some(limit) => {
                // The kernel waits in the write; who waits no longer ends with the program.
                let (tell, told) = mpsc::channel();
                let path = path.clone();
                thread::spawn(move || tell.send(write_once(&path, "1\n")));
                told.recv_timeout(limit).unwrap_or_else(|_| Err(ErrorKind::Interrupted.into()))
            }
        };
        match done {
            Err(error) if error.kind() == ErrorKind::Interrupted => {
                let left = self.number_hpc(leave.file())?;
                if left == 0 { Ok(()) } else { Err(Error::Left(leave.who(left))) }
            }
            Err(error) if error.raw_os_error() == Some(ECANCELED) => {
                let who = leave.who(self.number_hpc(leave.file())?);
                Err(Error::Left(format!("the operation was cancelled: {who}")))
            }
            other => other.map_err(|error| Error::io(path, error)),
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
        system.leave(Leave::Expel, None).unwrap();
        assert_eq!(tree.read("proc/hpc/admin/expel"), "1\n");
        system.leave(Leave::Bring, Some(Duration::from_secs(20))).unwrap();
        assert_eq!(tree.read("proc/hpc/admin/bring"), "1\n");
        assert!(matches!(
            System::at(Tree::new().root()).leave(Leave::Bring, None),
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
