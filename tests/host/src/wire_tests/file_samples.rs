// SPDX-License-Identifier: GPL-2.0-only

//! An oMFS request and a reply, in which no two fields are the same.

use crate::wire::{
    Flags,
    files::{
        FileAttributes, FileDescription, FileReply, FileRequest, FileTime, FileTimes, HandleRelease,
    },
};

fn time(seconds: i64) -> FileTime {
    FileTime {
        seconds,
        nanoseconds: seconds + 1,
    }
}

fn times(from: i64) -> FileTimes {
    FileTimes {
        atime: time(from),
        mtime: time(from + 2),
        ctime: time(from + 4),
    }
}

pub(super) fn file_request() -> FileRequest {
    FileRequest {
        code: 1,
        umask: 2,
        flags: 3,
        at: [4; 8],
        to: [5; 8],
        handle: 6,
        handle2: 7,
        pos: 8,
        pos2: 9,
        len: 10,
        mode: 11,
        rdev: 12,
        uid: 13,
        gid: 14,
        times: times(20),
        options: Flags::from_bits(15),
        exempt: [16; 4],
        release: HandleRelease {
            handle: 17,
            keep: 18,
            has_times: 19,
            watches: 0,
            times: times(30),
        },
    }
}

pub(super) fn file_reply() -> FileReply {
    let attr = FileAttributes {
        device: 40,
        ino: 1,
        size: 2,
        blocks: 3,
        times: times(20),
        btime: time(30),
        mode: 4,
        nlink: 5,
        uid: 6,
        gid: 7,
        rdev: 8,
        blksize: 9,
        attributes: 10,
        flags: 11,
    };
    FileReply {
        result: -1,
        pos: 12,
        ticket: 13,
        time: 14,
        before: time(41),
        object: [15; 8],
        target: FileDescription {
            attr,
            handle: 16,
            lease: 17,
        },
        found: FileDescription {
            attr,
            handle: 18,
            lease: 19,
        },
    }
}
