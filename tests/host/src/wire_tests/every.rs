// SPDX-License-Identifier: GPL-2.0-only

//! One function that puts any bytes through the decoder of any kind of frame. The fuzz target uses it, too.

use crate::wire::{
    call::{Call, Reply, MAX_NOTICES, MAX_STEPS},
    checkpoint::{
        BackingData, BackingRequest, BecomePeer, CallResult, ConfineFiles, ConfineThread, Failure,
        FilterProgram, ForkLeader, ForkRequest, Freeze, Frozen, HeadRequest, HiddenState,
        HomeState, LayerEnd, LayerRequest, LayerRule, ProgramRequest, RemoteCall, SandboxRequest,
        SandboxState, SharedSignals, SocketRequest, Subscribe,
    },
    control::{Free, HostName, Leave, Ping, Pong},
    direct::{Declined, Redirect, Transferred},
    files::{Cancel, Operation, Outcome},
    gossip::Gossip,
    image::{Cpu, Guards, ImageEnd, ImageStart, Installed, Mm, Signals, Task, Thread, Vmas},
    journal::{Deferred, Journal, JournalEntries, JournalEntry, Writes, MAX_ENTRIES},
    life::{
        Evict, Fault, Forked, Kill, MemoryRequest, Pause, Paused, Quiesced, Recall, Resume, Signal,
        Stale, Usage,
    },
    pages::{
        Bytes, Done, Fetch, FetchFile, FetchShared, NoPage, Pages, Peek, Poke, Terminate,
        UsageRequest, Zeros,
    },
    prepare::{Abort, Clock, ClockRequest, Commit, Committed, Join, Prepare, Ready, Refused},
    seccomp::{FilterQuery, FilterReply},
    Full, Kind, Malformed, Message, Put,
};

/// A [`Put`] that the host has.
pub(crate) struct Grow(pub(crate) Vec<u8>);

