// SPDX-License-Identifier: GPL-2.0-only

//! [Private files](crate::local::private): their handover, and the writes that a guest has deferred.

use super::{
    codec::{
        Field,
        Reader, //
    },
    Flags,
    Malformed,
    Wire, //
};

/// The most private files of a process.
pub const MAX_PRIVATE_FILES: usize = 4;

/// The most bytes of [`Writes::records`] between two replies. The writes also touch no more than
/// this many bytes of whole pages.
pub const MAX_DEFERRED_BYTES: usize = 512 << 10;

/// The most bytes by which the writes between two replies extend a file.
pub const MAX_GROWTH: u64 = 16 << 20;

/// An open file that only the guest uses, until its next call or pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct PrivateFile {
    pub fd: u32,
    /// The calls that the guest may complete.
    pub access: Flags<PrivateAccess>,
    /// Identifies the content that the guest's node has cached.
    pub lease: u64,
    pub size: u64,
    /// The file position.
    pub position: u64,
    /// The start and the end of the bytes that the call has written at home.
    pub written: [u64; 2],
}

/// The properties of a [`PrivateFile`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u32)]
pub enum PrivateAccess {
    /// The file is open for reading.
    Read = 1,
    /// The guest may defer writes.
    Write = 2,
    /// Every write goes to the end of the file.
    Append = 4,
}

/// The place of deferred data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct WriteHeader {
    pub fd: u32,
    /// The number of bytes that follow.
    pub len: u32,
    pub offset: u64,
}

impl WriteHeader {
    /// The encoded length.
    pub const LEN: usize = <Self as Field<'_>>::MIN;

    /// Returns the offset that follows the data.
    pub fn end(&self) -> u64 {
        self.offset.saturating_add(self.len.into())
    }
}

/// Deferred writes. There is no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x57, sender = guest, max = MAX_DEFERRED_BYTES)]
pub struct Writes<'a> {
    /// In the order of the calls: the descriptor and the length as `u32`, the offset as `u64`, and
    /// the data.
    pub records: &'a [u8],
}

impl<'a> Writes<'a> {
    /// Returns the record that starts `at` bytes into [`Self::records`].
    pub fn record(&self, at: usize) -> Result<(WriteHeader, &'a [u8]), Malformed> {
        let rest = self.records.get(at..).ok_or(Malformed)?;
        let (header, data) = rest.split_at_checked(WriteHeader::LEN).ok_or(Malformed)?;
        let header: WriteHeader = Reader::new(header).get()?;
        Ok((header, data.get(..header.len as usize).ok_or(Malformed)?))
    }
}
