// SPDX-License-Identifier: GPL-2.0-only

//! Generates the code for the fields of a struct or of a variant.

use crate::{
    options::{
        doc,
        WireOptions, //
    },
    types::{
        as_field,
        as_static,
        codec,
        schema, //
    }, //
};
use proc_macro2::TokenStream;
use quote::{
    format_ident,
    quote,
    quote_spanned, //
};
use syn::{
    spanned::Spanned,
    Expr,
    Fields,
    Ident,
    Member,
    Result,
    Type, //
};

struct ParsedField {
    member: Member,
    /// The variable that holds the value in the generated code.
    variable: Ident,
    ty: Type,
    doc: String,
    /// The number of zeros before the field.
    pad: Option<Expr>,
}

/// Consecutive fields and their padding.
pub(crate) struct FieldList {
    fields: Vec<ParsedField>,
    /// The size up to which zeros follow the last field.
    size: Option<TokenStream>,
}

impl FieldList {
    /// Parses `fields`, which are padded to `size` bytes.
    pub(crate) fn parse(fields: &Fields, size: Option<TokenStream>) -> Result<Self> {
        let parsed = fields.iter().zip(fields.members()).enumerate();
        let fields = parsed.map(|(index, (field, member))| {
            Ok(ParsedField {
                member,
                variable: format_ident!("field_{index}"),
                ty: field.ty.clone(),
                doc: doc(&field.attrs),
                pad: WireOptions::parse(&field.attrs, &["pad"])?.pad,
            })
        });
        let fields = fields.collect::<Result<_>>()?;
        Ok(Self { fields, size })
    }

    /// Returns the types of the fields.
    pub(crate) fn types(&self) -> impl Iterator<Item = &Type> {
        self.fields.iter().map(|field| &field.ty)
    }

    /// Returns whether there may be any padding.
    pub(crate) fn is_padded(&self) -> bool {
        self.size.is_some() || self.fields.iter().any(|field| field.pad.is_some())
    }

    /// Returns an expression for the minimum size without the trailing zeros.
    fn used(&self) -> TokenStream {
        let pads = self.fields.iter().flat_map(|field| &field.pad);
        let types = self.types().map(as_field);
        quote!((0 #(+ (#pads))* #(+ #types::MIN)*))
    }

    /// Returns an expression for the minimum size.
    pub(crate) fn min(&self) -> TokenStream {
        self.size.clone().unwrap_or_else(|| self.used())
    }

    fn trailing_zeros(&self) -> Option<TokenStream> {
        let (size, used) = (self.size.as_ref()?, self.used());
        Some(quote!(usize::saturating_sub(#size, #used)))
    }

    /// Returns `{ member: variable, … }`, which is both a pattern and a constructor.
    pub(crate) fn bindings(&self) -> TokenStream {
        let members = self.fields.iter().map(|field| &field.member);
        let variables = self.fields.iter().map(|field| &field.variable);
        quote!({ #(#members: #variables),* })
    }

    /// Returns the statements that decode the variables from the reader `from`.
    pub(crate) fn decode(&self) -> TokenStream {
        let fields = self.fields.iter().map(|field| {
            let (variable, pad) = (&field.variable, field.pad.iter());
            quote!(#(from.zeros(#pad)?;)* let #variable = from.get()?;)
        });
        let trailing = self.trailing_zeros().into_iter();
        quote!(#(#fields)* #(from.zeros(#trailing)?;)*)
    }

    /// Returns the statements that append the variables to `to`.
    pub(crate) fn encode(&self) -> TokenStream {
        let codec = codec();
        let fields = self.fields.iter().map(|field| {
            let (variable, pad) = (&field.variable, field.pad.iter());
            quote!(#(#codec::put_zeros(to, #pad)?;)* #codec::Field::put(#variable, to)?;)
        });
        let trailing = self.trailing_zeros().into_iter();
        quote!(#(#fields)* #(#codec::put_zeros(to, #trailing)?;)*)
    }

    /// Returns constants that fail the build if the fields could not be decoded unambiguously.
    pub(crate) fn assertions(&self, owner: &Ident) -> TokenStream {
        let codec = codec();
        let mut assertions = TokenStream::new();
        for ty in self.types().take(self.fields.len().saturating_sub(1)) {
            let field = as_field(ty);
            assertions.extend(quote_spanned! {ty.span()=>
                const _: () = assert!(!#field::TAKES_REST, "only the last field can take the rest");
            });
        }
        if let Some(size) = &self.size {
            let (types, used) = (self.types().map(as_static), self.used());
            assertions.extend(quote_spanned! {owner.span()=>
                const _: () = {
                    #(#codec::assert_fixed::<#types>();)*
                    let spare = usize::checked_sub(#size, #used);
                    assert!(spare.is_some(), "the fields exceed `size`");
                };
            });
        }
        assertions
    }

    /// Returns the `FieldsSchema`.
    pub(crate) fn schema(&self) -> TokenStream {
        let schema = schema();
        let fields = self.fields.iter().map(|field| {
            let name = match &field.member {
                Member::Named(name) => name.to_string(),
                Member::Unnamed(_) if self.fields.len() == 1 => "value".to_owned(),
                Member::Unnamed(index) => format!("value{}", index.index),
            };
            let (doc, ty, pad) = (&field.doc, as_field(&field.ty), field.pad.iter());
            quote! {
                #schema::FieldSchema { name: #name, doc: #doc, pad: 0 #(+ #pad)*, ty: #ty::SCHEMA }
            }
        });
        let padding = self.trailing_zeros().unwrap_or_else(|| quote!(0));
        quote!(#schema::FieldsSchema { fields: &[#(#fields),*], padding: #padding })
    }
}
