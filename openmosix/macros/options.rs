// SPDX-License-Identifier: GPL-2.0-only

//! Parses attributes.

use syn::{
    parse::Parse,
    Attribute,
    Error,
    Expr,
    ExprLit,
    Ident,
    Lit,
    LitInt,
    LitStr,
    Meta,
    Path,
    Result,
    Type, //
};

/// The contents of the `#[wire(…)]` attributes of a type, a variant or a field.
#[derive(Default)]
pub(crate) struct WireOptions {
    pub(crate) kind: Option<LitInt>,
    pub(crate) sender: Option<Ident>,
    pub(crate) max: Option<Expr>,
    pub(crate) reply: Option<Type>,
    pub(crate) size: Option<Expr>,
    pub(crate) check: Option<Path>,
    pub(crate) flags: bool,
    pub(crate) text: Option<LitStr>,
    pub(crate) pad: Option<Expr>,
}

impl WireOptions {
    /// Parses `attrs`, in which only the options `allowed` may occur.
    pub(crate) fn parse(attrs: &[Attribute], allowed: &[&str]) -> Result<Self> {
        fn set<T: Parse>(to: &mut Option<T>, meta: &syn::meta::ParseNestedMeta<'_>) -> Result<()> {
            match to.replace(meta.value()?.parse()?) {
                Some(_) => Err(Error::new_spanned(&meta.path, "duplicate option")),
                None => Ok(()),
            }
        }

        let mut options = Self::default();
        for attr in attrs.iter().filter(|attr| attr.path().is_ident("wire")) {
            attr.parse_nested_meta(|meta| {
                match allowed.iter().copied().find(|it| meta.path.is_ident(it)) {
                    Some("kind") => set(&mut options.kind, &meta),
                    Some("sender") => set(&mut options.sender, &meta),
                    Some("max") => set(&mut options.max, &meta),
                    Some("reply") => set(&mut options.reply, &meta),
                    Some("size") => set(&mut options.size, &meta),
                    Some("check") => set(&mut options.check, &meta),
                    Some("text") => set(&mut options.text, &meta),
                    Some("pad") => set(&mut options.pad, &meta),
                    Some("flags") => {
                        options.flags = true;
                        Ok(())
                    }
                    _ => Err(meta.error(format!("expected one of: {}", allowed.join(", ")))),
                }
            })?;
        }
        Ok(options)
    }
}

/// Returns the doc comment in `attrs` as one line.
pub(crate) fn doc(attrs: &[Attribute]) -> String {
    let lines = attrs.iter().filter_map(|attr| match &attr.meta {
        Meta::NameValue(pair) if pair.path.is_ident("doc") => match &pair.value {
            Expr::Lit(ExprLit {
                lit: Lit::Str(line),
                ..
            }) => Some(line.value().trim().to_owned()),
            _ => None,
        },
        _ => None,
    });
    lines.collect::<Vec<_>>().join(" ")
}

/// Returns the argument of `#[repr]`, if it is one of `names`.
pub(crate) fn repr(attrs: &[Attribute], names: &[&str]) -> Option<Ident> {
    attrs
        .iter()
        .filter(|attr| attr.path().is_ident("repr"))
        .filter_map(|attr| attr.parse_args::<Ident>().ok())
        .find(|repr| names.iter().any(|name| repr == name))
}
