// SPDX-License-Identifier: GPL-2.0-only

//! A channel carries frames between a process and a tool that has opened `/proc/PID/image`.
//!
//! Each direction holds one frame, so the sender prepares the next one while the receiver works.
//!
//! Locks: `Channel::state` is a leaf monitor. Frames are dropped outside it.

use super::{
    stream::{
        Frame,
        ImageSink, //
    },
    Deadline,
    Wait, //
};
use crate::{
    error::Growing,
    limits,
    sys::{
        monitor::Monitor,
        pages::Held, //
    },
    wire::{
        checkpoint::Failure,
        pages::Pages,
        Kind,
        Message, //
    },
};
use kernel::{
    alloc::KVVec,
    new_spinlock,
    prelude::*,
    sync::Arc, //
};

/// Milliseconds between checks of the conditions that do not wake the process.
const POLL_MS: u32 = 100;

/// A frame on its way to the tool.
pub(crate) struct OutgoingFrame {
    pub(crate) kind: Kind,
    pub(crate) payload: KVVec<u8>,
    /// The pages that follow the payload.
    pub(crate) pages: Held,
}

impl OutgoingFrame {
    fn new<'a, M: Message<'a>>(message: &M) -> Result<Self> {
        let mut payload = KVVec::new();
        message.encode(&mut Growing(&mut payload))?;
        Ok(Self {
            kind: M::KIND,
            payload,
            pages: Held::none(),
        })
    }
}

struct ChannelState {
    to_process: Option<Frame>,
    to_tool: Option<OutgoingFrame>,
    /// The error that has ended the channel, and its reason for the user.
    end: Option<(Error, &'static str)>,
    /// The time at which the process gives up on a silent tool.
    patience: Deadline,
}

/// Moves `frame` into `slot` if that is empty.
fn fill<T>(slot: &mut Option<T>, frame: &mut Option<T>) -> Option<Result> {
    slot.is_none().then(|| {
        *slot = frame.take();
        Ok(())
    })
}

/// See the module documentation.
#[pin_data]
pub(crate) struct Channel {
    #[pin]
    state: Monitor<ChannelState>,
}

impl Channel {
    /// Creates an empty channel.
    pub(crate) fn new() -> Result<Arc<Self>> {
        let state = ChannelState {
            to_process: None,
            to_tool: None,
            end: None,
            patience: Deadline::ms(limits::TOOL_SILENCE_MS),
        };
        let channel = pin_init!(Self {
            state <- Monitor::new(new_spinlock!(state, "Channel::state")),
        });
        Arc::pin_init(channel, GFP_KERNEL)
    }

    /// Ends the channel for both sides, unless it has ended.
    pub(crate) fn end(&self, error: Error, reason: &'static str) {
        self.state
            .update(|state| state.end = state.end.or(Some((error, reason))));
    }

    /// Frees the frames of a channel that has ended.
    pub(crate) fn clear(&self) {
        let mut state = self.state.lock();
        let frames = (state.to_process.take(), state.to_tool.take());
        drop(state);
        drop(frames);
    }

    /// Records a sign of life of the tool. Fails with `EPIPE` if the channel has ended.
    pub(crate) fn keep_alive(&self) -> Result {
        let mut state = self.state.lock();
        state.patience = Deadline::ms(limits::TOOL_SILENCE_MS);
        state.end.map_or(Ok(()), |_| Err(EPIPE))
    }

    /// Waits in the process until `take` yields a value. `check` is called periodically, and may end
    /// the wait.
    fn exchange_while<T>(
        &self,
        check: impl Fn() -> Result,
        mut take: impl FnMut(&mut ChannelState) -> Option<Result<T>>,
    ) -> Result<T> {
        loop {
            match self
                .state
                .wait_for(Wait::Freezable, Deadline::ms(POLL_MS), &mut take)
            {
                Err(error) if error == ETIMEDOUT => check()?,
                taken => return taken?,
            }
        }
    }

    /// Passes a frame from the tool to the process. Fails with `EPIPE` if the channel has ended.
    pub(crate) fn write(&self, wait: Wait, frame: Frame) -> Result {
        let mut frame = Some(frame);
        self.state
            .wait_for(wait, Deadline::NEVER, |state| match state.end {
                Some(_) => Some(Err(EPIPE)),
                None => fill(&mut state.to_process, &mut frame),
            })?
    }

    /// Takes the next frame for the tool. After the end of the channel that is a `Failure`.
    pub(crate) fn read(&self, wait: Wait, deadline: Deadline) -> Result<OutgoingFrame> {
        let next = self.state.wait_for(wait, deadline, |state| {
            state.to_tool.take().map(Ok).or(state.end.map(Err))
        })?;
        next.or_else(|(error, reason)| {
            OutgoingFrame::new(&Failure {
                errno: error.to_errno().unsigned_abs(),
                reason: reason.as_bytes(),
            })
        })
    }

    /// Takes the next frame for the process, as long as `check` succeeds. A frame that the tool
    /// wrote before it closed the file is still returned.
    pub(crate) fn recv(&self, check: impl Fn() -> Result) -> Result<Frame> {
        self.exchange_while(check, |state| {
            let frame = state.to_process.take().map(Ok);
            frame.or(state.end.map(|(error, _)| Err(error)))
        })
    }

    /// Lets the process sleep for one poll interval. Fails if the channel ends.
    pub(crate) fn pause(&self) -> Result {
        match self
            .state
            .wait_for(Wait::Freezable, Deadline::ms(POLL_MS), |state| state.end)
        {
            Err(error) if error == ETIMEDOUT => Ok(()),
            Ok((error, _)) | Err(error) => Err(error),
        }
    }

    /// Fails with `ETIMEDOUT` if the tool has been silent for too long.
    pub(crate) fn check_tool(&self) -> Result {
        let patience = self.state.lock().patience;
        (!patience.is_over()).then_some(()).ok_or(ETIMEDOUT)
    }

    /// Passes a frame to the tool. A guest's stream is not read meanwhile, which limits the wait.
    fn push(&self, frame: OutgoingFrame) -> Result {
        let (mut frame, limit) = (Some(frame), Deadline::ms(limits::RELAY_MS));
        let check = || match limit.is_over() {
            true => Err(ETIMEDOUT),
            false => self.check_tool(),
        };
        self.exchange_while(check, |state| match state.end {
            Some((error, _)) => Some(Err(error)),
            None => fill(&mut state.to_tool, &mut frame),
        })
    }

    /// Passes a message that is already encoded to the tool.
    pub(crate) fn send_encoded(&self, kind: Kind, bytes: &[u8], pages: Held) -> Result {
        let mut payload = KVVec::new();
        payload.extend_from_slice(bytes, GFP_KERNEL)?;
        self.push(OutgoingFrame {
            kind,
            payload,
            pages,
        })
    }

    /// Passes a frame from a guest to the tool.
    pub(crate) fn forward(&self, frame: Frame) -> Result {
        let kind = frame.kind();
        let (payload, pages) = frame.into_parts()?;
        self.push(OutgoingFrame {
            kind,
            payload,
            pages,
        })
    }
}

impl ImageSink for Channel {
    fn send_part<'a, M: Message<'a>>(&self, message: &M) -> Result {
        self.push(OutgoingFrame::new(message)?)
    }

    fn send_pages(&self, addr: u64, pages: Held) -> Result {
        let head = Pages::head(addr, u32::try_from(pages.count())?);
        self.send_encoded(Kind::Pages, &head, pages)
    }
}
