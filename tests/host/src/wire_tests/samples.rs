// SPDX-License-Identifier: GPL-2.0-only

//! One message of each kind, in which no two fields are the same.

use super::{
    every::{Grow, encode},
    file_samples::{file_reply, file_request},
    journal,
};

const OWNER: SandboxOwner = SandboxOwner {
    thread: 1,
    descriptor: 2,
};
use crate::wire::{
    Code, Flags, Kind, List, PAGE, Records, Table,
    access::{Access, AccessFlag, Accessed, Update},
    bypass,
    call::{
        Call, CallFlag, CallTotals, Handover, LookupScope, MemoryUsage, Reply, ReplyFlag,
        ResourceLimits,
    },
    changes::{Changes, put},
    checkpoint::{
        BackingData, BackingRequest, BecomePeer, CallProgress, CallResult, ConfineFiles,
        ConfineThread, Failure, FilterProgram, ForkLeader, ForkRequest, Freeze, Frozen,
        HeadRequest, HiddenState, HomeState, LayerEnd, LayerRequest, LayerRule, ProgramRequest,
        ProgressKind, QUEUED_INFO, RemoteCall, RestartRecord, SandboxOwner, SandboxRequest,
        SandboxState, SharedSignals, SocketRequest, Subscribe,
    },
    codec::decode,
    control::{Free, HostName, Leave, Ping, Pong, Sleep, SleepNoted},
    direct::{Declined, DirectAccess, DirectFile, Redirect, Transferred},
    files::{Cancel, Operation, OperationFlag, Outcome},
    gossip::{Gossip, GossipFlag},
    image::{
        Cpu, Guards, ImageEnd, ImageStart, Installed, Mm, REGISTERS, Signals, Task, TaskRecord,
        Thread, Vmas,
    },
    journal::Journal,
    life::{
        Evict, Fault, Forked, HomeNeed, Kill, MemoryRequest, Pause, Paused, Quiesced, Recall,
        Resume, Signal, Stale, Usage,
    },
    pages::{
        Bytes, CancelMemory, Done, EvictRefused, Fetch, FetchFile, FetchShared, FileRef, NoPage,
        NoPageCause, Pages, Peek, Poke, PokeKind, SetClocks, Terminate, UsageRequest, Zeros,
    },
    pipes::PipeReturn,
    prepare::{
        Abort, Allocate, Clock, ClockRequest, Commit, Committed, EarlyJoin, Join, Prepare,
        PrepareFlag, Ready, Reason, Refused,
    },
    private::Writes,
    seccomp::{FilterQuery, FilterReply},
};

/// `n` bytes counting up from `from`.
fn count(from: u8, n: usize) -> Vec<u8> {
    (0..n).map(|i| from.wrapping_add(i as u8)).collect()
}

fn array<const N: usize>(from: u8) -> [u8; N] {
    count(from, N).try_into().unwrap()
}

fn open_file() -> Handover {
    Handover {
        flags: Flags::from_bits(16),
        leases: [17, 18],
        file: 19,
        pin: 20,
        position: 21,
        stat: array(0x60),
    }
}

fn task() -> TaskRecord {
    TaskRecord {
        comm: *b"another name\0\0\0\0",
        rseq: 1,
        rseq_len: 2,
        rseq_sig: 3,
        rseq_cpu: 13,
        rseq_cid: 14,
        rseq_node: 15,
        robust: 4,
        clear_child_tid: 5,
        altstack: 6,
        altstack_size: 7,
        altstack_flags: 8,
        monotonic_ahead: -9,
        boottime_ahead: 10,
        realtime_ahead: -16,
        stack_soft: 11,
        stack_hard: 12,
        space: 17,
        space_pages: 18,
        personality: 19,
        cpus: 20,
        waited_ns: 21,
        flags: Flags::from_bits(22),
    }
}

fn isa() -> crate::wire::gossip::IsaRecord {
    crate::wire::gossip::IsaRecord {
        has: array(0x30),
        hidden: array(0x40),
        avx512_offset: 0x4c4d,
        filters: 1,
        pkru_offset: 0x4e4f,
    }
}

