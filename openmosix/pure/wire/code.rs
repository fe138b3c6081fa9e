// SPDX-License-Identifier: GPL-2.0-only

//! Numbers whose meaning the receiver need not know.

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
use core::marker::PhantomData;

/// The number of a variant of `E`, in an integer of the type `N`.
///
/// Unlike a field of the type `E`, it can hold any number, so the receiver decides how to handle an
/// unknown one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Code<E: Numbered, N = <E as Numbered>::Number>(N, PhantomData<E>);

impl<E: Numbered, N: Copy + TryInto<E::Number>> Code<E, N> {
    /// Returns the code with this number, which need not be known.
    pub const fn from_number(number: N) -> Self {
        Self(number, PhantomData)
    }

    /// Returns the number.
    pub const fn number(self) -> N {
        self.0
    }

    /// Returns the variant, if the number is known.
    pub fn variant(self) -> Option<E> {
        E::from_number(self.0.try_into().ok()?)
    }
}

impl<E: Numbered, N: From<E::Number>> From<E> for Code<E, N> {
    fn from(variant: E) -> Self {
        Self(variant.number().into(), PhantomData)
    }
}

impl<E: Numbered, N: From<E::Number> + PartialEq> PartialEq<E> for Code<E, N> {
    fn eq(&self, variant: &E) -> bool {
        self.0 == variant.number().into()
    }
}

impl<'a, E: Numbered + Field<'a>, N: Fixed<'a>> Field<'a> for Code<E, N> {
    const MIN: usize = N::MIN;
    const IS_ALWAYS_VALID: bool = N::IS_ALWAYS_VALID;
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema = &Schema::Code {
        number: N::SCHEMA,
        names: E::SCHEMA,
    };

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(Self(from.get()?, PhantomData))
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        self.0.put(to)
    }
}

impl<'a, E: Numbered + Field<'a>, N: Fixed<'a>> Fixed<'a> for Code<E, N> {}
