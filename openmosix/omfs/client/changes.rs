// SPDX-License-Identifier: GPL-2.0-only

//! One change in the [log](super::log): all that is needed to repeat it.

use super::cache::InodeCache;
use crate::{
    sys::{
        mfs::{
            call::FileCall,
            inode::{
                FilePlace,
                MfsInode, //
            }, //
        },
        pages::Held, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            FileAttributes,
            FileOption,
            FileRequest,
            FileTimes,
            ObjectName, //
        }, //
    }, //
};
use kernel::{
    bindings::{
        RENAME_EXCHANGE,
        S_IFDIR,
        S_IFMT,
        S_IFREG,
        S_ISGID,
        S_ISUID, //
    },
    cred::Credential,
    prelude::*,
    str::{
        BStr,
        CString, //
    },
    sync::{
        aref::ARef,
        Arc,
        UniqueArc, //
    },
};

/// `FALLOC_FL_COLLAPSE_RANGE` and `FALLOC_FL_INSERT_RANGE`.
const SHIFTING_MODES: u32 = 0x28;

/// Returns whether `request` moves the content of its file.
pub(super) fn shifts(request: &FileRequest) -> bool {
    request.is(OpCode::Fallocate) && request.flags & SHIFTING_MODES != 0
}

/// How a change is repeated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Create,
    Link,
    Remove,
    Rename,
    /// Writes, truncates or allocates.
    Content,
    /// Sets the times of a regular file.
    Times,
    /// Has failed after it had set the times of a regular file.
    Failed,
    Attributes,
    /// Has brought all earlier content of the file to the disk.
    Sync,
    /// Cannot be repeated, so its caller waits until the disk has it.
    Opaque,
}

impl Effect {
    /// Returns `None` if a crash cannot undo anything that `call` does.
    pub(super) fn of(call: &FileCall<'_>) -> Option<Self> {
        let (request, [target, second, ..]) = (call.request(), call.inodes());
        let cache = target?.state();
        Some(match OpCode::from_number(request.code)? {
            OpCode::Create | OpCode::Mkdir | OpCode::Mknod | OpCode::Symlink => Self::Create,
            OpCode::Tmpfile => Self::Create,
            OpCode::Link if second?.names() == 0 => Self::Opaque,
            OpCode::Link => Self::Link,
            OpCode::Unlink | OpCode::Rmdir => Self::Remove,
            OpCode::Rename => Self::Rename,
            OpCode::Copy | OpCode::Clone | OpCode::Setflags => Self::Opaque,
            OpCode::Write | OpCode::Fallocate if shifts(request) || cache.is_append_only() => {
                Self::Opaque
            }
            OpCode::Write | OpCode::Fallocate | OpCode::Truncate => Self::Content,
            OpCode::Utimes if cache.is_regular() => Self::Times,
            OpCode::Utimes | OpCode::Chmod | OpCode::Chown => Self::Attributes,
            OpCode::Setxattr | OpCode::Removexattr => Self::Attributes,
            OpCode::Fsync if request.pos == 0 && request.len == i64::MAX as u64 => Self::Sync,
            _ => return None,
        })
    }

    /// Returns whether the answered `call` has the effect [`Self::Failed`]. A full disk does that.
    pub(super) fn has_failed(call: &FileCall<'_>) -> bool {
        let (request, reply) = (call.request(), call.reply());
        let (before, after) = (reply.before.to_ns(), reply.target.attr.times.mtime.to_ns());
        // The server itself restores the time after a failed writeback.
        reply.result < 0
            && request.touches_content()
            && !request.wants(FileOption::UnderLease)
            && reply.target.attr.mode & S_IFMT == S_IFREG
            && before != after
    }

    /// Returns whether the change concerns the content or the modification time of its target.
    pub(super) fn is_versioned(self) -> bool {
        matches!(self, Self::Content | Self::Times | Self::Failed)
    }
}

/// The data of a change. Whole pages of the cache are not copied: only later writes of this node
/// can alter them.
enum ChangeData {
    Bytes(KVVec<u8>),
    Pages(Held),
}

/// See the module documentation.
pub(super) struct Change {
    pub(super) effect: Effect,
    pub(super) request: FileRequest,
    pub(super) cred: ARef<Credential>,
    /// The server's time before the change was sent.
    pub(super) began: i64,
    names: [Option<CString>; 2],
    data: ChangeData,
    /// The file that is renamed.
    pub(super) source: Option<ObjectName>,
    /// The file that has the name before a removal or a rename, and whether the change deletes it.
    pub(super) victim: Option<(ObjectName, bool)>,
    /// The target, and its name if it is no directory.
    pub(super) cache: Arc<InodeCache>,
    pub(super) place: Option<FilePlace>,
    /// The target has no name, and is gone once it is closed.
    pub(super) is_orphan: bool,
}

impl Change {
    #[inline(never)]
    pub(super) fn new(effect: Effect, call: &FileCall<'_>) -> Result<UniqueArc<Self>> {
        let (request, [target, _, source, victim]) = (call.request(), call.inodes());
        let (target, [name, name2]) = (target.ok_or(EINVAL)?, call.names());
        let copy = |name: Option<&CStr>| name.map(CString::try_from).transpose();
        let data = match call.pages()? {
            _ if effect == Effect::Failed => ChangeData::Bytes(KVVec::new()),
            pages if pages.count() > 0 => ChangeData::Pages(pages),
            _ => {
                let mut bytes = KVVec::with_capacity(call.size(), GFP_KERNEL)?;
                for part in call.data() {
                    bytes.extend_from_slice(part, GFP_KERNEL)?;
                }
                ChangeData::Bytes(bytes)
            }
        };
        let keeps_victim = request.is(OpCode::Rename) && request.flags & RENAME_EXCHANGE != 0;
        let change = Self {
            effect,
            request: *request,
            cred: call.cred(),
            began: target.state().server.real_time(),
            names: [copy(name)?, copy(name2)?],
            data,
            source: source.map(MfsInode::object),
            victim: victim.map(|it| (it.object(), !keeps_victim && it.names() <= 1)),
            cache: target.state().clone(),
            place: (!target.state().is_directory())
                .then(|| target.place())
                .flatten(),
            is_orphan: target.names() == 0,
        };
        Ok(UniqueArc::new(change, GFP_KERNEL)?)
    }

