// SPDX-License-Identifier: GPL-2.0-only

//! Makes a struct the payload of a kind of frame.

use crate::{
    options::WireOptions,
    types::{
        as_field,
        as_static,
        codec,
        host_only,
        schema,
        self_type,
        with_lifetime, //
    }, //
};
use proc_macro2::TokenStream;
use quote::{
    quote,
    quote_spanned, //
};
use syn::{
    parse_quote,
    DeriveInput,
    Error,
    Ident,
    Result, //
};

/// The number of possible kinds.
const KINDS: u16 = 256;

const SENDERS: [&str; 8] = [
    "any", "home", "guest", "both", "client", "server", "tool", "process",
];

/// Returns the table of all kinds, indexed by their numbers.
pub(crate) fn kind_table() -> TokenStream {
    let numbers = 0..KINDS;
    quote!([#(KindSlot::<#numbers>::INFO),*])
}

/// Returns the name of the message's sender.
fn sender(ident: &Ident, options: &WireOptions) -> Result<String> {
    match &options.sender {
        Some(sender) if SENDERS.iter().any(|known| sender == known) => Ok(sender.to_string()),
        other => {
            let text = format!("expected `sender =` one of: {}", SENDERS.join(", "));
            Err(Error::new_spanned(other.as_ref().unwrap_or(ident), text))
        }
    }
}

/// Defines the kind, and implements `Message` and `RequestMessage`. Returns nothing for a struct
/// without a kind.
pub(crate) fn expand(input: &DeriveInput, options: &WireOptions) -> Result<TokenStream> {
    let ident = &input.ident;
    let Some(kind) = &options.kind else {
        if options.sender.is_some() || options.max.is_some() || options.reply.is_some() {
            let text = "`sender`, `max` and `reply` need a `kind`";
            return Err(Error::new_spanned(ident, text));
        }
        return Ok(TokenStream::new());
    };
    let number = kind.base10_parse::<u16>().ok().filter(|it| *it < KINDS);
    let number =
        number.ok_or_else(|| Error::new_spanned(kind, format!("a kind must be below {KINDS}")))?;
    let sender = sender(ident, options)?;

    let (codec, schema, host_only) = (codec(), schema(), host_only());
    let (ty, life) = self_type(input)?;
    let (static_ty, field) = (as_static(&ty), as_field(&ty));
    let borrowed = with_lifetime(&ty, parse_quote!('payload));
    let inferred = with_lifetime(&ty, parse_quote!('_));
    let (name, doc) = (ident.to_string(), format!("The kind of [`{ident}`]."));
    let (max, assertion) = match &options.max {
        Some(max) => (
            quote!(#max),
            quote_spanned! {kind.span()=>
                assert!(usize::checked_sub(#max, #field::MIN).is_some(), "the fields exceed `max`")
            },
        ),
        None => (
            quote!(#field::MIN),
            quote_spanned!(kind.span()=> #codec::assert_fixed::<#static_ty>()),
        ),
    };
    let reply = options.reply.as_ref().map(as_static);
    let reply_kind = match &reply {
        Some(reply) => quote!(Some(<#reply as #codec::Message<'static>>::KIND)),
        None => quote!(None),
    };
    let reply = reply.iter();
    // A second message with this number defines `INFO` again, and rustc points at both messages.
    let info = quote_spanned! {kind.span()=>
        pub(crate) const INFO: Option<&'static crate::wire::kind::KindInfo>
    };

    Ok(quote! {
        impl crate::wire::Kind {
            #[doc = #doc]
            #[allow(non_upper_case_globals)]
            pub const #ident: Self = crate::wire::kind::KindSlot::<#number>::KIND;
        }

        impl crate::wire::kind::KindSlot<#number> {
            #info = Some(&crate::wire::kind::KindInfo {
                name: #name,
                max_len: #max,
                #host_only
                schema: #schema::MessageSchema {
                    sender: #sender,
                    reply: #reply_kind,
                    payload: #field::SCHEMA,
                    recode: |payload| #schema::recode::<#inferred>(payload),
                },
            });
        }

        #[automatically_derived]
        impl<#life> #codec::Message<#life> for #ty {
            const KIND: crate::wire::Kind = crate::wire::Kind::#ident;
            type Borrowed<'payload> = #borrowed;
        }

        #(
            #[automatically_derived]
            impl<#life> #codec::RequestMessage<#life> for #ty {
                type Reply = #reply;
            }
        )*

        const _: () = #assertion;
    })
}
