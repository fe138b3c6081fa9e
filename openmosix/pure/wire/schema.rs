// SPDX-License-Identifier: GPL-2.0-only

//! Descriptions of the wire formats, which exist only on the host.
//!
//! `tests/host/generate` turns them into the manual's tables and the tests' Python codec.

use super::{
    Kind,
    Malformed,
    Message, //
};
use crate::alloc::vec::Vec;

/// The format of a type.
#[derive(Debug)]
pub enum Schema {
    /// An integer, with its name in Rust and its size.
    Integer(&'static str, usize),
    /// A fixed number of elements.
    Array(&'static Schema, usize),
    /// A `u16` count, and at most this number of elements.
    Counted(&'static Schema, usize),
    /// Elements up to the end of the message.
    Rest(&'static Schema),
    /// A `u16` that is 0 or 1, and that number of elements.
    Optional(&'static Schema),
    /// Any combination of the bits of an enum.
    Set(&'static Schema),
    /// Any `number`, of which the enum `names` defines some.
    Code {
        number: &'static Schema,
        names: &'static Schema,
    },
    /// Consecutive fields.
    Struct {
        name: &'static str,
        doc: &'static str,
        fields: FieldsSchema,
    },
    /// The `number` of a variant, and its fields: `size` bytes in all.
    Enum {
        name: &'static str,
        doc: &'static str,
        number: &'static Schema,
        size: usize,
        /// The variants are the bits of a set.
        is_flag: bool,
        variants: &'static [VariantSchema],
    },
}

impl Schema {
    /// Returns the size in bytes, if it is fixed.
    pub fn size(&self) -> Option<usize> {
        match self {
            Self::Integer(_, size) | Self::Enum { size, .. } => Some(*size),
            Self::Array(element, count) => Some(element.size()? * count),
            Self::Set(inner) | Self::Code { number: inner, .. } => inner.size(),
            Self::Counted(..) | Self::Rest(_) | Self::Optional(_) => None,
            Self::Struct { fields: list, .. } => {
                let sizes = list.fields.iter().map(|it| Some(it.pad + it.ty.size()?));
                Some(sizes.sum::<Option<usize>>()? + list.padding)
            }
        }
    }

    /// Returns the element of a last field that extends to the end of the message.
    pub fn rest(&self) -> Option<&'static Self> {
        match self {
            Self::Rest(element) => Some(element),
            Self::Struct { fields: list, .. } => list.fields.last()?.ty.rest(),
            _ => None,
        }
    }
}

/// The fields of a struct or of a variant.
#[derive(Debug)]
pub struct FieldsSchema {
    pub fields: &'static [FieldSchema],
    /// The number of zeros after the last field.
    pub padding: usize,
}

/// A field. An unnamed one is called `value`.
#[derive(Debug)]
pub struct FieldSchema {
    pub name: &'static str,
    pub doc: &'static str,
    /// The number of zeros before the field.
    pub pad: usize,
    pub ty: &'static Schema,
}

/// A variant of an enum.
#[derive(Debug)]
pub struct VariantSchema {
    pub name: &'static str,
    pub number: u64,
    pub doc: &'static str,
    /// The text that users see, or nothing.
    pub text: &'static str,
    pub fields: FieldsSchema,
}

/// A kind of frame.
pub struct MessageSchema {
    pub sender: &'static str,
    pub reply: Option<Kind>,
    pub payload: &'static Schema,
    /// Decodes a payload as this message, and encodes the result.
    pub recode: fn(&[u8]) -> Result<Vec<u8>, Malformed>,
}

pub(super) fn recode<'a, M: Message<'a>>(payload: &'a [u8]) -> Result<Vec<u8>, Malformed> {
    let mut bytes = Vec::new();
    let encoded = M::decode(payload)?.encode(&mut bytes);
    encoded.map(|()| bytes).map_err(|_| Malformed)
}
