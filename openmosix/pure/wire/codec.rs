// SPDX-License-Identifier: GPL-2.0-only

//! How values become bytes and bytes become values.
//!
//! [`Wire`](super::Wire) derives the traits of this module for structs and enums. This module
//! implements them for integers, arrays and byte slices.

#[cfg(not(CONFIG_OPENMOSIX))]
use super::schema::Schema;
use super::Kind;

/// The bytes are not what the protocol allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// There is no room for what was to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

/// Somewhere to append bytes to.
pub trait Put {
    /// Appends all of `bytes`, or fails and leaves the end of what was written undefined.
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full>;
}

/// Fills a slice from its start.
impl Put for &mut [u8] {
    #[inline]
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full> {
        let (to, rest) = core::mem::take(self)
            .split_at_mut_checked(bytes.len())
            .ok_or(Full)?;
        to.copy_from_slice(bytes);
        *self = rest;
        Ok(())
    }
}

/// Counts the bytes instead of storing them.
struct Counted(usize);

impl Put for Counted {
    #[inline]
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.0 += bytes.len();
        Ok(())
    }
}

#[cfg(not(CONFIG_OPENMOSIX))]
impl Put for crate::alloc::vec::Vec<u8> {
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.extend_from_slice(bytes);
        Ok(())
    }
}

/// Takes values from the front of bytes that a peer sent.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Reads `bytes` from the beginning.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Takes the next `len` bytes.
    pub fn take(&mut self, len: usize) -> Result<&'a [u8], Malformed> {
        let (head, rest) = self.rest.split_at_checked(len).ok_or(Malformed)?;
        self.rest = rest;
        Ok(head)
    }

    /// Takes all that is left.
    pub fn rest(&mut self) -> &'a [u8] {
        core::mem::take(&mut self.rest)
    }

    /// Takes `len` bytes of padding, which must be zeros.
    pub fn zeros(&mut self, len: usize) -> Result<(), Malformed> {
        let is_zero = self.take(len)?.iter().all(|byte| *byte == 0);
        is_zero.then_some(()).ok_or(Malformed)
    }

    /// Takes one value.
    pub fn get<F: Field<'a>>(&mut self) -> Result<F, Malformed> {
        F::get(self)
    }

    /// Checks that nothing is left over.
    pub fn end(&self) -> Result<(), Malformed> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(Malformed)
        }
    }
}

/// Appends `len` bytes of padding.
pub fn put_zeros(to: &mut (impl Put + ?Sized), len: usize) -> Result<(), Full> {
    const ZEROS: [u8; 64] = [0; 64];
    (0..len / ZEROS.len()).try_for_each(|_| to.put(&ZEROS))?;
    to.put(ZEROS.split_at(len % ZEROS.len()).0)
}

/// A part of a message.
#[diagnostic::on_unimplemented(message = "`{Self}` has no wire format", note = "derive `Wire`")]
pub trait Field<'a>: Sized {
    /// The minimum size in bytes.
    const MIN: usize;

    /// Whether the field extends to the end of the message.
    const TAKES_REST: bool = false;

    /// Whether any [`Self::MIN`] bytes are a valid value.
    const IS_ALWAYS_VALID: bool = false;

    /// The description from which the manual and the tests' Python codec are generated.
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema;

    /// Takes it from a reader.
    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed>;

    /// Appends it.
    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full>;
}

/// A field that always has [`Field::MIN`] bytes.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no fixed size on the wire",
    note = "a message of variable size needs `#[wire(max = …)]`"
)]
pub trait Fixed<'a>: Field<'a> {}

/// Compiles only if `T` has a fixed size.
pub const fn assert_fixed<T: Fixed<'static>>() {}

/// An enum without fields.
pub trait Numbered: Copy {
    /// The integer type on the wire.
    type Number: Copy + for<'a> Fixed<'a>;

    /// Returns the variant with this number, if there is one.
    fn from_number(number: Self::Number) -> Option<Self>;

    /// Returns the number of the variant.
    fn number(self) -> Self::Number;
}

/// Decodes a value that occupies all of `bytes`.
pub fn decode<'a, T: Field<'a>>(bytes: &'a [u8]) -> Result<T, Malformed> {
    let mut from = Reader::new(bytes);
    let value = from.get()?;
    from.end()?;
    Ok(value)
}

