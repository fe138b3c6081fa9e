// SPDX-License-Identifier: GPL-2.0-only

//! The files `NAME.NUMBER.mfs-rescued`, which hold acknowledged data that cannot go to its own file.

use super::{
    changes::Change,
    requests::Requester, //
};
use crate::{
    sys::mfs::call::FileCall,
    wire::{
        file_ops::OpCode,
        files::ObjectName, //
    },
};
use kernel::{
    bindings::{
        S_IFREG,
        S_IRUSR,
        S_IWUSR, //
    },
    fs::file::flags::O_WRONLY,
    prelude::*,
    str::{
        BStr,
        CString, //
    },
    sync::Arc, //
};

/// The bytes of its name that a rescued file keeps, which leaves room for the suffix.
const STEM: usize = 200;

/// How many numbers are tried. An earlier rescue may have left files with the same name.
const NUMBERS: usize = 100;

fn name_for(change: &Change, number: u64) -> Result<CString> {
    let place = change.place.as_ref();
    let (mut name, stem) = (
        KVec::new(),
        place.map_or(c"unnamed", |it| &it.name).to_bytes(),
    );
    let suffix = CString::try_from_fmt(fmt!(".{number}.mfs-rescued"))?;
    name.extend_from_slice(stem.get(..STEM).unwrap_or(stem), GFP_KERNEL)?;
    name.extend_from_slice(suffix.to_bytes_with_nul(), GFP_KERNEL)?;
    let name = CStr::from_bytes_with_nul(&name).map_err(|_| EINVAL)?;
    Ok(CString::try_from(name)?)
}

/// See the module documentation.
pub(super) struct RescuedFile {
    object: ObjectName,
    name: CString,
}

impl RescuedFile {
    /// Creates an empty file in `dir` for the target of `change`, with a free number from `first` on.
    #[inline(never)]
    pub(super) fn create(
        requester: Requester<'_>,
        change: &Change,
        dir: &ObjectName,
        first: u64,
    ) -> Result<Self> {
        for number in (first..).take(NUMBERS) {
            let name = name_for(change, number)?;
            let mut call = FileCall::new(OpCode::Mknod, 0);
            call.request_mut().mode = S_IFREG | S_IRUSR | S_IWUSR;
            call.set_names([Some(&name), None]);
            match requester.send(dir, &mut call) {
                Err(error) if error == EEXIST => continue,
                result => drop(result?),
            }
            let object = call.reply().object;
            return Ok(Self { object, name });
        }
        Err(EEXIST)
    }

    /// Logs where the data of `change` is. `prefix` names the directory, unless it is the usual one.
    pub(super) fn announce(&self, requester: Requester<'_>, change: &Change, prefix: &str) {
        pr_warn_ratelimited!(
            "node {} keeps the lost data of {:?} as {prefix}{:?}\n",
            requester.server.node,
            change.name(),
            BStr::from_bytes(self.name.to_bytes())
        );
    }

    /// Applies `changes`, and syncs them, since no log covers this file. A write comes with the
    /// position and the length of its data.
    pub(super) fn write(
        &self,
        requester: Requester<'_>,
        mut changes: impl Iterator<Item = (Arc<Change>, Option<(u64, usize)>)>,
    ) -> Result {
        let handle = requester.open(&self.object, O_WRONLY, None)?;
        let result = changes.try_for_each(|(change, range)| {
            let written = requester.resend(&change, |request| {
                (request.at, request.handle) = (self.object, handle.id());
                if let (true, Some((pos, len))) = (request.is(OpCode::Write), range) {
                    (request.pos, request.len, request.flags) = (pos, len as u64, 0);
                }
            });
            written.map(drop)
        });
        let result = result.and_then(|()| requester.sync(&handle));
        requester.release(handle, None).and(result)
    }

    /// Removes the file from `dir`.
    #[inline(never)]
    pub(super) fn remove(self, requester: Requester<'_>, dir: &ObjectName) -> Result {
        let mut call = FileCall::new(OpCode::Unlink, 0);
        call.set_names([Some(&self.name), None]);
        requester.send(dir, &mut call).map(drop)
    }
}
