// SPDX-License-Identifier: GPL-2.0-only

//! Changes of files as the VFS hooks describe them, and the recorders of a task.
//!
//! C header: [`include/linux/openmosix/recorder.h`](srctree/include/linux/openmosix/recorder.h)

use super::vfs::VfsPath;
use crate::wire::{
    recorder::{
        RecorderEvent,
        RecorderEventKind, //
    },
    Code, //
};
use core::ptr::NonNull;
use kernel::{
    bindings,
    cred::Credential,
    error::{
        from_err_ptr,
        to_result, //
    },
    prelude::*,
    sync::{
        aref::ARef,
        Arc, //
    },
    task::Task,
    types::ForeignOwnable, //
};

const _: () = {
    use bindings::*;
    assert!(RecorderEventKind::Create as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_CREATE);
    assert!(RecorderEventKind::Replace as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_REPLACE);
    assert!(RecorderEventKind::Remove as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_REMOVE);
    assert!(RecorderEventKind::Rename as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_RENAME);
    assert!(
        RecorderEventKind::Attributes as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_ATTRIBUTES
    );
    assert!(RecorderEventKind::Write as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_WRITE);
    assert!(RecorderEventKind::Rewrite as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_REWRITE);
    assert!(RecorderEventKind::Repeat as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_REPEAT);
    assert!(RecorderEventKind::Wrote as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_WROTE);
    assert!(RecorderEventKind::Read as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_READ);
    assert!(RecorderEventKind::Space as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_SPACE);
    assert!(RecorderEventKind::Lookup as u32 == openmosix_change_kind_OPENMOSIX_CHANGE_LOOKUP);
};

/// Identifies a file, also while its inode is not in memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InodeKey {
    /// The inode number.
    pub(crate) number: u64,
    /// The file system.
    pub(crate) device: u32,
    generation: u32,
}

impl From<bindings::openmosix_inode_key> for InodeKey {
    fn from(key: bindings::openmosix_inode_key) -> Self {
        Self {
            number: key.number,
            device: key.device,
            generation: key.generation,
        }
    }
}

impl InodeKey {
    /// Returns the key of the file behind a descriptor of the current task.
    pub(crate) fn of_descriptor(fd: u32) -> Result<Self> {
        let mut key = bindings::openmosix_inode_key::default();
        // SAFETY: `key` is valid for writes.
        to_result(unsafe { bindings::openmosix_descriptor_key(fd, &mut key) })?;
        Ok(key.into())
    }

    /// Returns the key under which a failed lookup of that file's name is reported.
    pub(crate) fn of_name(fd: u32) -> Self {
        // SAFETY: The function accepts any number.
        unsafe { bindings::openmosix_descriptor_name_key(fd) }.into()
    }
}

/// An amount of disk space.
#[derive(Clone, Copy, Default)]
pub(crate) struct DiskSpace {
    /// The space for contents.
    pub(crate) bytes: u64,
    /// The number of files.
    pub(crate) inodes: u64,
}

impl From<bindings::openmosix_space> for DiskSpace {
    fn from(bindings::openmosix_space { bytes, inodes }: bindings::openmosix_space) -> Self {
        Self { bytes, inodes }
    }
}

impl DiskSpace {
    /// Returns what the file system and the quotas let the current task add at `path`.
    pub(crate) fn at(path: &VfsPath) -> Self {
        // SAFETY: The path is valid.
        unsafe { bindings::openmosix_path_space(&path.0) }.into()
    }

    /// Like [`Self::at`], for a descriptor of the current task.
    pub(crate) fn at_descriptor(fd: u32) -> Self {
        // SAFETY: The function accepts any number.
        unsafe { bindings::openmosix_descriptor_space(fd) }.into()
    }

    /// Identifies the file system of `path`.
    pub(crate) fn device(path: &VfsPath) -> u32 {
        // SAFETY: The path keeps its dentry and its superblock alive, and neither field changes.
        unsafe { (*(*path.0.dentry).d_sb).s_dev }
    }

    /// Returns a hash of what selects the quotas of `path` within a file system.
    pub(crate) fn quota_scope(path: &VfsPath) -> u32 {
        // SAFETY: The path is valid.
        unsafe { bindings::openmosix_quota_scope(&path.0) }
    }
}