/// A payload of every kind.
pub(super) fn payload(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::Ping => encode(&Ping {}),
        Kind::Pong => encode(&Pong {}),
        Kind::Free => encode(&Free {}),
        Kind::Leave => encode(&Leave {}),
        Kind::HostName => encode(&HostName::new(b"node-1.example").unwrap()),
        Kind::Gossip => encode(&Gossip {
            flags: GossipFlag::Ask.into(),
            vectors: Records::new(&count(9, 328)).unwrap(),
        }),
        Kind::Prepare => encode(&Prepare {
            kernel: array(0x10),
            isa: isa(),
            required: array(0x50),
            home: 0x6061,
            flags: PrepareFlag::Ordered.into(),
            pid: 0x7071_7273,
            epoch: 0x8081_8283,
            resident: 0x9091_9293_9495_9697,
            believed: 0xa0a1_a2a3,
            share: 0xb0b1_b2b3,
            nice: -6,
            comm: *b"a name of 16 cha",
            namespace: 0xc0c1_c2c3_c4c5_c6c7,
            id: 0xd0d1_d2d3,
            token: array(0xe0),
        }),
        Kind::Ready => encode(&Ready {
            token: array(0xa0),
            isa: isa(),
            clock: Clock {
                monotonic: 1,
                boottime: 2,
                realtime: -3,
            },
            delay_ns: 4,
            commit_limit: 5,
        }),
        Kind::Allocate => encode(&Allocate { bytes: 1, cpus: 2 }),
        Kind::Refused => encode(&Refused {
            reason: Reason::Memory.into(),
            text: b"512 MiB are too many",
        }),
        Kind::Join => encode(&Join {
            token: array(0xb0),
            id: 0xe0e1_e2e3,
        }),
        Kind::EarlyJoin => encode(&EarlyJoin { token: array(0xc0) }),
        Kind::ClockRequest => encode(&ClockRequest {}),
        Kind::Clock => encode(&Clock {
            monotonic: 0x0102_0304_0506_0708,
            boottime: -1,
            realtime: 2,
        }),
        _ => image(kind),
    }
}

/// The samples of a process image.
fn image(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::ImageStart => encode(&ImageStart {}),
        Kind::Mm => encode(&Mm {
            start_brk: 1,
            brk: 2,
            vdso: 3,
            mmap_base: 4,
            huge: 5,
            family: array(0x70),
        }),
        Kind::Vmas => encode(&Vmas {
            areas: Records::new(&count(1, 240)).unwrap(),
        }),
        Kind::Guards => encode(&Guards {
            regions: Records::new(&count(5, 48)).unwrap(),
        }),
        Kind::Pages => encode(&Pages::new(0x7fff_0000_1000, &count(3, 2 * PAGE)).unwrap()),
        Kind::Cpu => encode(&Cpu {
            registers: array::<REGISTERS>(1),
            xstate: &count(7, 832),
        }),
        Kind::Signals => encode(&Signals {
            blocked: 0x0102_0304_0506_0708,
            actions: Table::new(&count(5, 64 * 32)).unwrap(),
        }),
        Kind::Task => encode(&Task { state: task() }),
        Kind::ImageEnd => encode(&ImageEnd {
            pages: 0x0102_0304_0506_0708,
        }),
        Kind::Installed => encode(&Installed {
            pages: 0x1112_1314_1516_1718,
        }),
        Kind::Thread => encode(&Thread {
            id: 0x0102_0304,
            blocked: 0x1112_1314_1516_1718,
            state: task(),
            registers: array::<REGISTERS>(2),
            xstate: &count(8, 832),
        }),
        Kind::Zeros => encode(&Zeros::new(0x0102_0304_0506_7000, 3)),
        Kind::Commit => encode(&Commit {}),
        Kind::Committed => encode(&Committed {}),
        Kind::Abort => encode(&Abort {
            reason: Reason::Asked.into(),
            text: b"",
        }),
        _ => call(kind),
    }
}

