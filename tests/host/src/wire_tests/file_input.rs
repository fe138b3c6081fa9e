// SPDX-License-Identifier: GPL-2.0-only

//! Feeds arbitrary bytes to the validation of file requests and replies. Shared with the fuzzer.

use crate::wire::{
    Malformed, Records,
    codec::{Field, Reader},
    file_ops::{EntryOp, FileOp, HandleOp, ObjectOp, OpCode},
    files::{FileReply, FileRequest, OperationParts},
};
use std::ffi::CStr;

/// Builds a record from a count and that many (word, value) pairs. All other words are zero, so
/// that short inputs pass the first checks.
fn sparse<T: for<'a> Field<'a>>(from: &mut Reader<'_>) -> Result<T, Malformed> {
    let mut bytes = vec![0; T::MIN];
    for _ in 0..from.get::<u8>()? % 16 {
        let (index, value) = (from.get::<u8>()?, from.take(4)?);
        if let Some(word) = bytes.as_chunks_mut::<4>().0.get_mut(usize::from(index)) {
            word.copy_from_slice(value);
        }
    }
    Reader::new(&bytes).get()
}

fn file_request(from: &mut Reader<'_>) -> Result<FileRequest, Malformed> {
    let code = u16::from(from.get::<u8>()? % 64);
    Ok(FileRequest {
        code,
        ..sparse(from)?
    })
}

fn assert_component(name: &CStr) {
    let name = name.to_bytes();
    assert!(!matches!(name, b"" | b"." | b"..") && !name.contains(&b'/') && name.len() <= 255);
}

/// Parses a request, two names and data. Panics if an unsafe request is accepted.
pub(crate) fn request(bytes: &[u8]) -> Result<(), Malformed> {
    let mut from = Reader::new(bytes);
    let request = file_request(&mut from)?;
    let mut data = from.rest();
    let [name, name2] = [(); 2].map(|()| {
        let name = CStr::from_bytes_until_nul(data).ok()?;
        data = data.get(name.count_bytes() + 1..)?;
        Some(name)
    });
    let parts = OperationParts {
        groups: Records::new(&[])?,
        name,
        name2,
        data,
    };
    match request.parse(&parts).map_err(|_| Malformed)? {
        FileOp::Entry(name, op) => {
            assert_component(name);
            if let EntryOp::Rename { new_name, .. } = op {
                assert_component(new_name);
            }
        }
        FileOp::Handle(HandleOp::Read { pos } | HandleOp::Write { pos, .. }) => assert!(pos >= 0),
        FileOp::Handle(HandleOp::Truncate { size })
        | FileOp::Object(ObjectOp::Truncate { size }) => assert!(size >= 0),
        FileOp::Handle(HandleOp::Lock { lock, .. }) => assert!(lock.start <= lock.end),
        _ => {}
    }
    Ok(())
}

/// Checks a reply against a request and three sizes. Panics if an unsafe reply is accepted.
pub(crate) fn reply(bytes: &[u8]) -> Result<(), Malformed> {
    let mut from = Reader::new(bytes);
    let request = file_request(&mut from)?;
    let reply: FileReply = sparse(&mut from)?;
    let [sent, room, received] = from.get::<[u8; 3]>()?;
    reply.check(&request, sent.into(), room.into(), received.into())?;
    assert!(received <= room && reply.result >= FileReply::NO_SESSION);
    assert!(!request.is(OpCode::Read) || reply.result <= received.into());
    assert!(!request.is(OpCode::Write) || reply.result <= sent.into());
    for file in [reply.target, reply.found] {
        assert!(i64::try_from(file.attr.size).is_ok() && (file.lease == 0 || file.handle != 0));
    }
    Ok(())
}
