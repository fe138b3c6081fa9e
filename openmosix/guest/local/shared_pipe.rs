// SPDX-License-Identifier: GPL-2.0-only

//! A [local pipe](crate::local::pipes), which two guests of this node share.
//!
//! Locks: `SharedPipe::state` nests inside `HALF_OPEN`.

use crate::{
    local::pipes::PipeRing,
    sys::task,
    wire::{
        id::NodeId,
        pipes::MAX_PIPE_LEN, //
    }, //
};
use kernel::{
    alloc::flags::__GFP_NOWARN,
    new_mutex,
    new_spinlock,
    prelude::*,
    sync::{
        aref::ARef,
        Arc,
        Mutex,
        SetOnce,
        SpinLock, //
    },
    task::Task, //
};

pub(super) type PipeContent = PipeRing<KVVec<u8>>;

type PipeList = KVec<Arc<SharedPipe>>;

/// The pipes to which one end has attached.
static HALF_OPEN: SetOnce<Pin<KBox<Mutex<PipeList>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let list = new_mutex!(KVec::new(), "shared_pipe::HALF_OPEN");
    HALF_OPEN.populate(KBox::pin_init(list, GFP_KERNEL)?);
    Ok(())
}

/// The stage of a [`SharedPipe`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PipeStage {
    /// The other end has not attached.
    HalfOpen,
    /// The pipe waits for its content.
    Ready,
    Open,
    /// The content no longer changes.
    Closed,
}

struct PipeState {
    stage: PipeStage,
    content: Option<PipeContent>,
    /// The task at each end, indexed by whether it writes, and whether it is to be woken.
    ends: [(Option<ARef<Task>>, bool); 2],
}

impl PipeState {
    fn wake(&mut self) {
        for (task, waits) in &mut self.ends {
            if let Some(task) = task.as_ref().filter(|_| core::mem::take(waits)) {
                task.wake_up();
            }
        }
    }
}

/// See the module documentation.
#[pin_data]
pub(super) struct SharedPipe {
    home: NodeId,
    pub(super) loan: u64,
    #[pin]
    state: SpinLock<PipeState>,
}

impl SharedPipe {
    /// Makes the current task an end of the pipe that `home` offers as `loan`.
    pub(super) fn attach(home: NodeId, loan: u64, writes: bool) -> Option<Arc<Self>> {
        let mut half_open = HALF_OPEN.as_ref()?.lock();
        let found = (half_open.iter()).position(|it| (it.home, it.loan) == (home, loan));
        let pipe = match found {
            Some(at) => half_open.remove(at).ok()?,
            None => {
                let state = PipeState {
                    stage: PipeStage::HalfOpen,
                    content: None,
                    ends: [(None, false), (None, false)],
                };
                let state = new_spinlock!(state, "SharedPipe::state");
                let pipe =
                    Arc::pin_init(pin_init!(Self { home, loan, state <- state }), GFP_KERNEL);
                half_open.push(pipe.ok()?, GFP_KERNEL).ok()?;
                half_open.last()?.clone()
            }
        };
        let mut state = pipe.state.lock();
        let (task, _) = &mut state.ends[usize::from(writes)];
        if task.is_some() {
            return None;
        }
        *task = Some(task::current());
        if found.is_some() {
            state.stage = PipeStage::Ready;
        }
        drop(state);
        Some(pipe)
    }

    pub(super) fn stage(&self) -> PipeStage {
        self.state.lock().stage
    }

    /// Opens a pipe that is ready, if there is memory for it.
    pub(super) fn open(&self, capacity: usize, content: &[u8]) {
        let bytes = (capacity <= MAX_PIPE_LEN && self.stage() == PipeStage::Ready)
            .then(|| KVVec::zeroed(capacity, GFP_KERNEL | __GFP_NOWARN).ok());
        let mut content = bytes.flatten().and_then(|it| PipeRing::new(it, content));
        let mut state = self.state.lock();
        if state.stage == PipeStage::Ready && content.is_some() {
            (state.stage, state.content) = (PipeStage::Open, content.take());
        }
    }

    /// Returns the result of `count`, the bytes that an end can transfer, if the pipe is open. After
    /// 0, the next change wakes the task of that end.
    pub(super) fn poll(
        &self,
        writes: bool,
        count: impl Fn(&PipeContent) -> usize,
    ) -> Option<usize> {
        let mut state = self.state.lock();
        let len = count(
            state
                .content
                .as_ref()
                .filter(|_| state.stage == PipeStage::Open)?,
        );
        state.ends[usize::from(writes)].1 = len == 0;
        Some(len)
    }

    /// Copies the first bytes, which [`Self::poll`] has found.
    pub(super) fn peek(&self, to: &mut [u8]) {
        if let Some(content) = &self.state.lock().content {
            content.peek(to);
        }
    }

    /// Changes the content, and returns `true`, if the pipe is open.
    pub(super) fn change(&self, change: impl FnOnce(&mut PipeContent)) -> bool {
        let mut state = self.state.lock();
        let is_open = state.stage == PipeStage::Open;
        if let Some(content) = state.content.as_mut().filter(|_| is_open) {
            change(content);
            state.wake();
        }
        is_open
    }

    /// Fixes the content. Returns its length, if the pipe has been open.
    pub(super) fn close(self: &Arc<Self>) -> Option<usize> {
        let mut half_open = HALF_OPEN.as_ref()?.lock();
        half_open.retain(|it| !Arc::ptr_eq(it, self));
        let mut state = self.state.lock();
        state.stage = PipeStage::Closed;
        state.wake();
        state.content.as_ref().map(PipeRing::readable)
    }
}