/// The samples of calls.
fn call(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::Call => encode(&Call {
            nr: 0x0102_0304,
            flags: CallFlag::Carried | CallFlag::HasSignals,
            args: [6, 7, 8, 9, 10, u64::MAX],
            blocked: 11,
            cpu_ns: 12,
            ip: 13,
            sp: 14,
            resident: 15,
            totals: CallTotals {
                local_calls: 16,
                overhead_ns: 17,
            },
            notices_seen: 18,
            direct_len: 19,
            done: 23,
            memory: Some(MemoryUsage {
                peak: 20,
                minor_faults: 21,
                major_faults: 22,
            }),
            journal: List::new(&count(0x20, 2 * 48)).unwrap(),
            data: b"/etc/passwd\0",
        }),
        Kind::Reply => encode(&Reply {
            result: -512,
            blocked: 1,
            cpu_ns: 3,
            flags: ReplyFlag::Answered.into(),
            created: 0,
            file_ref: FileRef {
                file: 4,
                version: 5,
                page: 6,
            },
            home_ns: 7,
            limits: ResourceLimits {
                stack_soft: 8,
                stack_hard: 9,
                space: 10,
            },
            scope: LookupScope {
                view: 11,
                cwd: 12,
                fs_version: 13,
            },
            latest_notice: 14,
            notices: List::new(&count(0x20, 3 * 8)).unwrap(),
            steps: List::new(&count(0x40, 2 * 16)).unwrap(),
            filter: List::new(&count(0x60, 258)).unwrap(),
            siblings: List::new(b"a.h\0b.h\0").unwrap(),
            free_descriptors: 15,
            file: Some(open_file()),
            private: List::new(&count(0x70, 48)).unwrap(),
            pipes: List::new(&count(0x80, 2 * 20)).unwrap(),
            direct: Some(decode(&count(0x70, 32)).unwrap()),
            content_len: 2,
            data: b"root",
        }),
        _ => signal(kind),
    }
}

/// The samples of signals.
fn signal(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::Signal => encode(&Signal {
            info: array(0x20),
            action: crate::wire::image::ActionRecord {
                handler: 1,
                flags: 2,
                restorer: 3,
                mask: 4,
            },
            blocked: 5,
            saved: 6,
            has_saved: 1,
        }),
        Kind::Pause => encode(&Pause {}),
        Kind::Paused => encode(&Paused {
            blocked: 1,
            cpu_ns: 2,
            ip: 3,
            sp: 4,
        }),
        Kind::Resume => encode(&Resume {}),
        _ => recall(kind),
    }
}

fn quiesced() -> Vec<u8> {
    encode(&Quiesced {
        why: Reason::Memory.into(),
        cpu_ns: 5,
        need: HomeNeed::Call,
        needed_for: 202,
    })
}

/// The samples of recalls, and of what a guest asks of its deputy.
fn recall(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::Recall => encode(&Recall {
            why: Reason::Processor.into(),
        }),
        Kind::Quiesced => quiesced(),
        Kind::Stale => encode(&Stale {
            start: 0x7fff_0000_1000,
            len: 0x2000,
            kept: 0x1000,
        }),
        Kind::MemoryRequest => encode(&MemoryRequest {}),
        Kind::Forked => encode(&Forked { pid: 8 }),
        Kind::Redirect => encode(&Redirect {
            file: DirectFile {
                server: 1,
                access: DirectAccess::Write.into(),
                write_flags: 3,
                handle: 4,
                share: 5,
                position: 6,
            },
        }),
        Kind::Transferred => encode(&Transferred {
            result: 1,
            position: 2,
        }),
        Kind::FilterQuery => encode(&FilterQuery {
            nr: 1,
            args: [2, 3, 4, 5, 6, 7],
            ip: 8,
            sp: 9,
        }),
        Kind::FilterReply => encode(&FilterReply {
            action: 1,
            allowed: [2, 3, 4, 5, 6, 7, 8, 9],
        }),
        Kind::Declined => encode(&Declined {}),
        Kind::Writes => encode(&Writes {
            records: b"\x01\0\0\0\x04\0\0\0\x02\0\0\0\0\0\0\0text",
        }),
        Kind::PipeReturn => encode(&PipeReturn {
            loan: 1,
            has_content: 1,
            content: b"text",
        }),
        Kind::Journal => encode(&Journal {
            entries: List::new(&journal::samples()).unwrap(),
        }),
        Kind::Usage => encode(&Usage {
            cpu_ns: 7,
            resident: 8,
            needed: 14,
            peak: 9,
            minor_faults: 10,
            major_faults: 11,
            running: 1,
            asleep: 1,
            parked: 1,
            clocks_stopped: 1,
            totals: CallTotals {
                local_calls: 12,
                overhead_ns: 13,
            },
        }),
        Kind::Kill => encode(&Kill {}),
        Kind::Evict => encode(&Evict {
            why: Reason::Expel.into(),
            needed: 1,
        }),
        Kind::Fault => encode(&Fault {
            info: array(0x30),
            cpu_ns: 10,
            trap: 11,
            error: 12,
            address: 13,
        }),
        _ => bypass_access_and_sleep(kind),
    }
}

