// SPDX-License-Identifier: GPL-2.0-only

//! The slots of a session, which let each request be executed at most once.

use super::FileSession;
use crate::{
    files::replay::{
        ReplaySlot,
        SlotVerdict, //
    },
    link::Connection,
    sys::wait::{
        Deadline,
        Wait, //
    },
    wire::files::FileReply, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

#[derive(Default)]
pub(super) struct SessionSlot {
    replay: ReplaySlot<FileReply>,
    /// The lane of the running request.
    pub(super) lane: Option<Arc<Connection>>,
}

impl FileSession {
    /// Ends the lanes of the running requests. That cancels a wait for a lock.
    pub(super) fn end_lanes(&self) {
        for lane in self
            .slots
            .lock()
            .iter()
            .filter_map(|slot| slot.lane.as_ref())
        {
            lane.shutdown();
        }
    }

    /// Wakes the requests that wait for a busy slot. Follows the change and an unlock of `slots`.
    pub(super) fn wake_slot_waiters(&self) {
        self.slot_changes.update(|count| *count += 1);
    }

    /// Claims a slot. Returns false, with the earlier `reply`, if the request has been executed.
    pub(in crate::omfs::server) fn begin(
        &self,
        index: u16,
        sequence: u64,
        lane: &Arc<Connection>,
        reply: &mut FileReply,
    ) -> Result<bool> {
        loop {
            let mut slots = self.slots.lock();
            if self.is_closed() {
                return Err(ECONNRESET);
            }
            while slots.len() <= index.into() {
                slots.push(SessionSlot::default(), GFP_KERNEL)?;
            }
            let slot = slots.get_mut(usize::from(index)).ok_or(EPROTO)?;
            match slot.replay.begin(sequence) {
                SlotVerdict::Execute => {
                    slot.lane = Some(lane.clone());
                    return Ok(true);
                }
                SlotVerdict::Replay(earlier) => {
                    *reply = *earlier;
                    return Ok(false);
                }
                SlotVerdict::Obsolete => return Err(EPROTO),
                // The client has given up the other lane. Ending it cancels a wait for a lock.
                SlotVerdict::Busy => slot.lane.take().inspect(|other| other.shutdown()),
            };
            // Read under `slots`, so the count changes for any later completion or close.
            let seen = *self.slot_changes.lock();
            drop(slots);
            let has_changed = |count: &mut u64| *count != seen;
            (self.slot_changes).wait_until(Wait::Killable, Deadline::NEVER, has_changed)?;
        }
    }

    /// Stores the reply to the request that has claimed a slot.
    pub(in crate::omfs::server) fn complete(&self, index: u16, reply: &FileReply) {
        if let Some(slot) = self.slots.lock().get_mut(usize::from(index)) {
            slot.replay.complete(*reply);
            slot.lane = None;
        }
        self.wake_slot_waiters();
    }
}
