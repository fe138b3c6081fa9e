// SPDX-License-Identifier: GPL-2.0-only
//! Decides on the treatment of each file that the job had open or mapped.

use std::fs::{self, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::Access;

use super::{Backup, Planner, Step};
use crate::error::{Result, refuse};
use crate::holders::{Holder, Holders, ancestors, describe};
use crate::manifest::{Descriptor, File, Manifest, Name, Open, OpenKind, Role};
use crate::proc::{self, Fields};
use crate::record::{Author, DiskUsage, ends_with_messages, is_appended, is_remote, modified};
use crate::restart::contents::{Match, compare};
use crate::restart::obstacle::Override;

/// The positions that mean the same in every directory: the beginning, and the marks for the end.
const DIRECTORY_ENDS: [u64; 3] = [0, i32::MAX as u64, i64::MAX as u64];

/// Returns whether the caller has passed `file` as descriptor `number`, opened like `flags`.
fn is_passed(number: u32, file: &Metadata, flags: u32) -> bool {
    let own = std::process::id();
    let mode = |flags: u32| flags as i32 & (libc::O_ACCMODE | libc::O_APPEND);
    let found = fs::metadata(proc::path(own, format_args!("fd/{number}")));
    let info = || Fields::read(own, format_args!("fdinfo/{number}"))?.radix("flags", 8);
    found.is_ok_and(|it| (it.dev(), it.ino()) == (file.dev(), file.ino()))
        && info().is_ok_and(|it| mode(it as u32) == mode(flags) && it as i32 & libc::O_CLOEXEC == 0)
}

/// Returns the descriptors of a file.
fn descriptors(manifest: &Manifest, index: usize) -> impl Iterator<Item = &Descriptor> {
    let all = manifest.processes.iter().flat_map(|process| &process.descriptors);
    all.filter(move |it| manifest.opens[it.open].file() == Some(index))
}

/// Returns the descriptions of a file, each with its position.
fn descriptions(manifest: &Manifest, index: usize) -> impl Iterator<Item = (&Open, u64)> {
    manifest.opens.iter().filter_map(move |open| match open.kind {
        OpenKind::File { file, position } if file == index => Some((open, position)),
        _ => None,
    })
}

impl Planner<'_> {
    /// Compares the file at `path` with its copy. Also returns the size of the equal beginning.
    fn compare(&self, file: &File, path: &Path) -> Result<(Match, u64)> {
        let Some(checkpoint) = self.checkpoint else {
            // Opening a file would wait for a frozen guest to which its mapping is delegated.
            rustix::fs::access(path, Access::READ_OK)?;
            return Ok((Match::Equal, file.size));
        };
        compare(checkpoint, file, &fs::File::open(path)?)
    }

    pub(super) fn decide(&mut self, index: usize, file: &File, name: &Name) -> Result<Step> {
        let path = name.path();
        if matches!(file.role, Role::Deleted | Role::Memory) {
            return Ok(Step::Copy);
        }
        if file.role == Role::Program {
            let is_same = || self.compare(file, path).is_ok_and(|found| found.0 == Match::Equal);
            return Ok(if path.is_file() && is_same() { Step::Use } else { Step::Copy });
        }
        let metadata = match fs::metadata(path) {
            Ok(metadata) if metadata.mode() & libc::S_IFMT == file.mode & libc::S_IFMT => metadata,
            Ok(_) => refuse!("the type of the file has changed"),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return self.decide_missing(index, file, name);
            }
            Err(error) => return Err(error.into()),
        };
        match file.role {
            Role::Input => self.decide_input(index, file, name, &metadata),
            Role::Output | Role::Mutable => self.decide_written(index, file, name, &metadata),
            _ => Ok(Step::Use),
        }
    }

    /// Checks that the job can continue to read a directory at its saved position, and can leave it.
    pub(super) fn check_listing(&mut self, index: usize, file: &File) {
        let (name, path) = (&file.path, file.path.path());
        // Deep within a tree, find(1) and rm(1) close the upper directories, and later compare them.
        let is_open = |it: &Path| self.manifest.files.iter().any(|file| file.path.path() == it);
        if path.parent().is_some_and(|it| self.review.recreates(it) && !is_open(it)) {
            let text = format_args!("the job was within {name}, and has since removed its parent");
            self.add(text, Some(Override::OtherInodes));
        }
        if descriptions(self.manifest, index).all(|it| DIRECTORY_ENDS.contains(&it.1)) {
            return;
        }
        // The positions of ext4 are hashes of names, which hold throughout a file system.
        let system = path.ancestors().find_map(|it| rustix::fs::statfs(it).ok());
        let is_hashed = self.manifest.host.as_bytes()
            == rustix::system::uname().nodename().to_bytes()
            && system.is_some_and(|it| it.f_type == libc::EXT4_SUPER_MAGIC);
        let found = fs::metadata(path).ok().map(|it| it.ino());
        let cause = match file.inode.zip(found) {
            _ if is_hashed => return,
            _ if self.review.adds_entries(path) => "its entries would return in another order",
            Some((saved, found)) if saved != found => "this is another one",
            _ => return,
        };
        let text = format_args!("the job was reading the directory {name}, and {cause}");
        self.add(text, Some(Override::OtherInodes));
    }

    /// Checks that the trees that the job is traversing keep their device numbers. Programs such as
    /// `find -xdev` would take the rest of such a tree for another file system, and skip it.
    pub(super) fn check_devices(&mut self) {
        let manifest = self.manifest;
        let open = manifest.opens.iter().filter_map(|it| Some(&manifest.files[it.file()?]));
        let directories =
            open.filter(|it| it.is_directory()).filter_map(|it| Some((&it.path, it.device?)));
        let has_moved = |(path, saved): &(&Name, u64)| {
            // The job or another program may have removed the path.
            let found = path.path().ancestors().find_map(|it| fs::metadata(it).ok());
            found.is_some_and(|it| it.dev() != *saved)
        };
        let copied = manifest.traversals.iter().map(|it| (&it.path, it.device));
        if let Some((path, _)) = directories.chain(copied).find(has_moved) {
            let text = format_args!(
                "the file system of {path} has another device number, so the job could skip files \
                 or miss hard links"
            );
            self.add(text, Some(Override::OtherInodes));
        }
    }

    /// Checks that an open database keeps its inode, without which SQLite refuses to write.
    pub(super) fn check_database(&mut self, file: &File) -> Result<()> {
        let (name, mut is_database) = (&file.path, false);
        let is_new = file.role == Role::Mutable && self.review.recreates(name.path());
        if let Some((checkpoint, copy)) = self.checkpoint.zip(file.full_copy()).filter(|_| is_new) {
            checkpoint.extents(copy, |position, data| {
                is_database |= position == 0 && data.starts_with(b"SQLite format 3\0");
                Ok(())
            })?;
        }
        if is_database {
            let text = format_args!(
                "the job has deleted the database {name}, and could not write to a copy"
            );
            self.add(text, Some(Override::OtherInodes));
        }
        Ok(())
    }

    fn decide_input(
        &mut self,
        index: usize,
        file: &File,
        name: &Name,
        metadata: &Metadata,
    ) -> Result<Step> {
        let (found, equal) = match file.content {
            Some(_) => self.compare(file, name.path())?,
            None => {
                rustix::fs::access(name.path(), Access::READ_OK)?;
                let is_same = (metadata.size(), modified(metadata)) == (file.size, file.modified);
                (
                    if is_same || self.checkpoint.is_none() {
                        Match::Equal
                    } else {
                        Match::Different
                    },
                    0,
                )
            }
        };
        // A job whose input is replaced while it runs continues with the old one.
        let has_copy = file.content.is_some();
        let is_expected = self.options.is_supervised && has_copy;
        let has_read_old = descriptions(self.manifest, index).any(|it| it.1 > equal);
        let uses_copy = !matches!(found, Match::Equal | Match::Longer)
            && has_copy
            && (is_expected || has_read_old);
        if found != Match::Equal {
            let what = if uses_copy { "its saved copy" } else { "the new contents" };
            let text = format!("the input file {name} has changed since the checkpoint");
            if is_expected {
                self.findings.notes.push(format!("{text}; the job reads {what}"));
            } else {
                self.add(
                    format_args!("{text}, and the job would read {what}"),
                    Some(Override::ChangedInputs),
                );
            }
        }
        if uses_copy {
            return Ok(Step::Copy);
        }
        self.find_streams(index, metadata);
        Ok(Step::Use)
    }

    fn decide_missing(&mut self, index: usize, file: &File, name: &Name) -> Result<Step> {
        let is_provided = |path: &Path| {
            self.review.restores(path)
                || self.manifest.directories.iter().any(|it| it.path.path() == path)
        };
        let has_directory = name.path().parent().is_some_and(|it| it.is_dir() || is_provided(it));
        match file.role {
            Role::Other if is_provided(name.path()) => return Ok(Step::Use),
            Role::Other => refuse!("it is missing"),
            _ if !has_directory && !file.is_volatile => {
                refuse!("its directory is missing; name its new place with --relocate")
            }
            Role::Input if file.full_copy().is_none() => {
                refuse!("it is missing; name its new place with -O")
            }
            // Temporary files disappear with a reboot.
            Role::Input if file.is_volatile => {}
            // A job whose input is deleted while it runs continues with it.
            Role::Input if self.options.is_supervised => return Ok(Step::Copy),
            Role::Input => self.add(
                format_args!("the input file {name} is missing"),
                Some(Override::ChangedInputs),
            ),
            // The log has been rotated.
            Role::Output if self.options.is_supervised && is_appended(self.manifest, index) => {
                return Ok(Step::Share);
            }
            _ if file.full_copy().is_none() => {
                return self.keep_output(
                    index,
                    file,
                    format_args!("the output file {name} is missing"),
                );
            }
            _ => {}
        }
        Ok(Step::Create)
    }

    /// Lets the job continue at the present end of an output that cannot be rolled back.
    fn keep_output(
        &mut self,
        index: usize,
        file: &File,
        text: std::fmt::Arguments<'_>,
    ) -> Result<Step> {
        let is_at_end = |(open, position): (&Open, u64)| {
            position >= file.size || open.flags as i32 & libc::O_APPEND != 0
        };
        if !descriptions(self.manifest, index).all(is_at_end) {
            refuse!("its beginning is lost, and the job writes in its middle");
        }
        self.add(
            format_args!("{text}, and the job would continue at its end"),
            Some(Override::KeepOutput),
        );
        Ok(Step::Share)
    }

    /// Returns a process that a rollback would disturb.
    fn user(
        &self,
        file: &File,
        metadata: &Metadata,
        is_stream: bool,
        minds_readers: bool,
    ) -> Option<u32> {
        // The shell that starts the restart may have opened the file for it.
        let holders = self.holders.get_or_init(|| Holders::scan(&Default::default()));
        let callers = ancestors(std::process::id());
        let is_caller = |pid| (is_stream || file.role == Role::Output) && callers.contains(&pid);
        let conflicts =
            |holder: &Holder| !is_caller(holder.pid) && (holder.may_write || minds_readers);
        holders.of((metadata.dev(), metadata.ino())).find(conflicts).map(|it| it.pid)
    }

    fn decide_written(
        &mut self,
        index: usize,
        file: &File,
        name: &Name,
        metadata: &Metadata,
    ) -> Result<Step> {
        let (path, own) = (name.path(), rustix::process::geteuid().as_raw());
        let is_stream = self.find_streams(index, metadata);
        if metadata.uid() != own {
            if file.owner.map_or(file.is_volatile && !is_stream, |it| it != metadata.uid()) {
                refuse!("it now belongs to another user");
            }
            let access = rustix::fs::access(path, Access::READ_OK | Access::WRITE_OK);
            if access.is_err() && is_stream && file.role == Role::Output {
                return Ok(Step::Share);
            }
            access?;
        }
        let (found, _) = self.compare(file, path)?;
        let author = if *name == file.path { self.review.author(path) } else { Author::Job };
        let is_output = file.role == Role::Output;
        let is_log = is_appended(self.manifest, index) || (is_output && is_stream);
        let minds_readers = !is_output && found != Match::Equal && !self.options.is_supervised;
        let user = self.user(file, metadata, is_stream, minds_readers);

        // A log that others write too stays as it is. The job skips the output that it repeats.
        let has_others = matches!(author, Author::Others | Author::Both);
        let has_writer = user.is_some() && self.user(file, metadata, is_stream, false).is_some();
        let has_grown = found == Match::Longer
            || (is_appended(self.manifest, index) && found == Match::Different);
        // The shell's `>` cuts a file too, but a job that appends has lost its log to a rotation.
        let is_shared = match found {
            Match::Shorter => has_others && is_appended(self.manifest, index),
            Match::Equal => author == Author::Both && self.review.owed(path).is_some(),
            _ => has_others && has_grown,
        };
        if is_log && !self.review.is_running() && (has_writer || is_shared) {
            return Ok(Step::Share);
        }
        if let Some(pid) = user {
            self.add(
                format_args!("{} has {name} open; end it first", describe(pid)),
                Some(Override::BusyFiles),
            );
        }
        if found == Match::Equal {
            return Ok(Step::Use);
        }
        if is_output && found != Match::Longer && file.full_copy().is_none() {
            let text = format_args!(
                "the output file {name} no longer begins with what the job had written"
            );
            return self.keep_output(index, file, text);
        }
        let discards = self.options.overrides.contains(&Override::DiscardChanges);
        let keeps = self.options.overrides.contains(&Override::KeepOutput);
        let has_lock = descriptors(self.manifest, index).any(|it| !it.locks.is_empty());
        let unchanged = if found == Match::Longer { file.size } else { 0 };
        match author {
            // The rollback removes nothing, or only messages.
            _ if found == Match::Shorter && (is_output || metadata.size() == 0) => {}
            _ if is_output && ends_with_messages(path, unchanged) => {}
            Author::Job => {
                let newer = (!is_output)
                    .then(|| self.review.check_beside(self.manifest, &self.options.path, path));
                newer
                    .flatten()
                    .into_iter()
                    .for_each(|it| self.add(it, Some(Override::DiscardChanges)));
            }
            Author::Unknown if is_log && (keeps || !discards) => {
                let text = format_args!("another program may have written to {name}");
                return self.keep_output(index, file, text);
            }
            // An undisturbed job would have found these changes too.
            Author::Others if !is_output && self.options.is_supervised && !has_lock => {
                return Ok(Step::Use);
            }
            Author::Others
                if !is_output
                    && (!discards || self.options.overrides.contains(&Override::ChangedInputs)) =>
            {
                let text = format_args!(
                    "another program has changed {name}, and the job would use it as it is"
                );
                self.add(text, Some(Override::ChangedInputs));
                return Ok(Step::Use);
            }
            _ => {
                let verb = if author == Author::Unknown { "may have" } else { "has" };
                let text = format_args!(
                    "another program {verb} written to {name}, and a rollback would remove that"
                );
                self.add(text, Some(Override::DiscardChanges));
            }
        }
        // A supervised job is about to do this work again, and a database may be large.
        let is_redone = self.findings.is_redone && author == Author::Job && !is_remote(path);
        let start = if found == Match::Different { 0 } else { file.size };
        let usage = DiskUsage::of_copy(metadata, start);
        let backup = match author {
            _ if is_redone && is_output && self.can_afford(usage) => Backup::Optional,
            _ if is_redone => Backup::None,
            Author::Job if !self.admit_copies(name, usage, is_remote(path)) => Backup::None,
            _ => Backup::Required,
        };
        if backup != Backup::None {
            self.findings.copies = self.findings.copies + usage;
        }
        Ok(Step::RollBack { size: metadata.size(), modified: modified(metadata), is_log, backup })
    }

    /// Gives the job those descriptors of the caller that are the same file, opened in the same
    /// way. A script that writes after the job then continues at the job's position, and a lock that
    /// the job has inherited is still its own.
    fn find_streams(&mut self, index: usize, metadata: &Metadata) -> bool {
        let manifest = self.manifest;
        let mut is_stream = false;
        for &Descriptor { open, number, .. } in descriptors(manifest, index) {
            // The caller of a later restart can pass the standard streams again.
            let is_assumed = self.checkpoint.is_none() && number <= 2;
            if is_assumed || is_passed(number, metadata, manifest.opens[open].flags) {
                self.findings.plan.streams.entry(open).or_insert(number);
                is_stream = true;
            }
        }
        is_stream
    }
}
