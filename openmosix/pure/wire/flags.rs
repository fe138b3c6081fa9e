// SPDX-License-Identifier: GPL-2.0-only

//! Sets of flags.

use super::codec::{
    Field,
    Fixed,
    Full,
    Malformed,
    Numbered,
    Put,
    Reader, //
};
#[cfg(not(CONFIG_OPENMOSIX))]
use super::schema::Schema;
use core::ops::{
    BitAnd,
    BitOr,
    BitOrAssign,
    Not, //
};

/// An integer that holds a set of flags.
pub trait FlagBits:
    Copy + Default + Eq + BitAnd<Output = Self> + BitOr<Output = Self> + Not<Output = Self>
{
}

impl FlagBits for u8 {}
impl FlagBits for u16 {}
impl FlagBits for u32 {}
impl FlagBits for u64 {}

/// An enum whose variants are single bits. `#[wire(flags)]` implements it.
pub trait Flag: Numbered<Number: FlagBits> {
    /// The bits of all variants.
    const ALL: Self::Number;
}

/// A set of the flags `F`.
///
/// The decoder keeps unknown bits. A receiver that rejects them calls [`Self::are_known`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub struct Flags<F: Flag>(F::Number);

impl<F: Flag> Flags<F> {
    /// Returns the empty set.
    pub fn none() -> Self {
        Self(F::Number::default())
    }

    /// Returns the set with these bits, which need not be known.
    pub const fn from_bits(bits: F::Number) -> Self {
        Self(bits)
    }

    /// Returns the bits.
    pub const fn bits(self) -> F::Number {
        self.0
    }

    /// Returns whether `flag` is set.
    pub fn contains(self, flag: F) -> bool {
        self.intersects(flag.into())
    }

    /// Returns whether any flag of `other` is set.
    pub fn intersects(self, other: Self) -> bool {
        (self & other).0 != F::Number::default()
    }

    /// Returns whether each bit that is set belongs to a variant of `F`.
    pub fn are_known(self) -> bool {
        !self.intersects(Self(!F::ALL))
    }

    /// Sets or clears `flag`.
    pub fn set(&mut self, flag: F, is_set: bool) {
        self.0 = match is_set {
            true => self.0 | flag.number(),
            false => self.0 & !flag.number(),
        };
    }
}

impl<F: Flag> Default for Flags<F> {
    fn default() -> Self {
        Self::none()
    }
}

impl<F: Flag> From<F> for Flags<F> {
    fn from(flag: F) -> Self {
        Self(flag.number())
    }
}

impl<F: Flag> BitAnd for Flags<F> {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl<F: Flag, T: Into<Self>> BitOr<T> for Flags<F> {
    type Output = Self;

    fn bitor(self, other: T) -> Self {
        Self(self.0 | other.into().0)
    }
}

impl<F: Flag, T: Into<Self>> BitOrAssign<T> for Flags<F> {
    fn bitor_assign(&mut self, other: T) {
        *self = *self | other;
    }
}

impl<'a, F: Flag + Field<'a>> Field<'a> for Flags<F> {
    const MIN: usize = F::MIN;
    const IS_ALWAYS_VALID: bool = true;
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema = &Schema::Set(F::SCHEMA);

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        from.get().map(Self)
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        self.0.put(to)
    }
}

impl<'a, F: Flag + Field<'a>> Fixed<'a> for Flags<F> {}
