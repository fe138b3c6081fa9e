// SPDX-License-Identifier: GPL-2.0-only
//! `guests = idle`: the node accepts guests only while nobody uses it and it has mains power.
//!
//! The kernel does not know who has set `block` or `expel`. A file therefore records what the policy
//! has set, and every other command that sets a switch removes that switch from the record.

mod policy;

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::thread;
use std::time::{Duration, Instant};

use crate::error::{Error, Result};
use crate::leave::EXPEL;
use crate::overview::Warning;
use crate::setting::GUESTS;
use crate::system::{System, replace, write_once};
pub(crate) use policy::Switches;
use policy::{Action, Observation, Reason, Refusal};

/// The file that holds the [`Refusal`], so that it survives a restart of the service.
const RECORD: &str = "run/openmosix/refusal";

/// The lock for the record and the switches. It exists once the policy has been active.
const LOCK: &str = "run/openmosix/refusal.lock";

/// The control group of the guests.
const SLICE: &str = "sys/fs/cgroup/openmosix.slice";

/// The time for which logind is not asked again after it has reported use.
const USE_LASTS: Duration = Duration::from_secs(2);

/// The longest wait for the kernel to show that it is expelling.
const EXPEL_STARTS: Duration = Duration::from_secs(2);

/// Applies the setting `guests`.
#[derive(Default)]
pub struct Doorkeeper {
    last_use: Option<Instant>,
}

impl Doorkeeper {
    /// Looks at the node once, and refuses or admits guests. If logind does not answer, it refuses
    /// them and returns that error.
    pub fn check(&mut self, system: &System) -> Result<()> {
        if system.stored(&GUESTS)? != "idle" {
            return if system.path(RECORD).exists() { system.enforce(None) } else { Ok(()) };
        }
        let reason = self.reason(system);
        system.enforce(*reason.as_ref().unwrap_or(&Some(Reason::Unknown)))?;
        reason.map(drop)
    }

    fn reason(&mut self, system: &System) -> Result<Option<Reason>> {
        if system.is_on_battery() {
            return Ok(Some(Reason::Battery));
        }
        if self.last_use.is_none_or(|time| time.elapsed() >= USE_LASTS) {
            self.last_use = (!system.is_idle()?).then(Instant::now);
        }
        Ok(self.last_use.map(|_| Reason::InUse))
    }
}

impl System {
    /// Returns whether logind considers all sessions idle. It sends no signal when a terminal is
    /// used, so this has to be polled.
    fn is_idle(&self) -> Result<bool> {
        const CALL: &str = "--timeout=2 call org.freedesktop.login1 /org/freedesktop/login1 \
            org.freedesktop.DBus.Properties Get ss org.freedesktop.login1.Manager IdleHint";

        let why = match self.output("busctl", &CALL.split(' ').collect::<Vec<_>>()) {
            Ok(answer) if answer == "v b true" => return Ok(true),
            Ok(answer) if answer == "v b false" => return Ok(false),
            Ok(answer) => format!("unexpected answer '{answer}'"),
            Err(why) => why,
        };
        Err(Error::Me(format!("refusing guests, because logind cannot be reached: {why}")))
    }

    /// Runs one step of the policy.
    fn enforce(&self, reason: Option<Reason>) -> Result<()> {
        let _lock = self.lock_switches(true)?;
        let state = self.refusal();
        let slice = |name| fs::read_to_string(self.path(SLICE).join(name)).unwrap_or_default();
        let is_weighted = slice("cpu.idle").trim() == "0";
        let seen = Observation {
            uptime_s: self.uptime()?.as_secs(),
            reason,
            // A node that is off has no status, and no guests to expel.
            switches: self.switches(state.is_some_and(|it| it.held.expel))?,
            weight: slice("cpu.weight").trim().parse().ok().filter(|_| is_weighted),
        };
        let (next, actions) = policy::step(state, seen);
        // The record covers every change for as long as it is in effect, even after a crash.
        if let Some(next) = next.filter(|_| next != state) {
            self.save_refusal(next)?;
        }
        actions.into_iter().map(|action| self.perform(action)).fold(Ok(()), Result::and)?;
        let path = self.path(RECORD);
        if next.is_none() && path.exists() {
            fs::remove_file(&path).map_err(|error| Error::io(path, error))?;
        }
        Ok(())
    }

