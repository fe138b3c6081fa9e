// SPDX-License-Identifier: GPL-2.0-only

//! The names and lifetimes of types in the generated code.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{
    parse_quote,
    visit_mut::VisitMut,
    DeriveInput,
    Error,
    GenericParam,
    Lifetime,
    Result,
    Type, //
};

/// Returns the path of the module that defines the traits.
pub(crate) fn codec() -> TokenStream {
    quote!(crate::wire::codec)
}

/// Returns the path of the module that defines the schema.
pub(crate) fn schema() -> TokenStream {
    quote!(crate::wire::schema)
}

/// Returns the attribute that omits an item from the kernel.
pub(crate) fn host_only() -> TokenStream {
    quote!(#[cfg(not(CONFIG_OPENMOSIX))])
}

/// Returns the type that `input` defines, and the lifetime of the bytes from which it is decoded.
pub(crate) fn self_type(input: &DeriveInput) -> Result<(Type, Lifetime)> {
    let name = &input.ident;
    match input.generics.params.iter().collect::<Vec<_>>()[..] {
        [] => Ok((parse_quote!(#name), parse_quote!('a))),
        [GenericParam::Lifetime(param)] => {
            let lifetime = &param.lifetime;
            Ok((parse_quote!(#name<#lifetime>), lifetime.clone()))
        }
        _ => Err(Error::new_spanned(
            &input.generics,
            "a wire type may have one lifetime, and no other parameters",
        )),
    }
}

/// Returns `ty` with all its lifetimes replaced by `lifetime`.
pub(crate) fn with_lifetime(ty: &Type, lifetime: Lifetime) -> Type {
    struct Replace(Lifetime);

    impl VisitMut for Replace {
        fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
            lifetime.clone_from(&self.0);
        }
    }

    let mut ty = ty.clone();
    Replace(lifetime).visit_type_mut(&mut ty);
    ty
}

/// Returns `ty` as a constant can name it.
pub(crate) fn as_static(ty: &Type) -> Type {
    with_lifetime(ty, parse_quote!('static))
}

/// Returns the prefix of the associated constants of `ty`.
pub(crate) fn as_field(ty: &Type) -> TokenStream {
    let (ty, codec) = (as_static(ty), codec());
    quote!(<#ty as #codec::Field<'static>>)
}