    /// Returns the failed write in `call`. A file that has no name any more gets its `former` one.
    pub(super) fn unwritten(call: &FileCall<'_>, former: Option<&FilePlace>) -> Result<Arc<Self>> {
        let mut change = Self::new(Effect::Content, call)?;
        if let Some(former) = former.filter(|_| change.is_orphan || change.place.is_none()) {
            let (dir, name) = (former.dir, CString::try_from(&*former.name)?);
            (change.place, change.is_orphan) = (Some(FilePlace { dir, name }), false);
        }
        Ok(change.into())
    }

    pub(super) fn names(&self) -> [Option<&CStr>; 2] {
        self.names.each_ref().map(Option::as_deref)
    }

    /// Returns the name of the changed file for the kernel log.
    pub(super) fn name(&self) -> &BStr {
        BStr::from_bytes(match (&self.place, self.names()) {
            (_, [_, Some(new)]) if self.effect == Effect::Rename => new.to_bytes(),
            (Some(place), _) => place.name.to_bytes(),
            (None, [name, _]) => name.map_or(&b"."[..], CStr::to_bytes),
        })
    }

    pub(super) fn uid(&self) -> u32 {
        self.cred.euid().into_uid_in_current_ns()
    }

    /// Returns the memory that the change occupies, roughly.
    pub(super) fn size(&self) -> usize {
        let data = match &self.data {
            ChangeData::Bytes(bytes) => bytes.len(),
            ChangeData::Pages(pages) => pages.len(),
        };
        data + 2 * size_of::<Self>()
    }

    /// Passes the data to `work`.
    pub(super) fn with_data<R>(&self, work: impl FnOnce(&[u8]) -> Result<R>) -> Result<R> {
        match &self.data {
            ChangeData::Bytes(bytes) => work(bytes),
            ChangeData::Pages(pages) => {
                let mut bytes = KVVec::with_capacity(pages.len(), GFP_KERNEL)?;
                for page in pages.iter() {
                    bytes.extend_from_slice(page, GFP_KERNEL)?;
                }
                work(&bytes)
            }
        }
    }
}

/// The result of a change, from its reply. Times are the server's, in nanoseconds.
#[derive(Clone, Copy)]
pub(super) struct ChangeOutcome {
    pub(super) time: i128,
    /// The modification time of the target before the change.
    pub(super) before: i128,
    /// The times of the target afterwards, or of the file that was created.
    pub(super) times: FileTimes,
    /// Where the data was written, and how much of it.
    pub(super) pos: u64,
    pub(super) len: usize,
    /// The size of the target afterwards.
    pub(super) size: u64,
    /// The file that was created, and its mode.
    created: Option<ObjectName>,
    pub(super) mode: u32,
}

impl ChangeOutcome {
    /// Returns `None` if the answered `call` has left nothing to repeat.
    pub(super) fn new(effect: Effect, call: &FileCall<'_>) -> Option<Self> {
        let (request, reply) = (call.request(), call.reply());
        let len = match effect {
            Effect::Failed => 0,
            _ => usize::try_from(reply.result).ok()?,
        };
        let (created, mode) = (
            (effect == Effect::Create).then_some(reply.object),
            reply.found.attr.mode,
        );
        if created.is_some() && (mode == 0 || request.is(OpCode::Create) && len == 0) {
            return None;
        }
        Some(Self {
            time: reply.time.into(),
            before: reply.before.to_ns(),
            times: created.map_or(reply.target.attr.times, |_| reply.found.attr.times),
            pos: if request.appends() {
                reply.pos.saturating_sub(len as u64)
            } else {
                request.pos
            },
            len,
            size: reply.target.attr.size,
            created,
            mode,
        })
    }

    pub(super) fn created(&self) -> Option<ObjectName> {
        self.created
    }

    pub(super) fn created_regular(&self) -> Option<ObjectName> {
        self.created.filter(|_| self.mode & S_IFMT == S_IFREG)
    }

    pub(super) fn created_directory(&self) -> Option<ObjectName> {
        self.created.filter(|_| self.mode & S_IFMT == S_IFDIR)
    }
}

/// The owner, group and permissions of a file, without the bits that a write clears.
#[derive(Clone, Copy)]
pub(super) struct KnownRights {
    rights: (u32, u32, u32),
    /// The change time with which the file has had them.
    pub(super) ctime: i128,
}

impl KnownRights {
    pub(super) fn of(attr: &FileAttributes) -> Self {
        Self {
            rights: (attr.uid, attr.gid, attr.mode & !(S_ISUID | S_ISGID)),
            ctime: attr.times.ctime.to_ns(),
        }
    }

    /// Returns rights that may be changing. No state of the file counts as later than these.
    pub(super) fn in_doubt(self) -> Self {
        Self {
            ctime: i128::MAX,
            ..self
        }
    }

    pub(super) fn differ_from(&self, other: &Self) -> bool {
        self.rights != other.rights
    }
}
