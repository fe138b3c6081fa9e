// SPDX-License-Identifier: GPL-2.0-only

//! Generates `messages.py`, which declares each format with the functions of `wire_codec.py`.

use crate::{
    definitions::{self, Definition, is_union},
    text::wrap,
};
use pure::wire::{
    VERSION,
    schema::{FieldsSchema, Schema},
};

/// The length of a line of Python.
const COLUMNS: usize = 120;

const INTRODUCTION: &str = r#"# SPDX-License-Identifier: GPL-2.0-only
"""The formats of the protocol. "make format" generates this file from openmosix/pure/wire/."""

import wire_codec as c

"#;

/// Returns the module.
pub(crate) fn module() -> String {
    let mut text = format!("{INTRODUCTION}VERSION = {VERSION}\n\n");
    text.extend(definitions::all().iter().map(declaration));
    text + "\nMESSAGES = c.MESSAGES\n"
}

fn declaration(definition: &Definition) -> String {
    let name = definition.name;
    let call = |function: &str, rest: Vec<String>| {
        assignment(name, function, [vec![format!("{name:?}")], rest].concat())
    };
    match (definition.schema, definition.message) {
        (Schema::Struct { fields: list, .. }, None) => call("record", fields(list)),
        (Schema::Struct { fields: list, .. }, Some((kind, _))) => {
            let number = format!("{:#04x}", kind.number());
            call("message", [vec![number], fields(list)].concat())
        }
        (
            Schema::Enum {
                number,
                size,
                variants,
                ..
            },
            _,
        ) if is_union(definition.schema) => {
            let mut text = assignment(name, "Union", vec![type_name(number), size.to_string()]);
            for variant in *variants {
                let head = vec![
                    format!("{:?}", variant.name),
                    name.into(),
                    variant.number.to_string(),
                ];
                let target = format!("{name}.{}", variant.name);
                text += &assignment(&target, "variant", [head, fields(&variant.fields)].concat());
            }
            text
        }
        (
            Schema::Enum {
                is_flag, variants, ..
            },
            _,
        ) => {
            let members = variants.iter();
            let members = members.map(|it| format!("{}={}", upper_case(it.name), it.number));
            call(if *is_flag { "bits" } else { "numbers" }, members.collect())
        }
        (other, _) => unreachable!("{other:?} has no name"),
    }
}

/// Returns `target = c.function(arguments)`, wrapped if it is too long.
fn assignment(target: &str, function: &str, arguments: Vec<String>) -> String {
    let line = format!("{target} = c.{function}({})", arguments.join(", "));
    if line.len() <= COLUMNS {
        return line + "\n";
    }
    let words: Vec<String> = arguments.into_iter().map(|it| it + ",").collect();
    let lines = wrap(words.iter().map(String::as_str), COLUMNS - 4).join("\n    ");
    format!("{target} = c.{function}(\n    {lines}\n)\n")
}

/// Returns a keyword argument for each field, and for each run of padding.
fn fields(list: &FieldsSchema) -> Vec<String> {
    let padding = |name: &str, size| (size > 0).then(|| format!("{name}=c.Integer({size})"));
    let mut arguments = Vec::new();
    for field in list.fields {
        arguments.extend(padding(&format!("before_{}", field.name), field.pad));
        arguments.push(format!("{}={}", field.name, type_name(field.ty)));
    }
    arguments.extend(padding("padding", list.padding));
    arguments
}

fn type_name(schema: &Schema) -> String {
    match schema {
        Schema::Integer(name, _) => format!("c.{}", name.to_uppercase()),
        Schema::Array(Schema::Integer("u8", _), count) => format!("c.Octets({count})"),
        Schema::Rest(Schema::Integer("u8", _)) => "c.Octets()".to_owned(),
        Schema::Array(element, count) => format!("c.Array({}, {count})", type_name(element)),
        Schema::Rest(element) => format!("c.Array({})", type_name(element)),
        Schema::Counted(element, _) | Schema::Optional(element) => {
            format!("c.Counted({})", type_name(element))
        }
        Schema::Set(number) | Schema::Code { number, .. } => type_name(number),
        Schema::Enum { number, .. } if !is_union(schema) => type_name(number),
        Schema::Struct { name, .. } | Schema::Enum { name, .. } => (*name).to_owned(),
    }
}

/// Converts `MayDefer` to `MAY_DEFER`.
fn upper_case(name: &str) -> String {
    let mut text = String::new();
    for char in name.chars() {
        if char.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(char.to_ascii_uppercase());
    }
    text
}
