// SPDX-License-Identifier: GPL-2.0-only

//! Validation of file requests and replies.

use super::{every::Grow, file_input};
use crate::wire::{
    Flags, Records,
    codec::Field,
    file_ops::{
        FILE_FLAGS,
        InvalidFileRequest::{self, InvalidArgument, NameTooLong, UnknownCode},
        OpCode::{self, *},
        flag,
    },
    files::{FileOption, FileReply, FileRequest, HandleRelease, OperationParts, RangeLock},
};
use proptest::prelude::*;
use std::ffi::{CStr, CString};

const NEGATIVE: u64 = 1 << 63;
const SECOND: i64 = 1_000_000_000;

fn request(code: OpCode) -> FileRequest {
    FileRequest {
        code: code as u16,
        ..FileRequest::default()
    }
}

fn flagged(code: OpCode, flags: u32) -> FileRequest {
    FileRequest {
        flags,
        ..request(code)
    }
}

fn parse(
    request: FileRequest,
    [name, name2]: [Option<&CStr>; 2],
    data: &[u8],
) -> Result<(), InvalidFileRequest> {
    let groups = Records::new(&[]).unwrap();
    request
        .parse(&OperationParts {
            groups,
            name,
            name2,
            data,
        })
        .map(|_| ())
}

fn accepts(request: FileRequest, data: &[u8]) -> bool {
    parse(request, [Some(c"a"); 2], data).is_ok()
}

fn bytes<'a>(record: impl Field<'a>) -> Vec<u8> {
    let mut to = Grow(Vec::new());
    record.put(&mut to).unwrap();
    to.0
}

#[test]
fn exactly_the_known_codes_are_accepted() {
    for code in 0..=u16::MAX {
        let request = FileRequest {
            code,
            len: 1,
            ..flagged(Root, 3)
        };
        let data: &[u8] = if request.is(Release) { &[] } else { &[0; 32] };
        assert_eq!(
            parse(request, [Some(c"a"); 2], data),
            OpCode::from_number(code).map(|_| ()).ok_or(UnknownCode),
            "{code}"
        );
    }
}

#[test]
fn a_share_serves_only_reads_and_writes_of_a_valid_node() {
    for (code, pos2, options, expected) in [
        (Read, 1, Flags::from(FileOption::Shared), Ok(())),
        (Write, 1, Flags::from(FileOption::Shared), Ok(())),
        (
            Read,
            0,
            Flags::from(FileOption::Shared),
            Err(InvalidArgument),
        ),
        (
            Read,
            1 << 16,
            Flags::from(FileOption::Shared),
            Err(InvalidArgument),
        ),
        (
            Truncate,
            1,
            Flags::from(FileOption::Shared),
            Err(InvalidArgument),
        ),
        (
            Write,
            1,
            FileOption::Shared | FileOption::UnderLease,
            Err(InvalidArgument),
        ),
    ] {
        let request = FileRequest {
            handle: 1,
            pos2,
            options,
            ..flagged(code, 0)
        };
        assert_eq!(
            parse(request, [None; 2], &[]),
            expected,
            "{code:?} {pos2} {options:?}"
        );
    }
}

#[test]
fn entry_names_stay_in_their_directory() {
    let [longest, too_long] = [255, 256].map(|len| CString::new(vec![b'x'; len]).unwrap());
    let invalid = [
        None,
        Some(c""),
        Some(c"."),
        Some(c".."),
        Some(c"/"),
        Some(c"a/b"),
    ]
    .map(|name| (name, Err(InvalidArgument)));
    let others = [
        (Some(c"..."), Ok(())),
        (Some(&*longest), Ok(())),
        (Some(&*too_long), Err(NameTooLong)),
    ];
    for (name, expected) in invalid.into_iter().chain(others) {
        for code in [
            Lookup, Create, Mkdir, Mknod, Symlink, Link, Unlink, Rmdir, Rename,
        ] {
            assert_eq!(parse(request(code), [name, Some(c"a")], &[]), expected);
        }
        assert_eq!(parse(request(Rename), [Some(c"a"), name], &[]), expected);
        let as_target = parse(request(Symlink), [Some(c"a"), name], &[]);
        assert_eq!(as_target.is_ok(), name.is_some_and(|name| !name.is_empty()));
    }
}

