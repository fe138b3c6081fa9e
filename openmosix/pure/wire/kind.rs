// SPDX-License-Identifier: GPL-2.0-only

//! The kinds of frames, collected from the definitions of the messages.
//!
//! There is no list of kinds to maintain. The derive of a message with the number `N` gives
//! `KindSlot<N>` an inherent constant `INFO`, which takes precedence over the default in
//! [`UnusedKind`]. A second message with that number would define the constant twice, and so does
//! not compile.

use super::codec::{
    Field,
    Fixed,
    Full,
    Malformed,
    Put,
    Reader, //
};
#[cfg(not(CONFIG_OPENMOSIX))]
use super::schema::{
    MessageSchema,
    Schema, //
};
use core::fmt;

/// The kind of a frame. Each message defines the constant of its name, such as `Kind::Call`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Kind(u16);

/// The properties of a kind.
pub(super) struct KindInfo {
    pub(super) name: &'static str,
    pub(super) max_len: usize,
    #[cfg(not(CONFIG_OPENMOSIX))]
    pub(super) schema: MessageSchema,
}

/// The place of the number `N` in [`KINDS`].
pub(super) struct KindSlot<const N: u16>;

impl<const N: u16> KindSlot<N> {
    pub(super) const KIND: Kind = Kind(N);
}

/// The contents of a slot that no message has claimed.
trait UnusedKind {
    const INFO: Option<&'static KindInfo> = None;
}

impl<const N: u16> UnusedKind for KindSlot<N> {}

/// All kinds, indexed by their numbers.
static KINDS: &[Option<&KindInfo>] = &openmosix_macros::kind_table!();

impl Kind {
    fn info(self) -> Option<&'static KindInfo> {
        *KINDS.get(usize::from(self.0))?
    }

    /// Returns the kind with this number, if there is one.
    pub fn from_number(number: u16) -> Option<Self> {
        Self(number).info().and(Some(Self(number)))
    }

    /// Returns the maximum payload length in bytes.
    pub fn max_len(self) -> usize {
        self.info().map_or(0, |info| info.max_len)
    }

    /// Returns the name of the message.
    pub fn name(self) -> &'static str {
        self.info().map_or("", |info| info.name)
    }
}

#[cfg(not(CONFIG_OPENMOSIX))]
impl Kind {
    /// Returns all kinds with their schemas, in the order of their numbers.
    pub fn schemas() -> impl Iterator<Item = (Self, &'static MessageSchema)> {
        let slots = (0..).zip(KINDS);
        slots.filter_map(|(number, info)| Some((Self(number), &(*info)?.schema)))
    }

    /// Returns all kinds in the order of their numbers.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::schemas().map(|(kind, _)| kind)
    }

    /// Returns the number on the wire.
    pub fn number(self) -> u16 {
        self.0
    }
}

impl fmt::Debug for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl<'a> Field<'a> for Kind {
    const MIN: usize = size_of::<u16>();
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema = u16::SCHEMA;

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Self::from_number(from.get()?).ok_or(Malformed)
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        self.0.put(to)
    }
}

impl Fixed<'_> for Kind {}