safe_calls! {
    /// Returns whether a pending signal terminates the current task when its call returns.
    will_terminate = openmosix_will_terminate() -> bool;
    /// Returns whether the file behind a descriptor has a shared mapping that may be written.
    is_mapped = openmosix_descriptor_is_mapped(fd: u32) -> bool;
    /// Returns whether opening the file behind a descriptor for reading would break a lease.
    is_leased = openmosix_descriptor_is_leased(fd: u32) -> bool;
    /// Returns whether the file behind a descriptor is open for writing.
    has_writer = openmosix_descriptor_has_writer(fd: u32) -> bool;
    /// Returns whether a process holds a lock on the file behind a descriptor.
    is_locked = openmosix_descriptor_is_locked(fd: u32) -> bool;
    /// Returns whether a system call holds the inode lock of the file behind a descriptor.
    is_in_call = openmosix_descriptor_is_in_call(fd: u32) -> bool;
}

/// Fails with the unseen writeback error of the file behind a descriptor, which may have `O_PATH`.
/// Unlike `fsync()`, this leaves the error for the file's writer to find.
pub(crate) fn check_writeback(fd: u32) -> Result {
    // SAFETY: The function accepts any number.
    let file = NonNull::new(unsafe { bindings::fget_raw(fd) }).ok_or(EBADF)?;
    // SAFETY: The reference keeps the file and its mapping alive, and is put after their last use.
    to_result(unsafe {
        let errors = &raw mut (*(*file.as_ptr()).f_mapping).wb_err;
        let error = bindings::errseq_check(errors, bindings::errseq_sample(errors));
        bindings::fput(file.as_ptr());
        error
    })
}

/// A change that the current task is making.
///
/// # Invariants
///
/// The pointers are null or valid, and the names have the stated lengths.
#[repr(transparent)]
pub(crate) struct FileChange(bindings::openmosix_change);

impl FileChange {
    /// Returns the change as an event without descriptors and names.
    pub(crate) fn event(&self, object: u32) -> RecorderEvent {
        RecorderEvent::new(
            Code::from_number(self.0.kind),
            object,
            self.0.start,
            self.0.length,
        )
    }

    /// Returns the file whose contents change.
    pub(crate) fn key(&self) -> InodeKey {
        self.0.key.into()
    }

    /// Returns the file, or the directories.
    pub(crate) fn paths(&self) -> [Option<&VfsPath>; 2] {
        // SAFETY: By the type invariant. The caller of the hook has references to the paths.
        self.0
            .paths
            .map(|it| unsafe { it.cast::<VfsPath>().as_ref() })
    }

    /// Returns the names in the directories. A name that the change does not have is empty.
    pub(crate) fn names(&self) -> [&[u8]; 2] {
        [0, 1].map(|at| match self.0.name_lens[at] as usize {
            0 => &[][..],
            // SAFETY: By the type invariant.
            len => unsafe { core::slice::from_raw_parts(self.0.names[at], len) },
        })
    }

    /// Fills `to` with the first bytes of a write.
    pub(crate) fn peek(&self, to: &mut [u8]) -> Result {
        let (data, len) = (self.0.data, to.len());
        // SAFETY: By the type invariant. `to` is valid for writes.
        let is_copied = !data.is_null()
            && unsafe { bindings::openmosix_peek_iter(data, to.as_mut_ptr().cast(), len) };
        is_copied.then_some(()).ok_or(EFAULT)
    }
}

/// Gives the current task an `O_PATH` descriptor of `path`.
pub(crate) fn to_descriptor(path: &VfsPath) -> Result<i32> {
    // SAFETY: The path is valid.
    let fd = unsafe { bindings::openmosix_path_to_descriptor(&path.0) };
    to_result(fd).map(|()| fd)
}

/// Returns the objective credentials of the current task.
pub(crate) fn own_credentials() -> ARef<Credential> {
    // SAFETY: Only the current task replaces its credentials.
    unsafe { Credential::from_ptr((*Task::current_raw()).real_cred) }.into()
}

/// Returns whether a recorder with these credentials may delay and observe the current task.
pub(crate) fn may_report_to(recorder: &Credential) -> bool {
    // SAFETY: The credentials are valid.
    unsafe { bindings::openmosix_may_report_to(recorder.as_ptr()) }
}

