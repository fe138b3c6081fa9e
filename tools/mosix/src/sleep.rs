// SPDX-License-Identifier: GPL-2.0-only
//! System sleep: preparing this node for it, and recognizing other nodes that are asleep.

use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use crate::error::{Error, Result};
use crate::leave::Leave;
use crate::system::{System, replace};

/// The kernel's file for the announcement.
const ANNOUNCEMENT: &str = "admin/sleep";

/// The file that holds the [`Record`] from [`System::sleep`] until [`System::wake`].
const RECORD: &str = "run/openmosix/sleep";

/// What [`System::wake`] needs to restore the state from before the sleep.
#[derive(Clone, Copy)]
struct Record {
    had_block: bool,
    had_lstay: bool,
    was_expelling: bool,
    /// Whether local processes were recalled for the sleep.
    has_recalled: bool,
}

impl Record {
    const WORDS: [&str; 4] = ["block", "lstay", "expel", "recalled"];

    fn parse(text: &str) -> Self {
        let [had_block, had_lstay, was_expelling, has_recalled] =
            Self::WORDS.map(|word| text.lines().any(|line| line == word));
        Self { had_block, had_lstay, was_expelling, has_recalled }
    }

    fn text(self) -> String {
        let flags = [self.had_block, self.had_lstay, self.was_expelling, self.has_recalled];
        let set = Self::WORDS.iter().zip(flags).filter(|(_, is_set)| *is_set);
        set.map(|(word, _)| format!("{word}\n")).collect()
    }
}

impl System {
    /// Returns whether node `id` has announced its sleep and has not woken. An older kernel does
    /// not know.
    pub fn is_asleep(&self, id: u16) -> bool {
        self.read_hpc(format!("nodes/{id}/asleep")).is_ok_and(|value| value == "1")
    }

    /// Returns whether this node has announced its sleep.
    pub(crate) fn has_announced_sleep(&self) -> bool {
        self.read_hpc(ANNOUNCEMENT).is_ok_and(|value| value == "1")
    }

    /// Announces a sleep and sends the guests away, waiting as [`Self::drain`] does. Local
    /// processes stay where they are, unless the announcement fails. `tell` gets the progress.
    pub fn sleep(
        &self,
        limit: Option<Duration>,
        gives_up: impl Fn() -> bool,
        mut tell: impl FnMut(String),
    ) -> Result<()> {
        self.require_root()?;
        if self.me()?.is_none() {
            return Ok(());
        }
        // The caller could not finish on another node once the network is down.
        let _ = self.lock_myself_at_home();
        let requested = self.requested_switches()?;
        // After an earlier call, the switches no longer show the administrator's choice.
        let record = match self.sleep_record()? {
            Some(record) => record,
            None => Record {
                had_block: requested.block,
                had_lstay: self.number_hpc::<u8>("admin/lstay")? != 0,
                was_expelling: requested.expel,
                has_recalled: false,
            },
        };
        self.save_sleep_record(record)?;
        // A migration that starts now could be in progress when the network goes down.
        self.write_hpc("admin/lstay", "1\n")?;
        let Err(error) = self.write_hpc(ANNOUNCEMENT, "1\n") else {
            return self.leave_unless(Leave::Expel, limit, gives_up, |it| tell(it.to_string()));
        };
        // An announcement that has timed out stays: it protects the processes on the other nodes.
        tell(format!("{}; bringing local processes home", announcement_failure(&error)));
        self.save_sleep_record(Record { has_recalled: true, ..record })?;
        self.drain(limit, gives_up, |report| tell(report.to_string()))
    }

    /// Undoes [`System::sleep`], whether or not the machine has slept.
    pub fn wake(&self) -> Result<()> {
        self.require_root()?;
        let withdrawn = match self.has_announced_sleep() {
            true => self.write_hpc(ANNOUNCEMENT, "0\n"),
            false => Ok(()),
        };
        let Some(record) = self.sleep_record()? else { return withdrawn };
        // The kernel does not show whether a recall is in effect, but a drain implies one.
        let cancels_recall = record.has_recalled && !record.was_expelling;
        self.restore_switch("admin/block", record.had_block, !record.was_expelling)?;
        self.restore_switch("admin/lstay", record.had_lstay, cancels_recall)?;
        let path = self.path(RECORD);
        fs::remove_file(&path).map_err(|error| Error::io(path, error))?;
        withdrawn
    }

    /// Returns whether [`System::sleep`] has not been undone yet.
    pub(crate) fn is_prepared_for_sleep(&self) -> bool {
        self.path(RECORD).exists()
    }