    fn perform(&self, action: Action) -> Result<()> {
        // A property set through systemd would leave a drop-in that hides the unit's own weight.
        let write_slice = |name: &str, value: u32| {
            let path = self.path(SLICE).join(name);
            match write_once(&path, &format!("{value}\n")) {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io(path, error)),
                _ => Ok(()),
            }
        };
        match action {
            Action::Block => self.write_hpc("admin/block", "1\n"),
            Action::Unblock => self.write_hpc("admin/block", "0\n"),
            Action::Expel => self.start_expel(),
            Action::Yield => write_slice("cpu.idle", 1),
            Action::RestoreWeight(weight) => {
                // Clearing cpu.idle resets the weight.
                write_slice("cpu.idle", 0).and_then(|()| write_slice("cpu.weight", weight))
            }
        }
    }

    /// Starts to expel the guests. The write returns only when they have left or it is cancelled.
    fn start_expel(&self) -> Result<()> {
        let system = self.clone();
        let writer = thread::spawn(move || system.write_hpc("admin/expel", "1\n"));
        // A write that took effect after the next step could not be undone.
        let start = Instant::now();
        while !writer.is_finished() {
            if self.switches(false)?.expel || start.elapsed() >= EXPEL_STARTS {
                return Ok(());
            }
            thread::sleep(Duration::from_millis(2));
        }
        writer.join().unwrap_or(Ok(()))
    }

    /// Returns the kernel's switches, with `expel_if_off` while openMosix is off.
    fn switches(&self, expel_if_off: bool) -> Result<Switches> {
        let block = self.number_hpc::<u8>("admin/block")? != 0;
        let expel = match self.me()? {
            Some(me) => self.status(me)?.0 & u32::from(EXPEL) != 0,
            None => block && expel_if_off,
        };
        Ok(Switches { block, expel })
    }

    /// Returns the switches that would be set without the policy.
    pub(crate) fn requested_switches(&self) -> Result<Switches> {
        let _lock = self.lock_switches(false)?;
        let Switches { block, expel } = self.switches(false)?;
        let held = self.refusal().map_or_else(Switches::default, |it| it.held);
        Ok(Switches { block: block && !held.block, expel: expel && !held.expel })
    }

    /// Sets or clears `block` for the administrator. The policy does not clear such a block.
    pub(crate) fn set_block(&self, block: bool) -> Result<()> {
        let _lock = self.lock_switches(false)?;
        self.write_hpc("admin/block", if block { "1\n" } else { "0\n" })?;
        self.disown(Switches { block: true, expel: !block })
    }

    /// Prepares for an expel by the administrator, which the policy must not cancel.
    pub(crate) fn take_over_expel(&self) -> Result<()> {
        let Some(_lock) = self.lock_switches(false)? else { return Ok(()) };
        self.write_hpc("admin/block", "1\n")?;
        self.disown(Switches { block: true, expel: true })
    }

    /// Removes switches from the record. The caller holds the lock.
    fn disown(&self, taken: Switches) -> Result<()> {
        let Some(mut refusal) = self.refusal() else { return Ok(()) };
        refusal.held.block &= !taken.block;
        refusal.held.expel &= !taken.expel;
        self.save_refusal(refusal)
    }

    /// Takes the lock. Unless it `creates` the file, returns `None` if the policy has never been
    /// active or the caller is not root.
    fn lock_switches(&self, creates: bool) -> Result<Option<File>> {
        let path = self.path(LOCK);
        let file = File::options().write(true).create(creates).mode(0o600).open(&path);
        match file.and_then(|file| file.lock().map(|()| file)) {
            Ok(file) => Ok(Some(file)),
            Err(error) => match error.kind() {
                ErrorKind::NotFound | ErrorKind::PermissionDenied if !creates => Ok(None),
                _ => Err(Error::io(path, error)),
            },
        }
    }

    fn refusal(&self) -> Option<Refusal> {
        Refusal::parse(&fs::read_to_string(self.path(RECORD)).ok()?)
    }

    fn save_refusal(&self, refusal: Refusal) -> Result<()> {
        replace(&self.path(RECORD), refusal.text().as_bytes(), 0o644)
    }

    /// Explains why the policy refuses guests, if it does.
    pub(crate) fn refusal_note(&self) -> Option<Warning> {
        let refusal = self.refusal().filter(|_| self.switches(false).is_ok_and(|it| it.block))?;
        let (why, remedy) = match refusal.reason {
            Reason::InUse => ("somebody is using it", "wait until all sessions are idle"),
            Reason::Battery => ("it runs on battery", "connect it to mains power"),
            Reason::Unknown => ("logind cannot be reached", "start systemd-logind"),
        };
        Some(Warning {
            what: format!("this node refuses guests because {why} (guests = idle)"),
            cure: format!("{remedy}, or run 'sudo mosctl set guests always'"),
        })
    }
}

