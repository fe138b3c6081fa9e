// SPDX-License-Identifier: GPL-2.0-only
//! Real processors, from the public CPUID dumps of InstLatx64.

use pure::balance::isa::Isa;

#[derive(Clone, Copy, Debug)]
pub struct Model {
    pub name: &'static str,
    /// Whether it has CPUID faulting. The dumps do not say; Zen 3 lacks it.
    pub faults: bool,
    /// 1.ECX, 7.0.EBX, 7.0.ECX, 7.0.EDX, 7.1.EAX, 7.1.EDX, 0xD.1.EAX, 0x80000001.ECX,
    /// 0x80000001.EDX, 0x80000008.EBX, XCR0, and the offsets of AVX-512 and PKRU.
    words: [u32; 13],
}

#[rustfmt::skip]
pub const LAPTOPS: [Model; 7] = [
    Model { name: "i5-8250U", faults: true, words: [
        0x7ffafbbf, 0x29c67af, 0, 0, 0, 0, 0xf,
        0x121, 0x2c100000, 0, 0x1f, 0, 0] },
    Model { name: "i7-1165G7", faults: true, words: [
        0x7ffafbbf, 0xf3bfa7eb, 0x18c05fce, 0xfc100510, 0, 0, 0xf,
        0x121, 0x2c100000, 0, 0x2e7, 0x440, 0xa80] },
    Model { name: "i7-1370P", faults: true, words: [
        0x7ffafbff, 0x239c27eb, 0x98c027ac, 0xfc1cc410, 0x400810, 0, 0xf,
        0x121, 0x2c100000, 0, 0x207, 0, 0xa80] },
    Model { name: "Ultra 7 155H", faults: true, words: [
        0x7ffafbff, 0x239c27eb, 0x994007ac, 0xfc18c410, 0x40400910, 0x40000, 0xf,
        0x121, 0x2c100800, 0, 0x207, 0, 0xa80] },
    Model { name: "Ultra 9 288V", faults: true, words: [
        0x7ffafbff, 0x239ca7eb, 0x994027ac, 0xfc1cc430, 0x44c009d7, 0x40430, 0xf,
        0x121, 0x2c100800, 0x200, 0x207, 0, 0xa80] },
    Model { name: "Ryzen 5800H", faults: false, words: [
        0x7ed8320b, 0x219c97a9, 0x40068c, 0x10, 0, 0, 0xf,
        0x75c237ff, 0x2fd3fbff, 0x191ef657, 0x207, 0, 0x980] },
    Model { name: "Ryzen 7940H", faults: true, words: [
        0x7ef8320b, 0xf1bf97a9, 0x405fce, 0x10000000, 0x20, 0, 0xf,
        0x75c237ff, 0x2fd3fbff, 0x791ef257, 0x2e7, 0x340, 0x980] },
];

#[rustfmt::skip]
pub const SERVERS: [Model; 7] = [
    Model { name: "Xeon E5-2620v4", faults: true, words: [
        0x7ffefbff, 0x21cbfbb, 0, 0x9c000400, 0, 0, 1,
        0x121, 0x2c100800, 0, 7, 0, 0] },
    Model { name: "Xeon 5215", faults: true, words: [
        0x7ffefbff, 0xd39ffffb, 0x808, 0xbc000400, 0, 0, 0xf,
        0x121, 0x2c100000, 0, 0x2ff, 0x440, 0xa80] },
    Model { name: "Xeon 8351N", faults: true, words: [
        0x7ffefbff, 0xf3bfbfff, 0x40417f4e, 0xbc040412, 0, 0, 0xf,
        0x121, 0x2c100000, 0x200, 0x2e7, 0x440, 0xa80] },
    Model { name: "Xeon w9-3475X", faults: true, words: [
        0x7ffefbff, 0xf3bfbffb, 0xbb417fee, 0xffdd4430, 0x1c30, 0, 0x1f,
        0x121, 0x2c100000, 0x200, 0x602e7, 0x440, 0xa80] },
    Model { name: "EPYC 7763", faults: false, words: [
        0x7eda320b, 0x219c97a9, 0x40068c, 0x10, 0, 0, 0xf,
        0x75c237ff, 0x2fd3fbff, 0x91bef75f, 0x207, 0, 0x980] },
    Model { name: "EPYC 9654", faults: true, words: [
        0x7efa320b, 0xf1bf97a9, 0x415fce, 0x10000010, 0x20, 0, 0xf,
        0x75c237ff, 0x2fd3fbff, 0x79bef25f, 0x2e7, 0x340, 0x980] },
    Model { name: "EPYC 9655", faults: true, words: [
        0x7efa320b, 0xf1bf97ab, 0x19415fce, 0x10000110, 0x30, 0, 0xf,
        0x75c237ff, 0x2fd3fbff, 0x79bef25f, 0x2e7, 0x340, 0x980] },
];

impl Model {
    pub fn named(name: &str) -> Self {
        LAPTOPS.into_iter().chain(SERVERS).find(|it| it.name == name).unwrap()
    }

    /// Returns the instruction set under Linux, which enables protection keys and turns RTM off.
    pub fn isa(&self) -> Isa {
        const RTM: u32 = 1 << 11;
        const PKU: u32 = 1 << 3;
        const PKRU_STATE: u32 = 1 << 9;
        let words = self.words;
        let cpuid = |leaf, subleaf| match (leaf, subleaf) {
            (0, _) => [0xd, 0, 0, 0],
            (1, _) => [0, 0, words[0], 0],
            (7, 0) => [1, words[1] & !RTM, words[2] | (words[2] & PKU) << 1, words[3]],
            (7, 1) => [words[4], 0, 0, words[5]],
            (0xd, 1) => [words[6], 0, 0, 0],
            (0xd, 5) => [0, words[11], 0, 0],
            (0xd, 9) => [0, words[12], 0, 0],
            (0x8000_0000, _) => [0x8000_0008, 0, 0, 0],
            (0x8000_0001, _) => [0, 0, words[7], words[8]],
            (0x8000_0008, _) => [0, words[9], 0, 0],
            _ => [0; 4],
        };
        let xcr0 = if words[2] & PKU == 0 { words[10] & !PKRU_STATE } else { words[10] };
        Isa::detect(cpuid, xcr0.into())
    }
}