/// Encodes a value whose size is `N`.
pub fn to_array<'a, T: Fixed<'a>, const N: usize>(value: &T) -> [u8; N] {
    const { assert!(T::MIN == N, "the array has the wrong size") };
    let mut bytes = [0; N];
    // This cannot fail, because the value has exactly `N` bytes.
    let _ = value.put(&mut bytes.as_mut_slice());
    bytes
}

macro_rules! integers {
    ($($int:ty),*) => { $(
        impl<'a> Field<'a> for $int {
            const MIN: usize = size_of::<$int>();
            const IS_ALWAYS_VALID: bool = true;
            #[cfg(not(CONFIG_OPENMOSIX))]
            const SCHEMA: &'static Schema = &Schema::Integer(stringify!($int), size_of::<$int>());

            fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
                Ok(<$int>::from_le_bytes(from.get()?))
            }

            fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
                to.put(&self.to_le_bytes())
            }
        }

        impl Fixed<'_> for $int {}
    )* };
}

integers!(u8, u16, u32, u64, i32, i64);

impl<'a, const N: usize> Field<'a> for [u8; N] {
    const MIN: usize = N;
    const IS_ALWAYS_VALID: bool = true;
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema = &Schema::Array(u8::SCHEMA, N);

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        from.take(N)?.try_into().map_err(|_| Malformed)
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        to.put(self)
    }
}

impl<const N: usize> Fixed<'_> for [u8; N] {}

macro_rules! arrays {
    ($($int:ty),*) => { $(
        impl<'a, const N: usize> Field<'a> for [$int; N] {
            const MIN: usize = size_of::<Self>();
            const IS_ALWAYS_VALID: bool = true;
            #[cfg(not(CONFIG_OPENMOSIX))]
            const SCHEMA: &'static Schema = &Schema::Array(<$int>::SCHEMA, N);

            fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
                let mut values = [0; N];
                for value in &mut values {
                    *value = from.get()?;
                }
                Ok(values)
            }

            fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
                self.iter().try_for_each(|value| value.put(to))
            }
        }

        impl<const N: usize> Fixed<'_> for [$int; N] {}
    )* };
}

arrays!(u32, u64);

/// All bytes up to the end of the message.
impl<'a> Field<'a> for &'a [u8] {
    const MIN: usize = 0;
    const TAKES_REST: bool = true;
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema = &Schema::Rest(u8::SCHEMA);

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(from.rest())
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        to.put(self)
    }
}

/// A `u16` that is 0 or 1, and the value if there is one.
impl<'a, T: Fixed<'a>> Field<'a> for Option<T> {
    const MIN: usize = size_of::<u16>();
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static Schema = &Schema::Optional(T::SCHEMA);

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        match from.get::<u16>()? {
            0 => Ok(None),
            1 => from.get().map(Some),
            _ => Err(Malformed),
        }
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        u16::from(self.is_some()).put(to)?;
        self.as_ref().map_or(Ok(()), |value| value.put(to))
    }
}

/// The payload of one kind of frame.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a message",
    note = "add `#[wire(kind = …)]`"
)]
pub trait Message<'a>: Field<'a> {
    /// The kind of frame that carries it.
    const KIND: Kind;

    /// The same message, borrowed from another payload.
    type Borrowed<'payload>: Message<'payload>;

    /// Reads a whole payload.
    fn decode(payload: &'a [u8]) -> Result<Self, Malformed> {
        if payload.len() > Self::KIND.max_len() {
            return Err(Malformed);
        }
        decode(payload)
    }

    /// Returns the length of the payload.
    fn encoded_len(&self) -> Result<usize, Full> {
        let mut counted = Counted(0);
        self.put(&mut counted).map(|()| counted.0)
    }

    /// Appends the payload to `to`.
    fn encode(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        self.put(to)
    }
}

/// A message that the receiver answers.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no reply",
    note = "add `#[wire(reply = …)]`"
)]
pub trait RequestMessage<'a>: Message<'a> {
    /// The reply if the request succeeds. A payload decodes to its [`Message::Borrowed`].
    type Reply: Message<'static>;
}
