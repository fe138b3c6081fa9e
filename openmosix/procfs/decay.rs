// SPDX-License-Identifier: GPL-2.0-only

//! `/proc/hpc/decay`: how the writing process, and its children, are to be seen.
//!
//! | file               | meaning                                                          |
//! |--------------------|------------------------------------------------------------------|
//! | `clear`            | forget what it has used, and what was written to the others      |
//! | `cpujob`, `iojob`  | it computes: what it says to its home does not count; it does I/O: its place is at home |
//! | `slow`, `fast`     | forget what it uses at this pace of the node                     |
//! | `none`             | forget nothing                                                   |
//! | `own`              | seconds, and per mille that are kept each time: a pace of its own; 0 is none |
//! | `exec`             | 1: all of it holds for the programs that it becomes; 0: it ends with the next `execve()`; `exec 0`: with the one after that |
//! | `inherit`          | 1: it holds for its children, too; 0: not                        |
//!
//! The first six take a 1. Reading tells whether it is so for the reader.

use crate::{
    balance::{
        load::process,
        rules::JobKind, //
    },
    process::policy::rules::{
        DecayRate,
        ExecPolicy,
        Profile, //
    },
    sys::{
        proc::{
            Dir,
            Files,
            ProcFile,
            Show, //
        },
        task, //
    },
    task_state::{
        find_or_make,
        TaskState, //
    },
};
use kernel::{
    prelude::*,
    seq_file::SeqFile,
    seq_print,
    sync::Arc, //
};

/// The meaning of a file.
#[derive(Clone, Copy)]
enum DecayFile {
    Clear,
    Kind(JobKind),
    Pace(DecayRate),
    Own,
    Exec,
    Inherit,
}

/// Makes the files of the table: what each means, for reading and for writing.
macro_rules! decay_files {
    ( $( $name:literal = $meaning:expr; )* ) => {
        const FILES: &[ProcFile<()>] = &[$(
            ProcFile::new($name, Show::Text(|_, to| $meaning.show(to)))
                .for_all(|_, text| $meaning.write(text)),
        )*];
    };
}

decay_files! {
    c"clear" = DecayFile::Clear;
    c"cpujob" = DecayFile::Kind(JobKind::Cpu);
    c"iojob" = DecayFile::Kind(JobKind::Io);
    c"slow" = DecayFile::Pace(DecayRate::Slow);
    c"fast" = DecayFile::Pace(DecayRate::Fast);
    c"none" = DecayFile::Pace(DecayRate::Never);
    c"own" = DecayFile::Own;
    c"exec" = DecayFile::Exec;
    c"inherit" = DecayFile::Inherit;
}

/// Makes the directory.
pub(super) fn files(root: &Dir) -> Result<Files<()>> {
    Files::new(Dir::new(c"decay", Some(root))?, &[FILES], ())
}

/// Seconds and per mille; none if it is 0.
fn own(text: &str) -> Result<Option<process::Decay>> {
    if text == "0" {
        return Ok(None);
    }
    let (seconds, keep) = text.split_once(' ').ok_or(EINVAL)?;
    let number = |text: &str| text.trim().parse().map_err(|_| EINVAL);
    let own = process::Decay::own(number(seconds)?, number(keep)?);
    own.map(Some).ok_or(EINVAL)
}

impl DecayFile {
    /// Whether a character is like that.
    fn is_so(self, character: &Profile) -> bool {
        match self {
            Self::Clear => *character == Profile::default(),
            Self::Kind(kind) => character.kind == kind,
            Self::Pace(pace) => character.pace == pace,
            Self::Own => matches!(character.pace, DecayRate::Own(_)),
            Self::Exec => character.exec == ExecPolicy::Always,
            Self::Inherit => !character.no_inherit,
        }
    }