#[test]
fn negative_offsets_are_refused() {
    let check = |codes: &[OpCode], field: fn(&mut FileRequest) -> &mut u64| {
        for &code in codes {
            for value in [NEGATIVE - 1, NEGATIVE] {
                let mut request = request(code);
                *field(&mut request) = value;
                assert_eq!(accepts(request, &[]), value < NEGATIVE, "{code:?}");
            }
        }
    };
    check(
        &[Read, Write, Readdir, Fsync, Fallocate, Copy, Clone],
        |request| &mut request.pos,
    );
    check(&[Copy, Clone], |request| &mut request.pos2);
    check(&[Truncate, Fsync, Fallocate, Copy, Clone], |request| {
        &mut request.len
    });
}

#[test]
fn flags_sizes_and_times_are_bounded() {
    assert!(accepts(flagged(Setxattr, 3), &[0; 65_536]));
    assert!(!accepts(flagged(Setxattr, 3), &[0; 65_537]));
    assert!(!accepts(flagged(Setxattr, 4), &[]));
    assert!(!accepts(request(Setflags), &[0; FILE_FLAGS - 1]));
    assert!(!accepts(flagged(Seek, 2), &[]));
    for (nanoseconds, valid) in [
        (-1, false),
        (SECOND - 1, true),
        (SECOND, false),
        (libc::UTIME_NOW, true),
        (libc::UTIME_OMIT, true),
    ] {
        let mut request = request(Utimes);
        request.times.mtime.nanoseconds = nanoseconds;
        assert_eq!(accepts(request, &[]), valid, "{nanoseconds}");
    }
}

#[test]
fn only_content_operations_on_a_handle_run_under_a_lease() {
    for (code, handle, valid) in [(Write, 1, true), (Write, 0, false), (Chmod, 1, false)] {
        let request = FileRequest {
            handle,
            options: Flags::from(FileOption::UnderLease),
            ..request(code)
        };
        assert_eq!(accepts(request, &[]), valid);
    }
}

#[test]
fn only_a_restoring_write_keeps_valid_times() {
    for (code, options, nanoseconds, valid) in [
        (Write, Flags::from(FileOption::Restore), 0, true),
        (
            Write,
            Flags::from(FileOption::Restore),
            1_000_000_000,
            false,
        ),
        (Write, Flags::none(), 0, false),
        (Chmod, Flags::from(FileOption::Restore), 0, false),
    ] {
        let mut request = FileRequest {
            handle: 1,
            options: options | FileOption::KeepTimes,
            ..request(code)
        };
        request.times.mtime.nanoseconds = nanoseconds;
        assert_eq!(accepts(request, &[]), valid);
    }
}

#[test]
fn locks_and_releases_are_validated() {
    let lock = RangeLock::default();
    for bad in [
        RangeLock { start: 1, ..lock },
        RangeLock {
            end: NEGATIVE,
            ..lock
        },
        RangeLock { kind: 3, ..lock },
        RangeLock {
            pid: i32::MIN,
            ..lock
        },
    ] {
        assert!(!accepts(request(Lock), &bytes(bad)), "{bad:?}");
    }
    assert!(!accepts(request(Lock), &[0; 33]));
    assert!(!accepts(
        flagged(Lock, flag::LOCK_TEST | flag::LOCK_FLOCK),
        &bytes(lock)
    ));

    let release = |keep| {
        bytes(HandleRelease {
            keep,
            ..HandleRelease::default()
        })
    };
    assert!(accepts(request(Release), &[0, 2].map(release).concat()));
    assert!(!accepts(request(Release), &[0, 3].map(release).concat()));
    assert!(!accepts(request(Release), &release(0)[1..]));
}

