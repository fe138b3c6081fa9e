// SPDX-License-Identifier: GPL-2.0-only

//! Finds the structs and enums of the protocol.

use pure::wire::{
    Header, Kind,
    changes::ChangeHead,
    codec::Field,
    file_ops::OpCode,
    files::{FileSystemStatus, RangeLock},
    hello::Greeting,
    resume::{ResumeAnswer, ResumeQuestion},
    schema::{FieldsSchema, MessageSchema, Schema},
};

/// The formats that are not a field of any message: they travel outside of frames, or within a
/// field of plain bytes or numbers.
const OTHER_ROOTS: &[&Schema] = &[
    Greeting::SCHEMA,
    Header::SCHEMA,
    ResumeQuestion::SCHEMA,
    ResumeAnswer::SCHEMA,
    ChangeHead::SCHEMA,
    OpCode::SCHEMA,
    FileSystemStatus::SCHEMA,
    RangeLock::SCHEMA,
];

/// A struct or an enum.
pub(crate) struct Definition {
    pub(crate) name: &'static str,
    pub(crate) schema: &'static Schema,
    /// The kind, if this is a message.
    pub(crate) message: Option<(Kind, &'static MessageSchema)>,
}

/// Returns all definitions, each after those that it uses.
pub(crate) fn all() -> Vec<Definition> {
    let mut found = Vec::new();
    let payloads = Kind::schemas().map(|(_, message)| message.payload);
    for root in payloads.chain(OTHER_ROOTS.iter().copied()) {
        visit(root, &mut found);
    }
    found
}

fn visit(schema: &'static Schema, found: &mut Vec<Definition>) {
    let (name, lists): (_, Vec<&FieldsSchema>) = match schema {
        Schema::Integer(..) => return,
        Schema::Array(inner, _)
        | Schema::Counted(inner, _)
        | Schema::Rest(inner)
        | Schema::Optional(inner)
        | Schema::Set(inner)
        | Schema::Code { names: inner, .. } => return visit(inner, found),
        Schema::Struct { name, fields, .. } => (*name, vec![fields]),
        Schema::Enum { name, variants, .. } => {
            (*name, variants.iter().map(|it| &it.fields).collect())
        }
    };
    if found.iter().any(|known| known.name == name) {
        return;
    }
    for field in lists.iter().flat_map(|list| list.fields) {
        visit(field.ty, found);
    }
    found.push(Definition {
        name,
        schema,
        message: Kind::schemas().find(|(kind, _)| kind.name() == name),
    });
}

/// Returns whether `schema` is an enum whose variants have more than a number.
pub(crate) fn is_union(schema: &Schema) -> bool {
    matches!(schema, Schema::Enum { number, .. } if number.size() != schema.size())
}