/// The samples of a direct transfer, of an access, and of the sleep of a home node.
fn bypass_access_and_sleep(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::Access => encode(&Access {
            addr: 1,
            robust_futex: 2,
            len: 3,
            update: Some(Update::compare_swap(4 << 64 | 5, 6 << 64 | 8)),
            data: b"text",
        }),
        Kind::Accessed => encode(&Accessed {
            flags: AccessFlag::Pause.into(),
            failed_at: 1,
            data: b"text",
        }),
        Kind::Lend => encode(&bypass::Lend {
            ticket: [1; 16],
            target: 3,
        }),
        Kind::Collect => encode(&bypass::Collect {
            ticket: [1; 16],
            source: 2,
            lanes: 4,
        }),
        Kind::LaneEnd => encode(&bypass::LaneEnd { frames: 6 }),
        Kind::Redeem => encode(&bypass::Redeem { ticket: [1; 16] }),
        Kind::Collected => encode(&bypass::Collected {
            pages: 5,
            state: bypass::CollectState::Complete.into(),
        }),
        Kind::Sleep => encode(&Sleep { epoch: 3 }),
        Kind::SleepNoted => encode(&SleepNoted { epoch: 3 }),
        Kind::SetClocks => encode(&SetClocks {
            ahead: Clock {
                monotonic: -1,
                boottime: 2,
                realtime: 3,
            },
            epoch: 4,
        }),
        _ => memory_and_files(kind),
    }
}

/// The samples of the page stream and of file connections.
fn memory_and_files(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::Fetch => encode(&Fetch {
            addr: 0x7fff_0000_0000,
            count: 16,
        }),
        Kind::FetchShared => encode(&FetchShared {
            start: 0x7fff_0000_0000,
            end: 0x7fff_0001_0000,
            touched: 1,
        }),
        Kind::Terminate => encode(&Terminate {}),
        Kind::EvictRefused => encode(&EvictRefused { reserved: 1 << 30 }),
        Kind::CancelMemory => encode(&CancelMemory {}),
        Kind::FetchFile => encode(&FetchFile {
            addr: 0x7fff_0000_0000,
            count: 16,
            file_ref: FileRef {
                file: 1,
                version: 2,
                page: 3,
            },
        }),
        Kind::NoPage => encode(&NoPage {
            addr: 0x1000,
            count: 3,
            why: NoPageCause::Empty.into(),
        }),
        Kind::Peek => encode(&Peek {
            addr: 0x1234,
            len: 5,
        }),
        Kind::Bytes => encode(&Bytes { data: b"bytes" }),
        Kind::Poke => {
            let mut bytes = Grow(Vec::new());
            put(0x1235, b"more", &mut bytes).unwrap();
            put(0x2fff, b"!", &mut bytes).unwrap();
            encode(&Poke {
                kind: PokeKind::Originals,
                changes: Changes::new(&bytes.0).unwrap(),
            })
        }
        Kind::Done => encode(&Done { len: 4 }),
        Kind::UsageRequest => encode(&UsageRequest {
            may_park: 1,
            fits_home: 1,
            nice: -5,
            id: 6,
        }),
        Kind::Operation => encode(&Operation {
            session: 0x0102_0304_0506_0708,
            flags: OperationFlag::Pages.into(),
            slot: 0x0203,
            room: 0x1000,
            uid: 1000,
            gid: 1001,
            caps: 0x1112_1314_1516_1718,
            groups: 2,
            name: 4,
            name2: 0,
            request: file_request(),
            rest: b"\x01\0\0\0\x02\0\0\0abc\0data",
        }),
        Kind::Outcome => encode(&Outcome {
            reply: file_reply(),
            data: b"root",
        }),
        Kind::Cancel => encode(&Cancel {}),
        _ => save(kind),
    }
}