#[cfg(test)]
mod tests {
    use fake::Tree;

    use super::*;
    use crate::leave::Leave;
    use crate::setting;

    /// Returns a node on which the policy has set `block` and `expel`.
    fn expelling() -> (Tree, System) {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        system.set(&GUESTS, "idle").unwrap();
        system.enforce(Some(Reason::Battery)).unwrap();
        assert_eq!(system.left().unwrap().guests, 1, "the fake file keeps what was written");
        tree.write("proc/hpc/nodes/1/status", "147\n");
        (tree, system)
    }

    #[test]
    fn only_the_block_of_the_policy_is_cleared() {
        let block_after = |command: fn(&System) -> Result<()>| {
            let (_tree, system) = expelling();
            command(&system).unwrap();
            system.enforce(None).unwrap();
            system.read_hpc("admin/block").unwrap()
        };
        assert_eq!(block_after(|_| Ok(())), "0");
        assert_eq!(block_after(|it| it.set(setting::find("block").unwrap(), "1")), "1");
        assert_eq!(block_after(|it| it.leave(Leave::Expel, None, drop)), "1");
        assert_eq!(block_after(|it| it.leave(Leave::Bring, None, drop)), "0");
        assert_eq!(block_after(|it| it.drain(None, || false, drop)), "1");
        assert_eq!(block_after(|it| it.sleep(None, || false, drop)), "1");
    }

    #[test]
    fn a_sleep_or_a_switch_off_does_not_make_the_block_permanent() {
        let (_tree, system) = expelling();
        system.sleep(None, || false, drop).unwrap();
        system.wake().unwrap();
        assert_eq!(system.read_hpc("admin/block").unwrap(), "0");

        let (_tree, system) = expelling();
        system.keeping_switches(|| system.drain(None, || false, drop)).unwrap();
        assert_eq!(system.read_hpc("admin/block").unwrap(), "0");
    }

    #[test]
    fn the_block_of_the_policy_is_not_a_drain() {
        let (tree, system) = expelling();
        tree.write("proc/hpc/admin/lstay", "1\n");
        assert!(!system.overview().unwrap().drained);
    }

    #[test]
    fn without_logind_guests_are_refused() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        Doorkeeper::default().check(&system).unwrap();
        assert_eq!(system.refusal_note(), None);
        system.set(&GUESTS, "idle").unwrap();
        let error = Doorkeeper::default().check(&system).unwrap_err().to_string();
        assert!(error.starts_with("refusing guests, because logind cannot be reached"), "{error}");
        assert!(system.refusal_note().unwrap().what.contains("logind cannot be reached"));
    }
}
