// SPDX-License-Identifier: GPL-2.0-only

//! Sequences of records, which stay encoded until they are iterated over.

use super::codec::{
    Field,
    Fixed,
    Full,
    Malformed,
    Put,
    Reader, //
};
#[cfg(not(CONFIG_OPENMOSIX))]
use super::schema::Schema;

/// Records of one type up to the end of the message; only the last field can be this.
///
/// They are decoded one by one as they are iterated over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Records<'a, T> {
    bytes: &'a [u8],
    records: core::marker::PhantomData<T>,
}

impl<'a, T: Fixed<'a>> Records<'a, T> {
    /// No records.
    pub const EMPTY: Self = Self {
        bytes: &[],
        records: core::marker::PhantomData,
    };

    /// The records whose encoded bytes these are.
    pub fn new(bytes: &'a [u8]) -> Result<Self, Malformed> {
        if T::MIN == 0 || !bytes.chunks_exact(T::MIN).remainder().is_empty() {
            return Err(Malformed);
        }
        Ok(Self {
            bytes,
            records: core::marker::PhantomData,
        })
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.bytes.len() / T::MIN
    }

    /// One after the other.
    pub fn iter(&self) -> impl Iterator<Item = Result<T, Malformed>> + 'a {
        self.bytes
            .chunks_exact(T::MIN)
            .map(|bytes| Reader::new(bytes).get())
    }
}

impl<'a, T: Fixed<'a>> Field<'a> for Records<'a, T> {
    const MIN: usize = 0;
    const TAKES_REST: bool = true;
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema = &Schema::Rest(T::SCHEMA);

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Self::new(from.rest())
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        to.put(self.bytes)
    }
}

/// Exactly `N` records of one type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Table<'a, T, const N: usize> {
    records: Records<'a, T>,
}

impl<'a, T: Fixed<'a>, const N: usize> Table<'a, T, N> {
    /// The records whose encoded bytes these are.
    pub fn new(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let records = Records::new(bytes)?;
        if records.len() != N {
            return Err(Malformed);
        }
        Ok(Self { records })
    }

    /// One after the other.
    pub fn iter(&self) -> impl Iterator<Item = Result<T, Malformed>> + 'a {
        self.records.iter()
    }
}

impl<'a, T: Fixed<'a>, const N: usize> Field<'a> for Table<'a, T, N> {
    const MIN: usize = N * T::MIN;
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema = &Schema::Array(T::SCHEMA, N);

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Self::new(from.take(Self::MIN)?)
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        self.records.put(to)
    }
}

/// At most `MAX` records of one type, preceded by their number as a `u16`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct List<'a, T, const MAX: usize> {
    records: Records<'a, T>,
}

impl<'a, T: Fixed<'a>, const MAX: usize> List<'a, T, MAX> {
    /// Returns the list of `records`, which it encodes in `buffer`.
    pub fn encode<'r>(
        mut records: impl Iterator<Item = &'r T>,
        buffer: &'a mut [u8],
    ) -> Result<Self, Malformed>
    where
        T: 'r,
    {
        let (len, mut rest) = (buffer.len(), &mut *buffer);
        records
            .try_for_each(|record| record.put(&mut rest))
            .map_err(|Full| Malformed)?;
        let used = len - rest.len();
        Self::new(buffer.get(..used).ok_or(Malformed)?)
    }

    /// Returns the list whose encoded records are `bytes`.
    pub fn new(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let records = Records::new(bytes)?;
        if records.len() > MAX {
            return Err(Malformed);
        }
        Ok(Self { records })
    }

    /// Returns whether the list has no records.
    pub fn is_empty(&self) -> bool {
        self.records.len() == 0
    }

    /// Iterates over records of which every bit pattern is valid.
    pub fn iter(&self) -> impl Iterator<Item = T> + use<'a, T, MAX> {
        const { assert!(T::IS_ALWAYS_VALID, "use `try_iter()`") };
        self.try_iter().flatten()
    }

    /// Iterates over the records, each of which may be malformed.
    pub fn try_iter(&self) -> impl Iterator<Item = Result<T, Malformed>> + use<'a, T, MAX> {
        let records = self.records.bytes.chunks_exact(T::MIN);
        records.map(|bytes| Reader::new(bytes).get())
    }
}

impl<'a, const MAX: usize> List<'a, u8, MAX> {
    /// Returns the bytes.
    pub fn bytes(&self) -> &'a [u8] {
        self.records.bytes
    }
}

impl<'a, T: Fixed<'a>, const MAX: usize> Field<'a> for List<'a, T, MAX> {
    const MIN: usize = size_of::<u16>();
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema = &Schema::Counted(T::SCHEMA, MAX);

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        let count = usize::from(from.get::<u16>()?);
        Self::new(from.take(count * T::MIN)?)
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        let count = u16::try_from(self.records.len()).map_err(|_| Full)?;
        count.put(to)?;
        self.records.put(to)
    }
}
