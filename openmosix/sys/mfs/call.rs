// SPDX-License-Identifier: GPL-2.0-only

//! One operation of the oMFS client, with its buffers.

use super::{
    inode::{
        MfsFile,
        MfsInode, //
    },
    task::{
        current_cred,
        FileUser, //
    },
};
use crate::{
    lease::LeaseId,
    sys::pages::Held,
    wire::{
        file_ops::OpCode,
        files::{
            FileReply,
            FileRequest, //
        },
        BULK,
        PAGE, //
    },
};
use core::{
    marker::PhantomData,
    slice, //
};
use kernel::{
    bindings,
    cred::Credential,
    prelude::*,
    sync::aref::ARef, //
};

/// The number of pages from which a transfer without copying pays.
const ZERO_COPY_PAGES: usize = 8;

/// Wraps `struct mfs_call`.
///
/// # Invariants
///
/// Each pointer is null or valid for `'a`. The buffer has `size` readable and `room` writable bytes.
#[repr(transparent)]
pub(crate) struct FileCall<'a>(bindings::mfs_call, PhantomData<&'a mut &'a ()>);

impl<'a> FileCall<'a> {
    /// Creates an operation without files or data.
    pub(crate) fn new(code: OpCode, flags: u32) -> Self {
        let mut call = Self(pin_init::zeroed(), PhantomData);
        call.0.request.code = code as u16;
        call.0.request.flags = flags;
        call
    }

    /// Sets the target. With `surrender`, its lease is returned first.
    pub(crate) fn set_inode(&mut self, inode: &'a MfsInode, surrender: bool) {
        self.0.inodes[0] = inode.as_ptr();
        if surrender {
            self.0.surrender = inode.as_ptr();
        }
    }

    /// Sends the operation without returning a lease first.
    pub(crate) fn keep_lease(&mut self) {
        self.0.surrender = core::ptr::null_mut();
    }

    /// Sets the open file.
    pub(crate) fn set_file(&mut self, file: &'a MfsFile) {
        self.0.files[0] = file.as_ptr();
    }

    /// Sets the caller, in place of the current task.
    pub(crate) fn set_cred(&mut self, cred: &'a Credential) {
        self.0.cred = cred.as_ptr();
    }

    /// Sets both names.
    pub(crate) fn set_names(&mut self, names: [Option<&'a CStr>; 2]) {
        [self.0.name, self.0.name2] =
            names.map(|name| name.map_or(core::ptr::null(), CStr::as_char_ptr));
    }

    /// Returns the caller's credentials.
    pub(crate) fn cred(&self) -> ARef<Credential> {
        if self.0.cred.is_null() {
            return current_cred();
        }
        // SAFETY: By the type invariant.
        unsafe { Credential::from_ptr(self.0.cred) }.into()
    }

    /// Sets the data to send.
    pub(crate) fn set_data(&mut self, data: &'a [u8]) {
        self.0.data = data.as_ptr().cast_mut().cast();
        (self.0.size, self.0.room, self.0.count) = (data.len(), 0, 0);
    }

    /// Sets the buffer for the reply's data.
    pub(crate) fn set_buffer(&mut self, buffer: &'a mut [u8]) {
        self.0.data = buffer.as_mut_ptr().cast();
        (self.0.size, self.0.room, self.0.count) = (0, buffer.len(), 0);
    }

    pub(crate) fn request(&self) -> &FileRequest {
        // SAFETY: The type mirrors the C structure.
        unsafe { &*(&raw const self.0.request).cast() }
    }

    pub(crate) fn request_mut(&mut self) -> &mut FileRequest {
        // SAFETY: The type mirrors the C structure.
        unsafe { &mut *(&raw mut self.0.request).cast() }
    }

    pub(crate) fn reply(&self) -> &FileReply {
        // SAFETY: The type mirrors the C structure.
        unsafe { &*(&raw const self.0.reply).cast() }
    }

    pub(crate) fn reply_mut(&mut self) -> &mut FileReply {
        // SAFETY: The type mirrors the C structure.
        unsafe { &mut *(&raw mut self.0.reply).cast() }
    }

    /// Returns the affected files. The first is the target.
    pub(crate) fn inodes(&self) -> [Option<&'a MfsInode>; 4] {
        // SAFETY: By the type invariant.
        self.0
            .inodes
            .map(|inode| unsafe { inode.cast::<MfsInode>().as_ref() })
    }

    /// Returns the file whose lease is to be returned first.
    pub(crate) fn surrender(&self) -> Option<&'a MfsInode> {
        // SAFETY: By the type invariant.
        unsafe { self.0.surrender.cast::<MfsInode>().as_ref() }
    }

