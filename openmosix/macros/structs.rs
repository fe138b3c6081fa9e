// SPDX-License-Identifier: GPL-2.0-only

//! Derives the wire format of a struct.

use crate::{
    fields::FieldList,
    message,
    options::{
        doc,
        repr,
        WireOptions, //
    },
    types::{
        as_field,
        as_static,
        codec,
        host_only,
        schema,
        self_type, //
    }, //
};
use proc_macro2::TokenStream;
use quote::{
    quote,
    quote_spanned,
    ToTokens, //
};
use syn::{
    DataStruct,
    DeriveInput,
    Result, //
};

const OPTIONS: &[&str] = &["kind", "sender", "max", "reply", "size", "check"];

/// Implements `Field`, `Fixed` if all fields do, and `Message` if the struct has a kind.
pub(crate) fn expand(input: &DeriveInput, data: &DataStruct) -> Result<TokenStream> {
    let (codec, schema, host_only) = (codec(), schema(), host_only());
    let options = WireOptions::parse(&input.attrs, OPTIONS)?;
    let (ty, life) = self_type(input)?;
    let size = options.size.as_ref().map(ToTokens::to_token_stream);
    let fields = FieldList::parse(&data.fields, size)?;
    let message = message::expand(input, &options)?;

    let (name, doc) = (input.ident.to_string(), doc(&input.attrs));
    let (min, bindings) = (fields.min(), fields.bindings());
    let (decode, encode, fields_schema) = (fields.decode(), fields.encode(), fields.schema());
    let (types, constants) = (fields.types(), fields.types().map(as_field));
    let last = fields.types().last().map(as_field).into_iter();
    let is_unchecked = options.check.is_none() && !fields.is_padded();
    let check = options.check.iter();
    let mut assertions = fields.assertions(&input.ident);
    if let Some(repr) = repr(&input.attrs, &["C"]) {
        let ty = as_static(&ty);
        assertions.extend(quote_spanned! {repr.span()=>
            const _: () = assert!(size_of::<#ty>() == #min, "the C layout has implicit padding");
        });
    }

    Ok(quote! {
        #[automatically_derived]
        impl<#life> #codec::Field<#life> for #ty {
            const MIN: usize = #min;
            const TAKES_REST: bool = false #(|| #last::TAKES_REST)*;
            const IS_ALWAYS_VALID: bool = #is_unchecked #(&& #constants::IS_ALWAYS_VALID)*;
            #host_only
            const SCHEMA: &'static #schema::Schema = &#schema::Schema::Struct {
                name: #name,
                doc: #doc,
                fields: #fields_schema,
            };

            fn get(from: &mut #codec::Reader<#life>) -> Result<Self, #codec::Malformed> {
                #decode
                let value = Self #bindings;
                #(if !#check(&value) {
                    return Err(#codec::Malformed);
                })*
                Ok(value)
            }

            fn put(
                &self,
                to: &mut (impl #codec::Put + ?Sized),
            ) -> Result<(), #codec::Full> {
                let Self #bindings = self;
                #encode
                Ok(())
            }
        }

        #[automatically_derived]
        impl<#life> #codec::Fixed<#life> for #ty where #(#types: #codec::Fixed<#life>),* {}

        #assertions
        #message
    })
}
