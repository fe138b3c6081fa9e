// SPDX-License-Identifier: GPL-2.0-only

//! Changes of memory, byte for byte.
//!
//! A change is an address, a length and so many bytes, all in one page. Only bytes that differ travel: what somebody
//! else has written beside them meanwhile stays.

use super::{
    codec::{
        Field,
        Reader, //
    },
    Full,
    Malformed,
    Put,
    Wire,
    PAGE, //
};

/// The position of a change, which its contents follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(check = Self::is_within_page)]
pub struct ChangeHead {
    /// The user address.
    addr: u64,
    /// The number of bytes; not 0. They all lie within one page.
    len: u32,
}

impl ChangeHead {
    fn is_within_page(&self) -> bool {
        (1..=PAGE - self.addr as usize % PAGE).contains(&(self.len as usize))
    }
}

/// The most bytes that the changes of one page take: every other byte differs.
pub const MOST: usize = PAGE / 2 * (ChangeHead::MIN + 1);

/// Changes, one after the other, up to the end of the message; only the last field can be this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changes<'a> {
    bytes: &'a [u8],
}

impl<'a> Changes<'a> {
    /// The changes whose encoded bytes these are.
    pub fn new(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut rest = Reader::new(bytes);
        while rest.end().is_err() {
            take(&mut rest)?;
        }
        Ok(Self { bytes })
    }

    /// The address and the new content of each.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &'a [u8])> {
        let mut rest = Reader::new(self.bytes);
        core::iter::from_fn(move || take(&mut rest).ok())
    }
}

/// Takes the next change.
fn take<'a>(from: &mut Reader<'a>) -> Result<(u64, &'a [u8]), Malformed> {
    let ChangeHead { addr, len } = from.get()?;
    Ok((addr, from.take(len as usize)?))
}

impl<'a> Field<'a> for Changes<'a> {
    const MIN: usize = 0;
    const TAKES_REST: bool = true;
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static super::schema::Schema = <&[u8]>::SCHEMA;

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Self::new(from.rest())
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        to.put(self.bytes)
    }
}

/// Appends a change: `data` is what is at `addr` then.
pub fn put(addr: u64, data: &[u8], to: &mut dyn Put) -> Result<(), Full> {
    let len = u32::try_from(data.len()).map_err(|_| Full)?;
    ChangeHead { addr, len }.put(to)?;
    to.put(data)
}

/// Appends what has changed of a page at `addr`.
pub fn compare(
    addr: u64,
    old: &[u8; PAGE],
    new: &[u8; PAGE],
    to: &mut dyn Put,
) -> Result<(), Full> {
    if old == new {
        return Ok(());
    }
    let mut at = 0;
    while let Some(run) = next_run(old, new, at) {
        at = run.end;
        put(addr + run.start as u64, new.get(run).ok_or(Full)?, to)?;
    }
    Ok(())
}

/// The next bytes that differ, from `from` on.
fn next_run(old: &[u8; PAGE], new: &[u8; PAGE], from: usize) -> Option<core::ops::Range<usize>> {
    let differs = |at: &usize| old.get(*at) != new.get(*at);
    let start = (from..PAGE).find(differs)?;
    let end = (start..PAGE).find(|at| !differs(at)).unwrap_or(PAGE);
    Some(start..end)
}