/// Returns the thread with this id, if the current task may attach a debugger to it.
pub(crate) fn traceable(id: u32) -> Result<ARef<Task>> {
    // SAFETY: The function accepts any id.
    let task = from_err_ptr(unsafe { bindings::openmosix_get_traceable(id) })?;
    // SAFETY: The function has returned a task and a reference to it.
    Ok(unsafe { ARef::from_raw(NonNull::new_unchecked(task).cast()) })
}

/// Returns whether the current task belongs to a saved job.
pub(crate) fn is_recorded() -> bool {
    // SAFETY: The current task is valid. The pointer is not dereferenced.
    let slot = unsafe { &raw const (*Task::current_raw()).openmosix_recorders };
    // SAFETY: As above.
    !unsafe { slot.read_volatile() }.is_null()
}

/// Returns whether the current task is within an operation on an oMFS file.
pub(crate) fn is_stacked() -> bool {
    // SAFETY: The current task is valid, and no other task accesses this field.
    unsafe { (*Task::current_raw()).openmosix_stacked }
}

/// The value behind the `openmosix_recorders` pointer of a task, which owns one reference to it.
/// The pointer is accessed under the task's `alloc_lock`, and stays null after the task's exit.
pub(crate) struct TaskRecorders(KBox<dyn core::any::Any + Send + Sync>);

/// Runs `access` on the pointer of `task`, and tells it whether the task is exiting.
fn with_slot<R>(task: &Task, access: impl FnOnce(&mut *mut c_void, bool) -> R) -> R {
    let task = task.as_ptr();
    // SAFETY: The task is valid, and the lock protects the pointer. The exit hook takes the lock
    // after `PF_EXITING` has been set.
    unsafe {
        bindings::spin_lock(&raw mut (*task).alloc_lock);
        let slot = &raw mut (*task).openmosix_recorders;
        let mut pointer = slot.read_volatile();
        let flags = (&raw const (*task).flags).read_volatile();
        let result = access(&mut pointer, flags & bindings::PF_EXITING != 0);
        slot.write_volatile(pointer);
        bindings::spin_unlock(&raw mut (*task).alloc_lock);
        result
    }
}

impl TaskRecorders {
    /// Wraps the recorders of one or more tasks.
    pub(crate) fn new<T: Send + Sync + 'static>(value: T) -> Result<Arc<Self>> {
        let value: KBox<T> = KBox::new(value, GFP_KERNEL_ACCOUNT)?;
        Ok(Arc::new(Self(value), GFP_KERNEL_ACCOUNT)?)
    }

    /// Returns the argument of [`Self::new`].
    pub(crate) fn value<T: 'static>(&self) -> Option<&T> {
        (*self.0).downcast_ref()
    }

    /// Returns the recorders of `task`.
    pub(crate) fn of(task: &Task) -> Option<Arc<Self>> {
        // SAFETY: The pointer comes from `into_foreign()`, and the lock keeps its reference alive.
        let clone = |pointer| Arc::from(unsafe { Arc::<Self>::borrow(pointer) });
        with_slot(task, |pointer, _| {
            (!pointer.is_null()).then(|| clone(*pointer))
        })
    }

    /// Replaces the recorders of `task`. An exiting task gets none.
    pub(crate) fn set(task: &Task, mut new: Option<Arc<Self>>) {
        let old = with_slot(task, |pointer, is_exiting| {
            let new = new.take_if(|_| !is_exiting).map(Arc::into_foreign);
            core::mem::replace(pointer, new.unwrap_or(core::ptr::null_mut()))
        });
        // SAFETY: The pointer is null or comes from `into_foreign()`, and the task has given it up.
        drop(unsafe { Arc::<Self>::try_from_foreign(old) });
    }
}

/// C: `openmosix_inherit_recorders()`. At the end of `copy_process()`.
///
/// # Safety
///
/// `child` is alive.
#[export]
unsafe extern "C" fn openmosix_inherit_recorders(child: *mut bindings::task_struct) {
    // SAFETY: By the safety requirements.
    TaskRecorders::set(unsafe { &*child.cast() }, TaskRecorders::of(current!()));
}

/// C: `openmosix_leave_recorders()`. In `do_exit()`, with `PF_EXITING` set.
#[export]
extern "C" fn openmosix_leave_recorders() {
    TaskRecorders::set(current!(), None);
}