    /// Restores a switch. Only clearing it cancels the `expel` or `bring` that has set it.
    fn restore_switch(&self, file: &str, was_set: bool, cancels: bool) -> Result<()> {
        if !was_set || cancels {
            self.set_switch(file, false)?;
        }
        if was_set { self.set_switch(file, true) } else { Ok(()) }
    }

    fn sleep_record(&self) -> Result<Option<Record>> {
        let path = self.path(RECORD);
        match fs::read_to_string(&path) {
            Ok(text) => Ok(Some(Record::parse(&text))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::io(path, error)),
        }
    }

    fn save_sleep_record(&self, record: Record) -> Result<()> {
        replace(&self.path(RECORD), record.text().as_bytes(), 0o644)
    }
}

/// Explains why the sleep was not announced.
fn announcement_failure(error: &Error) -> String {
    match error {
        Error::Io { source, .. } if source.kind() == ErrorKind::NotFound => {
            "the running kernel cannot announce a sleep".into()
        }
        Error::Io { source, .. } if source.kind() == ErrorKind::TimedOut => {
            "a node that runs local processes has not acknowledged the sleep".into()
        }
        other => format!("cannot announce the sleep: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use fake::Tree;

    use super::*;

    /// Returns the values of `sleep`, `block`, `lstay`, `expel` and `bring`; `-` if unreadable.
    fn state(system: &System) -> String {
        let value = |name| system.read_hpc(format!("admin/{name}")).unwrap_or_else(|_| "-".into());
        ["sleep", "block", "lstay", "expel", "bring"].map(value).concat()
    }

    /// Prepares for a sleep, sets `block` as the kernel would, and returns the messages.
    fn sleep(tree: &Tree) -> Vec<String> {
        let mut messages = vec![];
        System::at(tree.root()).sleep(None, || false, |message| messages.push(message)).unwrap();
        tree.write("proc/hpc/admin/block", "1\n");
        messages
    }

    #[test]
    fn an_announced_sleep_leaves_local_processes_away() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        assert!(sleep(&tree).is_empty());
        assert_eq!(state(&system), "11110");
        system.wake().unwrap();
        assert!(state(&system).starts_with("000"));
        assert!(!system.is_prepared_for_sleep());
    }

    #[test]
    fn without_an_announcement_local_processes_come_home() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        tree.remove("proc/hpc/admin/sleep");
        let expected = "the running kernel cannot announce a sleep; bringing local processes home";
        assert_eq!(sleep(&tree)[0], expected);
        assert_eq!(state(&system), "-1111");
        system.wake().unwrap();
        assert!(state(&system).starts_with("-00"));

        tree.write("proc/hpc/admin/bring", "0\n");
        fs::create_dir(system.hpc(ANNOUNCEMENT)).unwrap();
        assert!(sleep(&tree)[0].starts_with("cannot announce the sleep: "));
        assert_eq!(state(&system), "-1111");
    }

    #[test]
    fn a_missing_acknowledgement_is_explained() {
        let error = Error::io(ANNOUNCEMENT, io::Error::from(nix::errno::Errno::ETIMEDOUT));
        assert!(announcement_failure(&error).ends_with("has not acknowledged the sleep"));
    }

    #[test]
    fn each_switch_is_restored_even_after_two_preparations() {
        for (block, lstay) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let tree = Tree::cluster();
            let system = System::at(tree.root());
            tree.write("proc/hpc/admin/block", &format!("{block}\n"));
            tree.write("proc/hpc/admin/lstay", &format!("{lstay}\n"));
            sleep(&tree);
            sleep(&tree);
            system.wake().unwrap();
            assert_eq!(state(&system)[..3], format!("0{block}{lstay}"));
        }
    }

    #[test]
    fn wake_alone_changes_no_switch() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        tree.write("proc/hpc/admin/block", "1\n");
        tree.write("proc/hpc/admin/sleep", "1\n");
        system.wake().unwrap();
        assert_eq!(state(&system), "01000");
    }

    #[test]
    fn resume_ends_the_preparation() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        tree.write("proc/hpc/admin/block", "1\n");
        sleep(&tree);
        system.resume().unwrap();
        assert!(state(&system).starts_with("000"));
        assert!(!system.is_prepared_for_sleep());
    }

    #[test]
    fn a_node_that_is_off_needs_no_preparation() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        system.switch_off().unwrap();
        system.sleep(None, || false, |message| panic!("{message}")).unwrap();
        system.wake().unwrap();
        assert_eq!(state(&system), "00000");
    }
}
