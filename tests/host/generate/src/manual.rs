// SPDX-License-Identifier: GPL-2.0-only

//! Generates `internals/messages.rst`.

use crate::{
    definitions::{self, Definition, is_union},
    text::{from_markdown, heading, paragraph, table},
};
use pure::wire::schema::{FieldsSchema, Schema, VariantSchema};

const INTRODUCTION: &str = "\
.. SPDX-License-Identifier: GPL-2.0-only

.. \"make format\" generates this page from openmosix/pure/wire/.  Edit the doc comments there.

===============
Message formats
===============

This page lists the formats of the :doc:`wire protocol <wire>`.  As a *Sender*, *guest* includes the
guest's node and the target of a migration.  *Max* is the maximum payload in bytes.  *Reply* is the
answer to a request that succeeds.  Padding must be zero.

===============  ===================================================================================
Type             Encoding
===============  ===================================================================================
``u32``, …       A little-endian integer.
``T[N]``         ``N`` elements.
``T[..N]``       A ``u16`` count, and at most ``N`` elements.
``T[]``          Elements up to the end of the message.
``T?``           A ``u16`` that is 0 or 1, and that number of elements.
``{T}``          A set of the bits ``T``.  The decoder accepts other bits too.
``T as u64``, …  An integer that names a ``T``.  The decoder accepts other numbers too.
===============  ===================================================================================
";

/// The first kind number and the title of each group of messages.
const GROUPS: [(u16, &str); 8] = [
    (0x00, "Between nodes"),
    (0x10, "Admission"),
    (0x20, "Image"),
    (0x30, "Ownership"),
    (0x40, "Call stream"),
    (0x60, "Page stream"),
    (0x80, "Files"),
    (0x90, "Between a tool and a process"),
];

/// Returns the page.
pub(crate) fn page() -> String {
    let mut all = definitions::all();
    all.sort_by_key(|it| (it.message.map(|(kind, _)| kind.number()), it.name));
    let title = |it: &Definition| {
        let number = it.message?.0.number();
        Some(GROUPS.iter().rfind(|(first, _)| *first <= number)?.1)
    };
    let mut text = INTRODUCTION.to_owned();
    for group in GROUPS
        .map(|(_, title)| Some(title))
        .into_iter()
        .chain([None])
    {
        let members: Vec<_> = all.iter().filter(|it| title(it) == group).collect();
        text += &heading(group.unwrap_or("Other types"), "=");
        text += &overview(&members);
        text.extend(members.into_iter().map(section));
    }
    text
}

fn overview(members: &[&Definition]) -> String {
    let rows = members.iter().filter_map(|it| it.message);
    let rows = rows.map(|(kind, message)| {
        [
            format!("``{kind:?}``"),
            format!("{:#06x}", kind.number()),
            kind.max_len().to_string(),
            message.sender.to_owned(),
            message
                .reply
                .map(|it| format!("``{it:?}``"))
                .unwrap_or_default(),
        ]
    });
    let titles = ["Kind", "Number", "Max", "Sender", "Reply"];
    table(titles, &rows.collect::<Vec<_>>())
}

fn section(definition: &Definition) -> String {
    let (doc, body) = match definition.schema {
        Schema::Struct { doc, fields, .. } => (doc, field_table(fields, 0)),
        Schema::Enum {
            doc,
            number,
            variants,
            ..
        } => {
            let intro = paragraph(&format!("The number is a ``{}``.", type_name(number)));
            let body = if is_union(definition.schema) {
                variants.iter().map(|it| variant(it, number)).collect()
            } else {
                number_table(variants)
            };
            (doc, intro + &body)
        }
        other => unreachable!("{other:?} has no name"),
    };
    heading(definition.name, "-") + &paragraph(&from_markdown(doc)) + &body
}

fn variant(variant: &VariantSchema, number: &Schema) -> String {
    let doc = from_markdown(variant.doc);
    paragraph(&format!("**{}** ({}): {doc}", variant.name, variant.number))
        + &field_table(&variant.fields, number.size().unwrap_or(0))
}

fn number_table(variants: &[VariantSchema]) -> String {
    let rows = variants.iter().map(|it| {
        let text = match it.text {
            "" => String::new(),
            text => format!("``{text}``"),
        };
        let name = format!("``{}``", it.name);
        [it.number.to_string(), name, text, from_markdown(it.doc)]
    });
    let titles = ["Number", "Name", "Text", "Meaning"];
    table(titles, &rows.collect::<Vec<_>>())
}

/// Lists fields that begin at `start`. No offset is shown after a field of variable size.
fn field_table(list: &FieldsSchema, start: usize) -> String {
    let (mut rows, mut offset) = (Vec::new(), Some(start));
    let mut add = |name: String, ty: String, doc: &str, size: Option<usize>| {
        if size != Some(0) {
            let at = offset.map(|it| it.to_string()).unwrap_or_default();
            rows.push([name, at, format!("``{ty}``"), from_markdown(doc)]);
            offset = offset.zip(size).map(|(offset, size)| offset + size);
        }
    };
    for field in list.fields {
        let (name, pad) = (format!("``{}``", field.name), field.pad);
        add("padding".into(), format!("u8[{pad}]"), "", Some(pad));
        add(name, type_name(field.ty), field.doc, field.ty.size());
    }
    let pad = list.padding;
    add("padding".into(), format!("u8[{pad}]"), "", Some(pad));
    table(["Field", "Offset", "Type", "Meaning"], &rows)
}

fn type_name(schema: &Schema) -> String {
    match schema {
        Schema::Integer(name, _) | Schema::Struct { name, .. } | Schema::Enum { name, .. } => {
            (*name).to_owned()
        }
        Schema::Array(element, count) => format!("{}[{count}]", type_name(element)),
        Schema::Counted(element, max) => format!("{}[..{max}]", type_name(element)),
        Schema::Rest(element) => format!("{}[]", type_name(element)),
        Schema::Optional(element) => format!("{}?", type_name(element)),
        Schema::Set(flag) => format!("{{{}}}", type_name(flag)),
        Schema::Code { number, names } => format!("{} as {}", type_name(names), type_name(number)),
    }
}
