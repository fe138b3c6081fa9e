// SPDX-License-Identifier: GPL-2.0-only

//! The counted lists in a `Reply`.

use crate::wire::{
    List, Malformed, Message,
    call::{MAX_NOTICES, MAX_STEPS, Reply, WalkStep},
};

/// The size of the fields before the lists.
const FIXED: usize = 120;

const FILE_LEN: usize = 192;

fn payload(notices: usize, steps: usize, files: usize) -> Vec<u8> {
    let mut bytes = vec![0; FIXED];
    for (count, words) in [(notices, notices), (steps, 2 * steps)] {
        bytes.extend(u16::try_from(count).unwrap().to_le_bytes());
        bytes.extend((0..words as u64).flat_map(u64::to_le_bytes));
    }
    // No filter, and no siblings.
    bytes.extend([0; 4]);
    bytes.extend(0xf0_u64.to_le_bytes());
    bytes.extend(u16::try_from(files).unwrap().to_le_bytes());
    bytes.extend(vec![0xff; files * FILE_LEN]);
    // No direct descriptor, private file or pipe, and no content.
    bytes.extend([0; 10]);
    bytes
}

#[test]
fn lists_keep_their_order_and_end_before_the_data() {
    let bytes = [payload(3, 2, 1).as_slice(), b"data"].concat();
    let reply = Reply::decode(&bytes).unwrap();
    assert!(reply.notices.iter().eq([0, 1, 2]));
    let steps = [(0, 1), (2, 3)].map(|(id, lease)| WalkStep { id, lease });
    assert!(reply.steps.iter().eq(steps));
    assert_eq!(reply.free_descriptors, 0xf0);
    assert_eq!(reply.file.map(|file| file.size()), Some(u64::MAX));
    assert_eq!(reply.data, b"data");
}

#[test]
fn the_content_is_the_end_of_the_data() {
    let bytes = [payload(0, 0, 1).as_slice(), b"outputfile"].concat();
    let with = |content_len| {
        let mut reply = Reply {
            content_len,
            ..Reply::decode(&bytes).unwrap()
        };
        reply.take_content().map(|content| (reply.data, content))
    };
    assert_eq!(with(4), Ok((&b"output"[..], &b"file"[..])));
    assert_eq!(with(0), Ok((&b"outputfile"[..], &b""[..])));
    assert_eq!(with(11), Err(Malformed));
}

#[test]
fn flags_and_created_share_eight_bytes() {
    let with = |word: u64| {
        let mut bytes = payload(0, 0, 0);
        bytes[24..32].copy_from_slice(&word.to_le_bytes());
        Reply::decode(&bytes).map(|reply| (reply.flags.bits(), reply.created))
    };
    assert_eq!(with(0x1122_3344_8102), Ok((0x8102, 0x1122_3344)));
    assert_eq!(with(1 << 48), Err(Malformed));
    assert_eq!(with(1 << 63), Err(Malformed));
}

#[test]
fn lists_are_bounded() {
    assert!(Reply::decode(&payload(0, 0, 0)).unwrap().steps.is_empty());
    assert!(Reply::decode(&payload(MAX_NOTICES, MAX_STEPS, 1)).is_ok());
    for (notices, steps, files) in [
        (MAX_NOTICES + 1, 0, 0),
        (0, MAX_STEPS + 1, 0),
        (0, 0, 2),
        (0xffff, 0, 0),
    ] {
        assert_eq!(
            Reply::decode(&payload(notices, steps, files)),
            Err(Malformed)
        );
    }
    assert_eq!(List::<u64, 2>::new(&[0; 24]), Err(Malformed));
    assert_eq!(List::<u64, 2>::new(&[0; 9]), Err(Malformed));
}

#[test]
fn a_truncated_list_is_malformed() {
    let bytes = payload(3, 2, 1);
    for len in 0..bytes.len() {
        assert_eq!(Reply::decode(&bytes[..len]), Err(Malformed), "{len}");
    }
}