    /// Makes a character what was written.
    fn take(self, text: &[u8], character: &mut Profile) -> Result {
        let text = core::str::from_utf8(text).map_err(|_| EINVAL)?.trim();
        match (self, text) {
            (Self::Clear, "1") => *character = Profile::default(),
            (Self::Kind(kind), "1") => character.kind = kind,
            (Self::Pace(pace), "1") => character.pace = pace,
            (Self::Own, text) => {
                character.pace = own(text)?.map_or(DecayRate::default(), DecayRate::Own)
            }
            (Self::Exec, "1") => character.exec = ExecPolicy::Always,
            (Self::Exec, "exec 0") => character.exec = ExecPolicy::Once,
            (Self::Exec, "0") => character.exec = ExecPolicy::Never,
            (Self::Inherit, "1") => character.no_inherit = false,
            (Self::Inherit, "0") => character.no_inherit = true,
            _ => return Err(EINVAL),
        }
        Ok(())
    }
}

/// Returns the state of the process that reads or writes, whichever of its threads does.
fn mine() -> Result<Arc<TaskState>> {
    let standing = task::live_thread(&task::current()).ok_or(ESRCH)?;
    find_or_make(&standing)
}

impl DecayFile {
    fn show(self, to: &SeqFile) -> Result {
        let state = mine()?;
        let character = state.process().rules().character;
        match (self, character.pace, character.exec) {
            (Self::Own, DecayRate::Own(own), _) => {
                seq_print!(to, "{} {}\n", own.interval_ms / 1_000, own.keep);
            }
            (Self::Exec, _, ExecPolicy::Once) => seq_print!(to, "exec 0\n"),
            _ => seq_print!(to, "{}\n", u8::from(self.is_so(&character))),
        }
        Ok(())
    }

    fn write(self, text: &[u8]) -> Result {
        let state = mine()?;
        let process = state.process();
        process.set_rules(|rules| self.take(text, &mut rules.character))?;
        if matches!(self, Self::Clear) {
            process.clear_statistics();
        }
        Ok(())
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_decay)]
mod tests {
    use super::*;

    #[test]
    fn a_pace_of_its_own() {
        let mut character = Profile::default();
        for text in [&b"5 900\n"[..], b" 5  900"] {
            assert_eq!(DecayFile::Own.take(text, &mut character), Ok(()));
            let own = process::Decay::own(5, 900).map(DecayRate::Own);
            assert_eq!(Some(character.pace), own);
        }
        assert_eq!(DecayFile::Own.take(b"0", &mut character), Ok(()));
        assert_eq!(character, Profile::default());
    }

    #[test]
    fn whom_it_holds_for() {
        let mut character = Profile::default();
        for (text, exec) in [
            (&b"0"[..], ExecPolicy::Never),
            (b"exec 0\n", ExecPolicy::Once),
            (b"1", ExecPolicy::Always),
        ] {
            assert_eq!(DecayFile::Exec.take(text, &mut character), Ok(()));
            assert_eq!(character.exec, exec);
        }
        assert_eq!(DecayFile::Inherit.take(b"0", &mut character), Ok(()));
        assert!(character.no_inherit);
        assert_eq!(DecayFile::Clear.take(b"1", &mut character), Ok(()));
        assert_eq!(character, Profile::default());
    }

    #[test]
    fn anything_else_is_refused() {
        let mut character = Profile::default();
        for (file, text) in [
            (DecayFile::Clear, &b"0"[..]),
            (DecayFile::Kind(JobKind::Cpu), b"0"),
            (DecayFile::Pace(DecayRate::Fast), b"2"),
            (DecayFile::Own, b"5"),
            (DecayFile::Own, b"0 900"),
            (DecayFile::Own, b"3601 900"),
            (DecayFile::Own, b"5 1001"),
            (DecayFile::Own, b"5 -1"),
            (DecayFile::Own, b"1 2 3"),
            (DecayFile::Exec, b"exec"),
            (DecayFile::Exec, b"exec 1"),
            (DecayFile::Inherit, b"2"),
            (DecayFile::Inherit, b"\xff"),
        ] {
            assert_eq!(file.take(text, &mut character), Err(EINVAL));
        }
        assert_eq!(character, Profile::default());
    }
}