impl Put for Grow {
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// The payload of a message.
pub(crate) fn encode<'a, M: Message<'a>>(message: &M) -> Vec<u8> {
    let mut to = Grow(Vec::new());
    assert_eq!(message.encode(&mut to), Ok(()));
    to.0
}

fn again<'a, M: Message<'a>>(payload: &'a [u8]) -> Result<Vec<u8>, Malformed> {
    M::decode(payload).map(|message| encode(&message))
}

fn vmas(payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    let vmas = Vmas::decode(payload)?;
    assert_eq!(
        vmas.areas.iter().filter(|area| area.is_ok()).count(),
        vmas.areas.len()
    );
    Ok(encode(&vmas))
}

fn signals(payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    let signals = Signals::decode(payload)?;
    assert_eq!(
        signals
            .actions
            .iter()
            .filter(|action| action.is_ok())
            .count(),
        64
    );
    Ok(encode(&signals))
}

fn gossip(payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    let gossip = Gossip::decode(payload)?;
    assert_eq!(
        gossip
            .vectors
            .iter()
            .filter(|vector| vector.is_ok())
            .count(),
        gossip.vectors.len()
    );
    Ok(encode(&gossip))
}

fn check_entries(entries: JournalEntries<'_>) {
    assert!(entries.iter().count() <= MAX_ENTRIES);
    for entry in entries.iter() {
        if let Ok(deferred) = Deferred::try_from(entry) {
            assert_eq!(JournalEntry::from(deferred), entry);
            if let Deferred::Map(mapping) = deferred {
                assert!(
                    mapping.replay_args().is_none()
                        || mapping.addr.checked_add(mapping.len).is_some()
                );
            }
        }
    }
}

fn call(payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    let call = Call::decode(payload)?;
    check_entries(call.journal);
    Ok(encode(&call))
}

fn journal(payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    let journal = Journal::decode(payload)?;
    check_entries(journal.entries);
    Ok(encode(&journal))
}

fn reply(payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    let reply = Reply::decode(payload)?;
    assert!(reply.notices.iter().count() <= MAX_NOTICES);
    assert!(reply.steps.iter().count() <= MAX_STEPS);
    assert!(reply.file.iter().count() <= 1);
    Ok(encode(&reply))
}

fn pages(payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    let pages = Pages::decode(payload)?;
    assert!(pages.count() > 0);
    assert_eq!(pages.iter().count(), pages.count());
    Ok(encode(&pages))
}

/// Decodes a payload and encodes it again. What was accepted must come out as it went in: there is one way to say
/// each thing.
///
/// Every kind is here, or this does not compile.
pub(crate) fn decode(kind: Kind, payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    match kind {
        Kind::Ping => again::<Ping>(payload),
        Kind::Pong => again::<Pong>(payload),
        Kind::Free => again::<Free>(payload),
        Kind::Leave => again::<Leave>(payload),
        Kind::HostName => again::<HostName>(payload),
        Kind::Gossip => gossip(payload),
        Kind::Prepare => again::<Prepare>(payload),
        Kind::Ready => again::<Ready>(payload),
        Kind::Refused => again::<Refused<'_>>(payload),
        Kind::Join => again::<Join>(payload),
        Kind::ClockRequest => again::<ClockRequest>(payload),
        Kind::Clock => again::<Clock>(payload),
        Kind::ImageStart => again::<ImageStart>(payload),
        Kind::Mm => again::<Mm>(payload),
        Kind::Vmas => vmas(payload),
        Kind::Guards => again::<Guards<'_>>(payload),
        Kind::Pages => pages(payload),
        Kind::Cpu => again::<Cpu<'_>>(payload),
        Kind::Signals => signals(payload),
        Kind::Task => again::<Task>(payload),
        Kind::ImageEnd => again::<ImageEnd>(payload),
        Kind::Installed => again::<Installed>(payload),
        Kind::Zeros => again::<Zeros>(payload),
        Kind::Thread => again::<Thread<'_>>(payload),
        Kind::Commit => again::<Commit>(payload),
        Kind::Committed => again::<Committed>(payload),
        Kind::Abort => again::<Abort<'_>>(payload),
        Kind::Call => call(payload),
        Kind::Reply => reply(payload),
        Kind::Signal => again::<Signal>(payload),
        Kind::Pause => again::<Pause>(payload),
        Kind::Paused => again::<Paused>(payload),
        Kind::Resume => again::<Resume>(payload),
        Kind::Recall => again::<Recall>(payload),
        Kind::Quiesced => again::<Quiesced>(payload),
        Kind::Stale => again::<Stale>(payload),
        Kind::Journal => journal(payload),
        Kind::Writes => again::<Writes<'_>>(payload),
        Kind::FilterQuery => again::<FilterQuery>(payload),
        Kind::FilterReply => again::<FilterReply>(payload),
        Kind::Redirect => again::<Redirect>(payload),
        Kind::Transferred => again::<Transferred>(payload),
        Kind::Declined => again::<Declined>(payload),
        Kind::MemoryRequest => again::<MemoryRequest>(payload),
        Kind::Forked => again::<Forked>(payload),
        Kind::Usage => again::<Usage>(payload),
        Kind::Kill => again::<Kill>(payload),
        Kind::Fault => again::<Fault>(payload),
        Kind::Evict => again::<Evict>(payload),
        Kind::Fetch => again::<Fetch>(payload),
        Kind::FetchFile => again::<FetchFile>(payload),
        Kind::FetchShared => again::<FetchShared>(payload),
        Kind::Terminate => again::<Terminate>(payload),
        Kind::NoPage => again::<NoPage>(payload),
        Kind::Peek => again::<Peek>(payload),
        Kind::Bytes => again::<Bytes<'_>>(payload),
        Kind::Poke => again::<Poke<'_>>(payload),
        Kind::Done => again::<Done>(payload),
        Kind::UsageRequest => again::<UsageRequest>(payload),
        Kind::Operation => again::<Operation<'_>>(payload),
        Kind::Outcome => again::<Outcome<'_>>(payload),
        Kind::Cancel => again::<Cancel>(payload),
        Kind::Freeze => again::<Freeze>(payload),
        Kind::Frozen => again::<Frozen>(payload),
        Kind::HeadRequest => again::<HeadRequest>(payload),
        Kind::SharedSignals => again::<SharedSignals<'_>>(payload),
        Kind::HomeState => again::<HomeState<'_>>(payload),
        Kind::BackingRequest => again::<BackingRequest>(payload),
        Kind::BackingData => again::<BackingData<'_>>(payload),
        Kind::RemoteCall => again::<RemoteCall<'_>>(payload),
        Kind::CallResult => again::<CallResult<'_>>(payload),
        Kind::ForkRequest => again::<ForkRequest>(payload),
        Kind::Subscribe => again::<Subscribe>(payload),
        Kind::SandboxRequest => again::<SandboxRequest>(payload),
        Kind::SandboxState => again::<SandboxState<'_>>(payload),
        Kind::LayerRequest => again::<LayerRequest>(payload),
        Kind::LayerRule => again::<LayerRule<'_>>(payload),
        Kind::LayerEnd => again::<LayerEnd>(payload),
        Kind::ProgramRequest => again::<ProgramRequest>(payload),
        Kind::FilterProgram => again::<FilterProgram<'_>>(payload),
        Kind::ConfineThread => again::<ConfineThread>(payload),
        Kind::ConfineFiles => again::<ConfineFiles>(payload),
        Kind::SocketRequest => again::<SocketRequest>(payload),
        Kind::HiddenState => again::<HiddenState>(payload),
        Kind::BecomePeer => again::<BecomePeer>(payload),
        Kind::ForkLeader => again::<ForkLeader>(payload),
        Kind::Failure => again::<Failure<'_>>(payload),
    }
}
