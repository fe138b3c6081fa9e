// SPDX-License-Identifier: GPL-2.0-only

//! Fault injection points for tests: `/proc/hpc/admin/fault`.
//!
//! Writing the name of a [`Point`] arms it once, and a number after the name arms it that many
//! times. Without `CONFIG_OPENMOSIX_FAULT_INJECTION` the file does not exist and [`hit`] is a
//! no-op.

use kernel::prelude::*;

/// Declares the points, each with its identifier and its name in `/proc`.
macro_rules! points {
    ( $( $(#[$meta:meta])* $point:ident = $name:literal; )* ) => {
        /// A fault injection point.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Point {
            $( $(#[$meta])* $point, )*
        }

        #[cfg_attr(not(CONFIG_OPENMOSIX_FAULT_INJECTION), allow(dead_code, reason = "only tests use it"))]
        impl Point {
            /// All points.
            pub(crate) const ALL: &'static [Point] = &[$( Point::$point, )*];

            /// Returns the name in `/proc`.
            pub(crate) const fn name(self) -> &'static str {
                match self {
                    $( Point::$point => $name, )*
                }
            }
        }
    };
}

points! {
    /// This node connects to a peer.
    Dial = "dial";
    /// A frame is sent.
    Send = "send";
    /// A frame is received.
    Receive = "receive";
    /// The socket of a process breaks.
    Break = "break";
    /// The keys of a connection are due for renewal.
    Renew = "renew";
    /// Step 1 at the source: `Prepare` is sent.
    DepartPrepare = "depart-prepare";
    /// Step 2 at the source: memory is copied.
    DepartCopy = "depart-copy";
    /// Step 4 at the source, before it sends `Commit`.
    DepartCommit = "depart-commit";
    /// Step 4 at the source, after it has sent `Commit` and before the target replies.
    DepartCommitted = "depart-committed";
    /// Step 1 at the target: `Prepare` is received.
    ArrivePrepare = "arrive-prepare";
    /// Step 2 at the target: memory arrives.
    ArriveCopy = "arrive-copy";
    /// The receiver of memory opens its lanes.
    OpenLanes = "open-lanes";
    /// A frame arrives on a lane.
    Lane = "lane";
    /// Step 2 at the target: the image is installed.
    ArriveInstall = "arrive-install";
    /// Step 4 at the target, before it takes ownership of the process.
    ArriveCommit = "arrive-commit";
    /// Step 4 at the target, after it has taken ownership of the process.
    ArriveCommitted = "arrive-committed";
    /// The page stream of a start is attached, while the guest may already run.
    StartJoin = "start-join";
    /// Home gives up its copy of a process whose guest already runs.
    StartCommit = "start-commit";
    /// A guest that leaves its node sends its memory.
    LeaveCopy = "leave-copy";
    /// Home runs out of memory while a process returns.
    ReturnMemory = "return-memory";
    /// A page is fetched from the peer.
    Fetch = "fetch";
    /// Home does not answer a guest's request for the pages of a file.
    FetchStall = "fetch-stall";
    /// An operation that is retried on `ENOMEM` runs out of memory.
    Memory = "memory";
    /// A guest creates its side of a thread or a child.
    Clone = "birth";
    /// A guest's system call arrives at home.
    Call = "call";
    /// Home replays an entry of a journal.
    Replay = "replay";
    /// Home writes back pages of a delegated mapping.
    Writeback = "writeback";
    /// The file server drops the connection instead of replying to a change.
    FileReply = "file-reply";
    /// The file server is short of memory for a client's writeback.
    FileWriteback = "file-writeback";
    /// The file server cannot write a client's changes to its disk.
    FileCommit = "file-commit";
    /// The file server's disk takes another second for a client's changes.
    FileSlowCommit = "file-slow-commit";
    /// The file server no longer has the file that a client has looked up.
    FileVanish = "file-vanish";
    /// A frozen process sends its memory to a checkpoint tool.
    CheckpointCopy = "checkpoint-copy";
    /// A restarted process receives its memory.
    RestartCopy = "restart-copy";
}

#[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
mod armed {
    use super::*;
    use kernel::sync::atomic::{
        Atomic,
        Relaxed, //
    };

    const POINTS: usize = Point::ALL.len();

    /// The remaining failures of each point.
    static ARMED: [Atomic<u32>; POINTS] = [const { Atomic::new(0) }; POINTS];

    fn counter(point: Point) -> Option<&'static Atomic<u32>> {
        ARMED.get(point as usize)
    }

    /// Fails with `EIO` and decrements the count if the point is armed.
    pub(crate) fn hit(point: Point) -> Result {
        let Some(counter) = counter(point) else {
            return Ok(());
        };
        let mut left = counter.load(Relaxed);
        while left > 0 {
            match counter.cmpxchg(left, left - 1, Relaxed) {
                Ok(_) => {
                    pr_info!("fault: {} fails\n", point.name());
                    return Err(EIO);
                }
                Err(now) => left = now,
            }
        }
        Ok(())
    }

    /// Returns the remaining failures of a point.
    pub(crate) fn armed(point: Point) -> u32 {
        counter(point).map_or(0, |counter| counter.load(Relaxed))
    }

    /// Parses a name and an optional count, and arms that point.
    pub(crate) fn arm(text: &[u8]) -> Result {
        let text = core::str::from_utf8(text).map_err(|_| EINVAL)?;
        let mut words = text.split_ascii_whitespace();
        let name = words.next().ok_or(EINVAL)?;
        let count = match words.next() {
            Some(count) => count.parse().map_err(|_| EINVAL)?,
            None => 1,
        };
        let known = |point: &&Point| point.name() == name;
        let point = *Point::ALL.iter().find(known).ok_or(ENOENT)?;
        if words.next().is_some() {
            return Err(EINVAL);
        }
        counter(point).ok_or(ENOENT)?.store(count, Relaxed);
        Ok(())
    }
}

#[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
pub(crate) use armed::{
    arm,
    armed,
    hit, //
};

/// Does not fail.
#[cfg(not(CONFIG_OPENMOSIX_FAULT_INJECTION))]
#[inline(always)]
pub(crate) fn hit(_: Point) -> Result {
    Ok(())
}

#[cfg(all(CONFIG_OPENMOSIX_KUNIT_TEST, CONFIG_OPENMOSIX_FAULT_INJECTION))]
#[kunit_tests(openmosix_fault)]
mod tests {
    use super::*;

    #[test]
    fn a_point_fails_as_often_as_it_is_armed() -> Result {
        let point = Point::ReturnMemory;
        assert_eq!(hit(point), Ok(()));
        arm(b"return-memory 2\n")?;
        assert_eq!(armed(point), 2);
        assert_eq!(hit(Point::ArriveCopy), Ok(()));
        assert_eq!(hit(point), Err(EIO));
        assert_eq!(armed(point), 1);
        assert_eq!(hit(point), Err(EIO));
        assert_eq!(hit(point), Ok(()));
        arm(b"return-memory")?;
        assert_eq!(armed(point), 1);
        arm(b"return-memory 0")?;
        assert_eq!(hit(point), Ok(()));
        Ok(())
    }

    #[test]
    fn every_point_can_be_armed_by_its_name() -> Result {
        for point in Point::ALL {
            arm(point.name().as_bytes())?;
            assert_eq!(Point::ALL.iter().map(|point| armed(*point)).sum::<u32>(), 1);
            assert_eq!(hit(*point), Err(EIO));
        }
        Ok(())
    }

    #[test]
    fn what_is_no_order_arms_nothing() {
        assert_eq!(arm(b""), Err(EINVAL));
        assert_eq!(arm(b"no-such-point"), Err(ENOENT));
        assert_eq!(arm(b"fetch often"), Err(EINVAL));
        assert_eq!(arm(b"fetch -1"), Err(EINVAL));
        assert_eq!(arm(b"fetch 1 2"), Err(EINVAL));
        assert_eq!(arm(b"\xff"), Err(EINVAL));
        assert!(Point::ALL.iter().all(|point| armed(*point) == 0));
    }
}
