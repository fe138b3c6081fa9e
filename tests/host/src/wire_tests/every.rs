// SPDX-License-Identifier: GPL-2.0-only

//! One function that puts any bytes through the decoder of any kind of frame. The fuzz target uses it, too.

use crate::wire::{
    Full, Kind, Malformed, Message, Put,
    call::{Call, MAX_NOTICES, MAX_STEPS, Reply},
    codec::{Field, to_array},
    gossip::Gossip,
    image::{Signals, Vmas},
    journal::{Deferred, Journal, JournalEntries, MAX_ENTRIES},
    pages::Pages,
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
    assert!(entries.try_iter().count() <= MAX_ENTRIES);
    // The list begins with its count.
    let mut bytes = Vec::new();
    assert_eq!(entries.put(&mut bytes), Ok(()));
    let encoded = bytes.rchunks_exact(Deferred::MIN).rev();
    for (entry, encoded) in entries.try_iter().zip(encoded) {
        let Ok(deferred) = entry else {
            continue;
        };
        assert_eq!(to_array::<_, { Deferred::MIN }>(&deferred), encoded);
        if let Deferred::Map(mapping) = deferred {
            assert!(
                mapping.replay_args().is_none() || mapping.addr.checked_add(mapping.len).is_some()
            );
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
pub(crate) fn decode(kind: Kind, payload: &[u8]) -> Result<Vec<u8>, Malformed> {
    match kind {
        Kind::Gossip => gossip(payload),
        Kind::Vmas => vmas(payload),
        Kind::Pages => pages(payload),
        Kind::Signals => signals(payload),
        Kind::Call => call(payload),
        Kind::Reply => reply(payload),
        Kind::Journal => journal(payload),
        _ => {
            let schema = Kind::schemas().find(|(other, _)| *other == kind);
            (schema.ok_or(Malformed)?.1.recode)(payload)
        }
    }
}
