// SPDX-License-Identifier: GPL-2.0-only

//! The procedural macros of openMosix.
//!
//! `openmosix/Makefile` builds this crate with the kernel's copies of `syn` and `quote`, and
//! `tools/macros` builds it with Cargo. The generated code refers to `crate::wire`.

mod enums;
mod fields;
mod message;
mod options;
mod structs;
#[cfg(test)]
mod tests;
mod types;

use proc_macro2::TokenStream;
use syn::{
    parse_macro_input,
    Data,
    DeriveInput,
    Error,
    Result, //
};

/// Derives the wire format of a type: its encoder, its decoder and, on the host, its schema.
///
/// # Structs
///
/// The fields follow each other in the order of their declaration. A `#[repr(C)]` struct must have
/// the same layout in memory.
///
/// * `#[wire(size = N)]` appends zeros up to `N` bytes.
/// * `#[wire(check = PATH)]` rejects a decoded value for which `PATH(&value)` is false.
/// * `#[wire(pad = N)]` on a field inserts `N` zeros before the field.
///
/// The decoder rejects padding that is not zero.
///
/// # Messages
///
/// A struct with a `kind` is the payload of a frame, and defines the `Kind` of the same name.
///
/// ```ignore
/// /// Reads bytes of user memory.
/// #[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
/// #[wire(kind = 0x62, sender = home, reply = Bytes<'_>)]
/// pub struct Peek {
///     /// The user address.
///     pub addr: u64,
///     /// The number of bytes.
///     pub len: u64,
/// }
/// ```
///
/// * `kind` is a number below 256 that no other message has.
/// * `sender` is `any`, `home`, `guest`, `both`, `client`, `server`, `tool` or `process`.
/// * `max` is the maximum length in bytes. It defaults to the size of a message of fixed size.
/// * `reply` is the message that answers this one if it succeeds.
///
/// # Enums
///
/// An enum needs an unsigned `#[repr]`, and a number for each variant. The number comes first, and
/// the decoder rejects any other. The fields of the variant follow.
///
/// * `#[wire(size = N)]` pads each variant with zeros to `N` bytes. An enum with fields needs it.
/// * `#[wire(flags)]` declares that the variants are the bits of a `Flags` set. It defines `|`
///   and the method `only_if()`.
/// * `#[wire(text = "…")]` on each variant defines the method `words()`.
#[proc_macro_derive(Wire, attributes(wire))]
pub fn derive_wire(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    expand(&parse_macro_input!(input))
        .unwrap_or_else(Error::into_compile_error)
        .into()
}

/// Expands to an array with the element `KindSlot::<N>::INFO` for each possible kind number `N`.
#[proc_macro]
pub fn kind_table(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    parse_macro_input!(input as syn::parse::Nothing);
    message::kind_table().into()
}

fn expand(input: &DeriveInput) -> Result<TokenStream> {
    match &input.data {
        Data::Struct(data) => structs::expand(input, data),
        Data::Enum(data) => enums::expand(input, data),
        Data::Union(data) => Err(Error::new_spanned(
            data.union_token,
            "a union has no wire format",
        )),
    }
}