    /// Returns the open files.
    pub(crate) fn files(&self) -> [Option<&'a MfsFile>; 2] {
        // SAFETY: By the type invariant.
        self.0
            .files
            .map(|file| unsafe { file.cast::<MfsFile>().as_ref() })
    }

    /// Returns both names.
    pub(crate) fn names(&self) -> [Option<&'a CStr>; 2] {
        [self.0.name, self.0.name2].map(|name| {
            // SAFETY: By the type invariant.
            (!name.is_null()).then(|| unsafe { CStr::from_char_ptr(name) })
        })
    }

    /// Passes the caller's identity to `work`.
    pub(crate) fn with_user<T>(&self, work: impl FnOnce(&FileUser<'_>) -> T) -> T {
        let mut user = bindings::mfs_user::default();
        // SAFETY: The credentials are valid, or null for those of the current task. They own the
        // array of groups and outlive `work`.
        let groups = unsafe {
            bindings::mfs_get_user(self.0.cred, &mut user);
            slice::from_raw_parts(user.groups, user.count)
        };
        work(&FileUser {
            uid: user.uid,
            gid: user.gid,
            caps: user.caps,
            groups,
        })
    }

    /// Returns the number of bytes to send.
    pub(crate) fn size(&self) -> usize {
        self.0.size
    }

    /// Returns the maximum number of bytes to receive.
    pub(crate) fn room(&self) -> usize {
        self.0.room.min(BULK)
    }

    /// Returns the non-empty segments of the first `len` bytes of the buffer.
    fn segments(&self, mut len: usize) -> impl Iterator<Item = (*mut u8, usize)> + use<'_, 'a> {
        (0..self.0.count.max(1)).filter_map(move |index| {
            let (base, size) = if self.0.count == 0 {
                (self.0.data, len)
            } else {
                // SAFETY: By the type invariant there are `count` parts.
                let part = unsafe { self.0.parts.add(index).read() };
                (part.iov_base, part.iov_len.min(len))
            };
            len -= size;
            (size > 0).then_some((base.cast(), size))
        })
    }

    /// Returns the segments of the data to send.
    pub(crate) fn data(&self) -> impl Iterator<Item = &[u8]> + use<'_, 'a> {
        // SAFETY: By the type invariant.
        self.segments(self.0.size)
            .map(|(base, len)| unsafe { slice::from_raw_parts(base, len) })
    }

    /// Returns the pages of the buffer, if it is large and consists of whole pages.
    pub(crate) fn pages(&self) -> Result<Held> {
        let most = self.0.size.max(self.0.room) / PAGE;
        if self.0.count == 0 || most < ZERO_COPY_PAGES {
            return Ok(Held::none());
        }
        // SAFETY: By the type invariant. The function stores at most `most` referenced pages.
        unsafe {
            Held::get(most, |pages| {
                bindings::openmosix_hold_parts(pages, most, self.0.parts, self.0.count) as isize
            })
        }
    }

    /// Stores the reply of session `generation`, and as much of `data` as fits.
    pub(crate) fn complete(&mut self, generation: u32, reply: &FileReply, mut data: &[u8]) {
        for (base, len) in self.segments(data.len().min(self.0.room)) {
            let (part, rest) = data.split_at(len);
            // SAFETY: By the type invariant the segment is writable, so `data` is not part of it.
            unsafe { base.copy_from_nonoverlapping(part.as_ptr(), len) };
            data = rest;
        }
        *self.reply_mut() = *reply;
        self.0.generation = generation;
        self.0.modified = reply.result >= 0 && self.request().modifies();
    }

    /// Returns the session that has replied.
    pub(crate) fn generation(&self) -> u32 {
        self.0.generation
    }

    /// Tells C under which lease on the target it may cache the result.
    pub(crate) fn set_covering_lease(&mut self, lease: LeaseId) {
        self.0.lease = lease;
    }
}