/// The samples of saving a checkpoint.
fn save(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::Freeze => encode(&Freeze {}),
        Kind::Frozen => encode(&Frozen {
            interface: 1,
            node: 2,
            stopped: 3,
            no_huge: 4,
        }),
        Kind::HeadRequest => encode(&HeadRequest {}),
        Kind::SharedSignals => encode(&SharedSignals {
            queued: Records::new(&count(1, 2 * QUEUED_INFO)).unwrap(),
        }),
        Kind::HomeState => encode(&HomeState {
            cpu_ns: 1,
            timer_slack_ns: 2,
            parent_death_signal: 3,
            progress: CallProgress {
                kind: ProgressKind::Restarts.into(),
                nr: 5,
                args: [6, 7, 8, 9, 10, 11],
                value: -12,
            },
            restart: RestartRecord {
                kind: Code::from_number(13),
                number: 14,
                addr: 15,
                left_ns: -16,
            },
            queued: Records::new(&count(17, QUEUED_INFO)).unwrap(),
        }),
        Kind::BackingRequest => encode(&BackingRequest {
            addr: 1,
            offset: 2,
            end: 3,
        }),
        Kind::BackingData => encode(&BackingData {
            device: 1,
            inode: 2,
            size: 3,
            modified_ns: -4,
            mode: 5,
            links: 6,
            is_away: 7,
            offset: 8,
            data: b"data",
        }),
        Kind::RemoteCall => encode(&RemoteCall {
            nr: 1,
            args: [2, 3, 4, 5, 6, 7],
            pointers: 8,
            buffer: b"in",
        }),
        Kind::CallResult => encode(&CallResult {
            result: -1,
            buffer: b"out",
        }),
        Kind::ForkRequest => encode(&ForkRequest {
            exit_signal: 17,
            is_sibling: 1,
            status: -1,
        }),
        Kind::Subscribe => encode(&Subscribe {
            notice: 10,
            diverted: 31,
        }),
        Kind::Failure => encode(&Failure {
            errno: 524,
            reason: b"ldt",
        }),
        _ => sandbox(kind),
    }
}

/// The samples of sandboxes and of a restart.
fn sandbox(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::SandboxRequest => encode(&SandboxRequest { owner: OWNER }),
        Kind::SandboxState => encode(&SandboxState {
            no_new_privs: 1,
            own_layers: 2,
            mutes_subdomains: 3,
            denied: 4,
            layers: List::new(&count(5, 16)).unwrap(),
            filters: Records::new(&count(21, 8)).unwrap(),
        }),
        Kind::LayerRequest => encode(&LayerRequest {
            owner: OWNER,
            index: 3,
        }),
        Kind::LayerRule => encode(&LayerRule {
            is_port: 1,
            flags: 2,
            access: 3,
            object: 4,
            device: 5,
            names: b"/usr\0",
        }),
        Kind::LayerEnd => encode(&LayerEnd {
            ruleset: [1, 2, 3, 4, 5, 6],
            flags: 7,
        }),
        Kind::ProgramRequest => encode(&ProgramRequest {
            thread: 1,
            index: 2,
        }),
        Kind::FilterProgram => encode(&FilterProgram {
            flags: 1,
            program: &count(2, 8),
        }),
        Kind::ConfineThread => encode(&ConfineThread {
            domain_of: 1,
            filters_of: 2,
            no_new_privs: 3,
            own_layers: 4,
            mutes_subdomains: 5,
        }),
        Kind::ConfineFiles => encode(&ConfineFiles {
            domain_of: 1,
            denied: 2,
        }),
        Kind::SocketRequest => encode(&SocketRequest { descriptor: 1 }),
        Kind::HiddenState => encode(&HiddenState {
            has_selector: 1,
            has_hidden_data: 7,
            has_peer_process: 2,
            reports_queue: 3,
            keeps_rights: 4,
            mtu: 5,
            packet_info: [6; 20],
        }),
        Kind::BecomePeer => encode(&BecomePeer { descriptor: 1 }),
        Kind::ForkLeader => encode(&ForkLeader {
            exit_signal: 1,
            status: 2,
        }),
        _ => panic!("{kind:?} needs a sample"),
    }
}
