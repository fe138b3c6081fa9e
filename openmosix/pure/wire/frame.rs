// SPDX-License-Identifier: GPL-2.0-only

//! The frames of an authenticated connection.
//!
//! ```text
//!  0       4       6       8      12      16              24
//!  | len   | kind  | flags | epoch | got   | seq           | payload, len bytes
//! ```

use super::{
    checkpoint::{
        MAX_QUEUED,
        QUEUED_INFO, //
    },
    codec::{
        Malformed,
        Reader, //
    },
    control::HostName,
    files::GROUPS,
    gossip::{
        VectorRecord,
        VECTORS, //
    },
    journal::MAX_DEFERRED_BYTES,
    prepare::TEXT,
    BULK, //
};

/// The space for fixed fields in addition to bulk data.
const FIELDS: usize = 64 << 10;

/// Declares the kinds of frames, each with its name, number and maximum payload length.
macro_rules! kinds {
    ( $( $(#[$meta:meta])* $name:ident = $number:literal, max $max:expr; )* ) => {
        /// The kind of a frame.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u16)]
        pub enum Kind {
            $( $(#[$meta])* $name = $number, )*
        }

        impl Kind {
            /// All kinds, in the order of their numbers.
            #[cfg(not(CONFIG_OPENMOSIX))]
            pub const ALL: &'static [Kind] = &[$( Kind::$name, )*];

            /// Returns the kind with this number, if there is one.
            pub const fn from_number(number: u16) -> Option<Self> {
                match number {
                    $( $number => Some(Kind::$name), )*
                    _ => None,
                }
            }

            /// Returns the maximum payload length in bytes.
            pub const fn max_len(self) -> usize {
                match self {
                    $( Kind::$name => $max, )*
                }
            }

            /// Returns the name of the kind.
            #[cfg(not(CONFIG_OPENMOSIX))]
            pub const fn name(self) -> &'static str {
                match self {
                    $( Kind::$name => stringify!($name), )*
                }
            }
        }
    };
}

kinds! {
    // Between nodes.

    /// Requests an immediate `Pong`.
    Ping = 0x0001, max 0;
    /// The sender leaves the cluster.
    Leave = 0x0002, max 0;
    /// The sender's information about nodes.
    Gossip = 0x0003, max 8 + VECTORS * VectorRecord::SIZE;
    /// The reply to `Ping`.
    Pong = 0x0004, max 0;
    /// The connection is idle and can be reused.
    Free = 0x0005, max 0;
    /// The sender's host name.
    HostName = 0x0006, max HostName::LONGEST;

    // Admission of a process.

    /// Asks the target to admit a process.
    Prepare = 0x0010, max 256;
    /// The target admits the process.
    Ready = 0x0011, max 44;
    /// The target refuses the process.
    Refused = 0x0012, max 2 + TEXT;
    /// Binds a page stream, or a thread's call stream, to its process.
    Join = 0x0013, max 20;

    /// Requests the peer's clocks.
    ClockRequest = 0x0014, max 0;
    /// The reply to `ClockRequest`.
    Clock = 0x0015, max 24;

    // The image of a process.

    /// An image follows.
    ImageStart = 0x0020, max 0;
    /// The fields of the address space other than its mappings.
    Mm = 0x0021, max 512;
    /// Mappings of the address space.
    Vmas = 0x0023, max BULK;
    /// Pages with their contents.
    Pages = 0x0024, max BULK + FIELDS;
    /// The registers.
    Cpu = 0x0025, max 32 << 10;
    /// Signal mask and actions.
    Signals = 0x0026, max 4 << 10;
    /// The remaining state of the task.
    Task = 0x0027, max 1024;
    /// Ends the image.
    ImageEnd = 0x0028, max 64;
    /// The image is installed.
    Installed = 0x0029, max 16;
    /// Pages that are all zeros.
    Zeros = 0x002a, max 16;
    /// The state of one thread.
    Thread = 0x002b, max 33 << 10;
    /// Guard regions of the address space.
    Guards = 0x002c, max 16 * super::image::GUARDS;

    // Redirect of ownership.

    /// Transfers ownership of the process to the receiver.
    Commit = 0x0030, max 16;
    /// The reply to `Commit`.
    Committed = 0x0031, max 16;
    /// Cancels the migration.
    Abort = 0x0032, max 2 + TEXT;

    // Between a guest and its deputy.

    /// Asks home to execute a system call.
    Call = 0x0040, max BULK + FIELDS;
    /// The reply to `Call`.
    Reply = 0x0041, max BULK + FIELDS;
    /// A signal to deliver. A guest that leaves returns undelivered ones to home.
    Signal = 0x0042, max 512;
    /// Asks the guest to pause.
    Pause = 0x0043, max 0;
    /// The guest has paused.
    Paused = 0x0044, max 32;
    /// Lets the guest run.
    Resume = 0x0045, max 16;
    /// Asks the guest to leave its node.
    Recall = 0x0046, max 16;
    /// The thread has stopped to leave its node, and its image follows.
    Quiesced = 0x0047, max 64;
    /// Invalidates pages of a mapped file.
    Stale = 0x0048, max 24;
    /// CPU time, memory and page faults.
    Usage = 0x0049, max 72;
    /// Ends the guest immediately.
    Kill = 0x004a, max 0;
    /// A fault of the program that has no handler.
    Fault = 0x004c, max 256;
    /// Asks home to migrate the guest elsewhere.
    Evict = 0x004d, max 16;
    /// Requests the memory of a quiesced process.
    MemoryRequest = 0x0050, max 0;
    /// The pid of a guest's child at home.
    Forked = 0x0051, max 4;
    /// Calls that the guest has completed on its own.
    Journal = 0x0053, max FIELDS;
    /// Has the guest read or write at a file's server.
    Redirect = 0x0054, max 32;
    /// The result of `Redirect`.
    Transferred = 0x0055, max 16;
    /// Home needs a write again, with its data.
    Declined = 0x0056, max 0;
    /// Appends that the guest has completed on its own.
    Writes = 0x0057, max 8 + MAX_DEFERRED_BYTES;
    /// Asks home to evaluate the seccomp filters for a call.
    FilterQuery = 0x0058, max 68;
    /// The reply to `FilterQuery`.
    FilterReply = 0x0059, max 68;

    // Pages.

    /// Requests copies of the guest's pages.
    Fetch = 0x0060, max 16;
    /// The requested pages are unavailable.
    NoPage = 0x0061, max 16;
    /// Reads bytes of user memory.
    Peek = 0x0062, max 16;
    /// The reply to `Peek`.
    Bytes = 0x0063, max BULK + FIELDS;
    /// Writes bytes of user memory.
    Poke = 0x0064, max BULK + FIELDS;
    /// Acknowledges a request.
    Done = 0x0065, max 16;
    /// Requests the guest's resource usage.
    UsageRequest = 0x0066, max 8;
    /// Requests pages of a mapped file.
    FetchFile = 0x0067, max 40;
    /// Requests the next pages of shared memory.
    FetchShared = 0x0068, max 24;
    /// Ends the guest, but keeps its shared memory.
    Terminate = 0x0069, max 0;

    // Files.

    /// Requests a file operation.
    Operation = 0x0080, max BULK + 4 * GROUPS + FIELDS;
    /// The reply to `Operation`.
    Outcome = 0x0081, max BULK + FIELDS;
    /// Cancels a wait for a lock.
    Cancel = 0x0082, max 0;

    // Between a tool and a process, on `/proc/PID/image`.
    /// Asks the process to stop all its threads.
    Freeze = 0x0090, max 0;
    /// The process serves requests.
    Frozen = 0x0091, max 64;
    /// Requests the state of the process other than its memory.
    HeadRequest = 0x0092, max 0;
    /// The signals that are pending for the process.
    SharedSignals = 0x0093, max MAX_QUEUED * QUEUED_INFO;
    /// The state of a thread that a migration leaves at home.
    HomeState = 0x0094, max 256 + MAX_QUEUED * QUEUED_INFO;
    /// Requests part of a mapped file.
    BackingRequest = 0x0095, max 24;
    /// The reply to `BackingRequest`.
    BackingData = 0x0096, max BULK + 256;
    /// Has the process make a system call.
    RemoteCall = 0x0097, max BULK + 256;
    /// The reply to `RemoteCall` and `ForkRequest`.
    CallResult = 0x0098, max BULK + 256;
    /// Has the process create a child.
    ForkRequest = 0x0099, max 12;
    /// Asks for a signal on an event of the process.
    Subscribe = 0x009a, max 8;
    /// The process no longer serves the tool.
    Failure = 0x009b, max 256;
    /// Requests the sandbox of a thread or of an open file.
    SandboxRequest = 0x00a0, max 8;
    /// The reply to `SandboxRequest`.
    SandboxState = 0x00a1, max 64 << 10;
    /// Requests a layer of a Landlock domain.
    LayerRequest = 0x00a2, max 12;
    /// A rule of that layer.
    LayerRule = 0x00a3, max (8 << 10) + 64;
    /// The rest of that layer.
    LayerEnd = 0x00a4, max 64;
    /// Requests a seccomp filter.
    ProgramRequest = 0x00a5, max 8;
    /// The reply to `ProgramRequest`.
    FilterProgram = 0x00a6, max (32 << 10) + 4;
    /// The sandbox of the next thread of an image.
    ConfineThread = 0x00a7, max 20;
    /// The sandbox of the files that the next calls create.
    ConfineFiles = 0x00a8, max 12;
    /// Requests the state of a socket that no system call reports.
    SocketRequest = 0x00b2, max 4;
    /// The reply to `SocketRequest`.
    HiddenState = 0x00b3, max 44;
    /// Makes the process the peer of a Unix socket.
    BecomePeer = 0x00b4, max 4;
    /// Has the process create a zombie that leads a session.
    ForkLeader = 0x00b5, max 8;
}

/// The header that precedes each payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The kind of the frame.
    pub kind: Kind,
    /// Bytes of payload.
    pub len: u32,
    /// The migration to which the frame belongs. Frames of an old migration are dropped.
    pub epoch: u32,
    /// The number of frames that the sender has received on a [resumable](super::resume)
    /// connection, otherwise 0.
    pub received: u32,
    /// Pairs requests with replies.
    pub seq: u64,
}

impl Header {
    /// Bytes on the wire.
    pub const SIZE: usize = 24;

    /// Returns the encoded header.
    pub fn encode(&self) -> [u8; Self::SIZE] {
        let fields = u128::from(self.len)
            | u128::from(self.kind as u16) << 32
            | u128::from(self.epoch) << 64
            | u128::from(self.received) << 96;
        let mut bytes = [0; Self::SIZE];
        let (head, seq) = bytes.split_at_mut(16);
        head.copy_from_slice(&fields.to_le_bytes());
        seq.copy_from_slice(&self.seq.to_le_bytes());
        bytes
    }

    /// Reads and checks a header.
    pub fn decode(bytes: &[u8; Self::SIZE]) -> Result<Self, Malformed> {
        let mut from = Reader::new(bytes);
        let len: u32 = from.get()?;
        let kind: u16 = from.get()?;
        let flags: u16 = from.get()?;
        let epoch: u32 = from.get()?;
        let received: u32 = from.get()?;
        let seq: u64 = from.get()?;
        let kind = Kind::from_number(kind).ok_or(Malformed)?;
        if flags != 0 || len as usize > kind.max_len() {
            return Err(Malformed);
        }
        Ok(Self {
            kind,
            len,
            epoch,
            received,
            seq,
        })
    }
}
