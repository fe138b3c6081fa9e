// SPDX-License-Identifier: GPL-2.0-only

//! Tests of the errors that the derive reports. `tests/host` tests the generated code.

#[test]
fn misuse_is_explained() {
    let cases = [
        ("union A { a: u8 }", "a union has no"),
        ("struct A<T>(T);", "one lifetime, and no other"),
        ("#[wire(pad = 1)] struct A;", "expected one of: kind,"),
        ("struct A(#[wire(size = 1)] u8);", "expected one of: pad"),
        ("#[wire(size = 1, size = 2)] struct A;", "duplicate option"),
        ("#[wire(max = 1)] struct A;", "need a `kind`"),
        ("#[wire(kind = 256, sender = any)] struct A;", "below 256"),
        ("#[wire(kind = 1)] struct A;", "expected `sender =`"),
        ("#[wire(kind = 1, sender = x)] struct A;", "one of: any,"),
        ("#[repr(i8)] enum A { B = 1 }", "an unsigned `#[repr]`"),
        ("#[repr(u8)] enum A<'a> { B(&'a u8) = 1 }", "parameters"),
        ("#[repr(u8)] enum A { B }", "a literal number"),
        ("#[repr(u8)] enum A { B(u8) = 1 }", "needs a `size`"),
        ("#[repr(u8)] #[wire(flags)] enum A { B = 3 }", "single bit"),
        (
            "#[repr(u8)] enum A { #[wire(text = \"b\")] B = 1, C = 2 }",
            "have a `text`",
        ),
    ];
    for (source, expected) in cases {
        let input = syn::parse_str(source).expect(source);
        let error = crate::expand(&input).expect_err(source).to_string();
        assert!(error.contains(expected), "{source}: {error}");
    }
}