#[test]
fn changes_need_a_slot_and_write_access() {
    let changes = [
        Create,
        Tmpfile,
        Write,
        Fallocate,
        Copy,
        Clone,
        Mkdir,
        Mknod,
        Symlink,
        Link,
        Unlink,
        Rmdir,
        Rename,
        Chmod,
        Chown,
        Utimes,
        Truncate,
        Setxattr,
        Removexattr,
        Setflags,
    ];
    for change in changes.map(request).into_iter().chain([
        flagged(Open, 1),
        flagged(Open, 2),
        flagged(Lease, flag::LEASE_WRITE),
    ]) {
        assert!(
            change.needs_slot() && change.needs_write_access(),
            "{}",
            change.code
        );
    }
    for stateful in [Open, Lease, Lock, Duplicate, Withdraw].map(request) {
        assert!(stateful.needs_slot() && !stateful.needs_write_access());
    }
    // A slot cannot replay data.
    for code in [
        Read, Readdir, Readlink, Statfs, Getxattr, Listxattr, Getflags, Poll,
    ] {
        assert!(!request(code).needs_slot(), "{code:?}");
    }
    assert!(!flagged(Lock, flag::LOCK_TEST).needs_slot());
}

#[test]
fn results_must_fit_the_request() {
    for (request, result, [sent, room, received], valid) in [
        (request(Read), 4, [0, 8, 4], true),
        (request(Read), 5, [0, 8, 4], false),
        (request(Read), 9, [0, 8, 9], false),
        (request(Write), 4, [4, 0, 0], true),
        (request(Write), 5, [4, 0, 0], false),
        (request(Getxattr), 100, [0; 3], true),
        (request(Getxattr), 1 << 31, [0; 3], false),
        (request(Statfs), 8, [0, 8, 8], true),
        (request(Statfs), 8, [0, 8, 4], false),
        (request(Copy), 1, [0; 3], false),
        (request(Chmod), 1, [0; 3], false),
        (request(Chmod), -511, [0; 3], true),
        (request(Chmod), -513, [0; 3], false),
        (request(Chmod), FileReply::NO_SESSION, [0; 3], true),
        (request(Lock), FileReply::CANCELLED, [0; 3], false),
        (
            flagged(Lock, flag::LOCK_WAIT),
            FileReply::CANCELLED,
            [0; 3],
            true,
        ),
        // These lack the handle or the directory.
        (request(Open), 0, [0; 3], false),
        (request(Create), 0, [0; 3], false),
        (request(Root), 0, [0; 3], false),
    ] {
        let reply = FileReply {
            result,
            ..FileReply::default()
        };
        assert_eq!(
            reply.check(&request, sent, room, received).is_ok(),
            valid,
            "code {}, result {result}",
            request.code
        );
    }
}

#[test]
fn descriptions_are_validated() {
    let mut good = FileReply::default();
    (good.found.attr.mode, good.found.handle, good.found.lease) = (libc::S_IFREG, 1, 2);
    assert!(good.check(&request(Lookup), 0, 0, 0).is_ok());
    let defects: [fn(&mut FileReply); 10] = [
        |reply| reply.found.handle = 0,
        |reply| reply.found.lease = 3,
        |reply| reply.found.attr.mode = libc::S_IFDIR,
        |reply| reply.found.attr.mode = libc::S_IFLNK,
        |reply| reply.found.attr.size = NEGATIVE,
        |reply| reply.target.attr.mode = 0o644,
        |reply| reply.target.attr.times.ctime.nanoseconds = SECOND,
        |reply| reply.target.attr.btime.nanoseconds = -1,
        |reply| reply.pos = NEGATIVE,
        |reply| reply.time = -1,
    ];
    for (index, damage) in defects.iter().enumerate() {
        let mut reply = good;
        damage(&mut reply);
        assert!(reply.check(&request(Lookup), 0, 0, 0).is_err(), "{index}");
    }
}

proptest! {
    #[test]
    fn accepted_input_is_safe(
        mut input in prop::collection::vec(
            prop_oneof![Just(0), Just(b'.'), Just(b'/'), any::<u8>()],
            1..200,
        ),
    ) {
        for code in 0..64 {
            input[0] = code;
            let _ = file_input::request(&input);
            let _ = file_input::reply(&input);
        }
    }
}
