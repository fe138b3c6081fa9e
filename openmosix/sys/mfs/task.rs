// SPDX-License-Identifier: GPL-2.0-only

//! The identity and the lease exemptions of a task that serves a client.

use crate::lease::{
    table::HolderId,
    LeaseId, //
};
use core::ptr::NonNull;
use kernel::{
    bindings,
    cred::Credential,
    prelude::*,
    sync::aref::ARef, //
};

/// The identity under which an operation runs.
pub(crate) struct FileUser<'a> {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) caps: u64,
    pub(crate) groups: &'a [u32],
}

impl FileUser<'_> {
    /// Creates credentials for this user. Only capabilities that concern files are kept.
    pub(crate) fn credential(&self) -> Result<ARef<Credential>> {
        let user = bindings::mfs_user {
            uid: self.uid,
            gid: self.gid,
            caps: self.caps,
            count: self.groups.len(),
            groups: self.groups.as_ptr(),
        };
        // SAFETY: `user` and its groups are valid.
        let cred = unsafe { bindings::mfs_vfs_new_cred(&user) };
        let cred = NonNull::new(cred.cast_mut()).ok_or(ENOMEM)?;
        // SAFETY: The function has returned a reference that we own.
        Ok(unsafe { ARef::from_raw(cred.cast()) })
    }
}

/// Returns the credentials with which the current task acts.
pub(crate) fn current_cred() -> ARef<Credential> {
    // SAFETY: Every task has credentials, and the function returns a reference that we own.
    unsafe {
        let cred = bindings::mfs_vfs_current_cred();
        ARef::from_raw(NonNull::new_unchecked(cred.cast_mut()).cast())
    }
}

/// Runs `work` with the credentials of a client's user.
pub(crate) fn serve_as<T>(cred: &Credential, work: impl FnOnce() -> T) -> T {
    // SAFETY: `cred` outlives the override, which ends below.
    let previous = unsafe { bindings::mfs_vfs_begin_serving(cred.as_ptr()) };
    let result = work();
    // SAFETY: `previous` comes from the matching call above.
    unsafe { bindings::mfs_vfs_end_serving(previous) };
    result
}

/// The leases that the current task's accesses do not recall.
#[derive(Clone, Copy, Default)]
pub(crate) struct Exemption {
    /// Recall nothing. For opens that do not access the file.
    pub(crate) all: bool,
    /// The task only opens a file, which need not wait for the holder's stalled writeback.
    pub(crate) is_open: bool,
    /// The task serves a hard client, which logs its changes.
    pub(crate) is_logged: bool,
    /// The task appends to a file for a client.
    pub(crate) is_append: bool,
    /// The access fails if the disk refuses the writeback of another lease after this time.
    pub(crate) fails_after: Option<u64>,
    pub(crate) holder: HolderId,
    pub(crate) leases: [LeaseId; 6],
}

impl Exemption {
    /// Applies the exemption while `work` runs.
    pub(crate) fn scope<T>(&self, work: impl FnOnce() -> T) -> T {
        // SAFETY: Only the current task uses its field. The pointer is removed before `self` ends.
        let previous =
            unsafe { bindings::mfs_vfs_exemption().replace(core::ptr::from_ref(self).cast()) };
        let result = work();
        // SAFETY: As above.
        unsafe { bindings::mfs_vfs_exemption().write(previous) };
        result
    }

    /// Returns the exemption of the innermost [`Self::scope`].
    pub(crate) fn current() -> Self {
        // SAFETY: The field is null, or was set by a `scope()` that has not returned.
        let current = unsafe { bindings::mfs_vfs_exemption().read().cast::<Self>().as_ref() };
        current.copied().unwrap_or_default()
    }
}

safe_calls! {
    /// Lets the current kernel thread sleep again after a kick.
    clear_kick = mfs_vfs_clear_kick();
    /// Returns the session ID of the current task.
    session_id = mfs_session_id() -> u32;
    /// Returns whether the current task has a descriptor whose lock at `node` was not restored.
    holds_lost_lock = mfs_holds_lost_lock(node: u16) -> bool;
    /// Returns milliseconds since boot, including time in suspend.
    lease_clock = mfs_lease_clock() -> u64;
}
