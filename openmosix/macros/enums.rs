// SPDX-License-Identifier: GPL-2.0-only

//! Derives the wire format of an enum.

use crate::{
    fields::FieldList,
    options::{
        doc,
        repr,
        WireOptions, //
    },
    types::{
        codec,
        host_only,
        schema, //
    }, //
};
use proc_macro2::TokenStream;
use quote::quote;
use syn::{
    DataEnum,
    DeriveInput,
    Error,
    Expr,
    ExprLit,
    Ident,
    Lit,
    LitInt,
    LitStr,
    Result,
    Variant, //
};

struct ParsedVariant {
    ident: Ident,
    number: LitInt,
    doc: String,
    text: Option<LitStr>,
    fields: FieldList,
}

impl ParsedVariant {
    fn parse(variant: &Variant, repr: &Ident, options: &WireOptions) -> Result<Self> {
        let ident = variant.ident.clone();
        let Some((
            _,
            Expr::Lit(ExprLit {
                lit: Lit::Int(number),
                ..
            }),
        )) = &variant.discriminant
        else {
            return Err(Error::new_spanned(
                ident,
                "a variant needs a literal number",
            ));
        };
        if options.flags && !number.base10_parse::<u64>()?.is_power_of_two() {
            return Err(Error::new_spanned(number, "a flag must be a single bit"));
        }
        if !variant.fields.is_empty() && (options.flags || options.size.is_none()) {
            let text = "a variant with fields needs a `size` on the enum, and cannot be a flag";
            return Err(Error::new_spanned(ident, text));
        }
        let size = options.size.as_ref();
        let size = size.map(|size| quote!((#size) - size_of::<#repr>()));
        Ok(Self {
            ident,
            number: number.clone(),
            doc: doc(&variant.attrs),
            text: WireOptions::parse(&variant.attrs, &["text"])?.text,
            fields: FieldList::parse(&variant.fields, size)?,
        })
    }
}

/// Implements `Field` and `Fixed`, and `Numbered` if the enum has no fields.
pub(crate) fn expand(input: &DeriveInput, data: &DataEnum) -> Result<TokenStream> {
    let ident = &input.ident;
    if !input.generics.params.is_empty() {
        let text = "an enum cannot have parameters";
        return Err(Error::new_spanned(&input.generics, text));
    }
    let options = WireOptions::parse(&input.attrs, &["size", "flags"])?;
    let repr = repr(&input.attrs, &["u8", "u16", "u32", "u64"])
        .ok_or_else(|| Error::new_spanned(ident, "an enum needs an unsigned `#[repr]`"))?;
    let variants = data.variants.iter();
    let variants = variants.map(|variant| ParsedVariant::parse(variant, &repr, &options));
    let variants = variants.collect::<Result<Vec<_>>>()?;

    let mut code = field(input, &repr, &options, &variants);
    code.extend(words(ident, &variants)?);
    if options.size.is_none() {
        code.extend(numbered(ident, &repr, &variants));
    }
    if options.flags {
        code.extend(flag(ident, &repr, &variants));
    }
    Ok(code)
}

fn field(
    input: &DeriveInput,
    repr: &Ident,
    options: &WireOptions,
    variants: &[ParsedVariant],
) -> TokenStream {
    let (codec, schema, host_only) = (codec(), schema(), host_only());
    let (ident, name, doc) = (&input.ident, input.ident.to_string(), doc(&input.attrs));
    let is_flag = options.flags;
    let min = match &options.size {
        Some(size) => quote!(#size),
        None => quote!(size_of::<#repr>()),
    };
    let (mut decoders, mut encoders, mut schemas) = (vec![], vec![], vec![]);
    for variant in variants {
        let (ident, number, fields) = (&variant.ident, &variant.number, &variant.fields);
        let (bindings, decode, encode) = (fields.bindings(), fields.decode(), fields.encode());
        decoders.push(quote!(#number => { #decode Ok(Self::#ident #bindings) }));
        encoders.push(quote! {
            Self::#ident #bindings => { <#repr as #codec::Field<'a>>::put(&#number, to)?; #encode }
        });
        let (name, doc, fields) = (ident.to_string(), &variant.doc, fields.schema());
        let text = variant.text.as_ref().map(LitStr::value).unwrap_or_default();
        schemas.push(quote! {
            #schema::VariantSchema {
                name: #name,
                number: #number,
                doc: #doc,
                text: #text,
                fields: #fields,
            }
        });
    }
    let assertions = variants.iter().map(|it| it.fields.assertions(&it.ident));

    quote! {
        #[automatically_derived]
        impl<'a> #codec::Field<'a> for #ident {
            const MIN: usize = #min;
            #host_only
            const SCHEMA: &'static #schema::Schema = &#schema::Schema::Enum {
                name: #name,
                doc: #doc,
                number: <#repr as #codec::Field<'a>>::SCHEMA,
                size: #min,
                is_flag: #is_flag,
                variants: &[#(#schemas),*],
            };

            fn get(from: &mut #codec::Reader<'a>) -> Result<Self, #codec::Malformed> {
                match from.get::<#repr>()? {
                    #(#decoders)*
                    _ => Err(#codec::Malformed),
                }
            }

            fn put(
                &self,
                to: &mut (impl #codec::Put + ?Sized),
            ) -> Result<(), #codec::Full> {
                match self { #(#encoders)* }
                Ok(())
            }
        }

        #[automatically_derived]
        impl #codec::Fixed<'_> for #ident {}

        #(#assertions)*
    }
}

fn words(ident: &Ident, variants: &[ParsedVariant]) -> Result<TokenStream> {
    if variants.iter().all(|variant| variant.text.is_none()) {
        return Ok(TokenStream::new());
    }
    let arms = variants
        .iter()
        .map(|ParsedVariant { ident, text, .. }| match text {
            Some(text) => Ok(quote!(Self::#ident { .. } => #text,)),
            None => Err(Error::new_spanned(
                ident,
                "the other variants have a `text`",
            )),
        });
    let arms = arms.collect::<Result<TokenStream>>()?;
    Ok(quote! {
        impl #ident {
            /// Returns the text that users see.
            pub const fn words(self) -> &'static str {
                match self { #arms }
            }
        }
    })
}

fn numbered(ident: &Ident, repr: &Ident, variants: &[ParsedVariant]) -> TokenStream {
    let codec = codec();
    let idents = variants.iter().map(|variant| &variant.ident);
    let numbers = variants.iter().map(|variant| &variant.number);
    quote! {
        impl #ident {
            /// Returns the variant with this number, if there is one.
            pub const fn from_number(number: #repr) -> Option<Self> {
                match number {
                    #(#numbers => Some(Self::#idents),)*
                    _ => None,
                }
            }
        }

        #[automatically_derived]
        impl #codec::Numbered for #ident {
            type Number = #repr;

            fn from_number(number: #repr) -> Option<Self> {
                Self::from_number(number)
            }

            fn number(self) -> #repr {
                self as #repr
            }
        }
    }
}

fn flag(ident: &Ident, repr: &Ident, variants: &[ParsedVariant]) -> TokenStream {
    let numbers = variants.iter().map(|variant| &variant.number);
    quote! {
        impl #ident {
            /// Returns the set of this flag if `condition` holds, and otherwise the empty set.
            pub fn only_if(self, condition: bool) -> crate::wire::Flags<Self> {
                crate::wire::Flags::from_bits(if condition { self as #repr } else { 0 })
            }
        }

        #[automatically_derived]
        impl crate::wire::flags::Flag for #ident {
            const ALL: #repr = 0 #(| #numbers)*;
        }

        #[automatically_derived]
        impl ::core::ops::BitOr for #ident {
            type Output = crate::wire::Flags<Self>;

            fn bitor(self, other: Self) -> Self::Output {
                Self::Output::from(self) | other
            }
        }
    }
}
