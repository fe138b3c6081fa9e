// SPDX-License-Identifier: GPL-2.0-only

//! The resources that a job declares and reserves (`/proc/PID/resources`).
//!
//! A job is a process and its descendants. They share one [`Job`], and the last to exit ends its
//! [allocation](crate::balance::allocation). Another node keeps an allocation for as long as the
//! connection lasts that has requested it, so the loss of the home node ends it too.

use super::{
    Destination,
    MigrationRequest,
    Process, //
};
use crate::{
    balance::{
        allocation::{
            AllocationError,
            Resources, //
        },
        vector::Fit, //
    },
    cluster, limits,
    link::{
        receiver::{
            Receive,
            Receiver, //
        },
        stream::{
            Frame,
            Stream, //
        },
        Purpose, //
    },
    room,
    sys::{
        self,
        workqueue, //
    },
    wire::{
        id::NodeId,
        pages::Done,
        prepare::{
            Allocate,
            Reason,
            Refused, //
        },
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// An allocation on this node, which ends when it is dropped.
struct Allocation(Resources);

impl Allocation {
    fn new(resources: Resources, is_guest: bool) -> Result<Self, Reason> {
        let (memory, quota) = (cluster::memory(), is_guest.then(room::guest_quota));
        let allocated = cluster::with(|balancer| {
            balancer.own.see_memory(memory);
            balancer.own.quota = quota.unwrap_or(balancer.own.quota);
            balancer.allocate(resources, is_guest)
        });
        match allocated.unwrap_or(Err(AllocationError::Blocked)) {
            Ok(()) => Ok(Self(resources)),
            Err(AllocationError::TooLarge) => Err(Reason::TooLarge),
            Err(AllocationError::Blocked) => Err(Reason::Blocked),
            Err(AllocationError::Full) => Err(Reason::Busy),
        }
    }
}

impl Drop for Allocation {
    fn drop(&mut self) {
        cluster::with(|balancer| balancer.deallocate(self.0));
    }
}

impl Receive for Allocation {
    fn take(&self, _: &Stream, _: &Frame) -> Result<bool> {
        Err(EPROTO)
    }

    fn finish(&self, stream: &Stream, _: Result) {
        stream.close();
    }
}

/// Answers the `Allocate` in `frame`, and keeps the allocation until the stream ends.
pub(crate) fn serve_allocation(stream: &Stream, frame: &Frame) -> Result {
    let Allocate { bytes, cpus } = frame.read()?;
    match Allocation::new(Resources { cpus, bytes }, true) {
        Ok(allocation) => {
            let receiver = Receiver::new(stream.clone(), allocation, &workqueue::LINKS)?;
            stream.send(frame.seq(), &Done { len: 0 })?;
            receiver.begin();
            Ok(())
        }
        Err(reason) => {
            let (reason, text) = (reason.into(), &[][..]);
            stream.send(frame.seq(), &Refused { reason, text })
        }
    }
}

/// Returns the error with which a write to `/proc/PID/resources` reports a refusal.
fn error_of(reason: Reason) -> Error {
    match reason {
        Reason::TooLarge => ENOSPC,
        Reason::Blocked => EACCES,
        _ => EAGAIN,
    }
}

/// Requests an allocation on another node, and returns the stream that holds it.
fn allocate_on(node: NodeId, Resources { cpus, bytes }: Resources) -> Result<Stream> {
    let fit = cluster::with(|balancer| {
        let platform = balancer.view.get(node)?.vector.platform;
        // A node that has not reported yet has no kernel.
        (platform.kernel != 0).then(|| balancer.own.platform.fit(platform))
    });
    match fit.flatten().filter(|_| cluster::is_up(node)) {
        Some(Fit::Yes) => {}
        Some(_) => return Err(ENOEXEC),
        None => return Err(EHOSTUNREACH),
    }
    let unreachable = |error| if error == EINTR { error } else { EHOSTUNREACH };
    let connection = cluster::dial(node, Purpose::Process, limits::DIAL_MS).map_err(unreachable)?;
    let stream = Stream::new(connection, 0);
    let reply = stream.request(1, &Allocate { bytes, cpus }, limits::ANSWER_MS);
    let reply = reply.map_err(unreachable)?;
    match reply.alternative::<Refused<'_>>()? {
        Some(refused) => Err(refused.reason.variant().map_or(EAGAIN, error_of)),
        None => reply.read().map(|_| stream),
    }
}

/// See the module documentation. Dropping a job may sleep.
pub(crate) struct Job {
    /// The declared needs.
    pub(crate) resources: Resources,
    /// The node on which these are reserved.
    pub(crate) node: Option<NodeId>,
    /// The allocation, if that is this node.
    _allocation: Option<Allocation>,
    /// The stream that holds the allocation on another node.
    _stream: Option<Stream>,
}

impl Job {
    /// Creates a job, and reserves its resources if a node is given.
    ///
    /// # Errors
    ///
    /// `ENOSPC` if the node is too small, `EAGAIN` if it is full, `EACCES` if it takes no guests,
    /// `ENOEXEC` if it is incompatible, `EHOSTUNREACH` if it is down, `ENODEV` if this one is off.
    pub(crate) fn new(resources: Resources, node: Option<NodeId>) -> Result<Arc<Self>> {
        let (allocation, stream) = match node {
            None => (None, None),
            Some(node) if node == cluster::id_self().ok_or(ENODEV)? => (
                Some(Allocation::new(resources, false).map_err(error_of)?),
                None,
            ),
            Some(node) => (None, Some(allocate_on(node, resources)?)),
        };
        // The node may never have been configured.
        sys::activate();
        let job = Self {
            resources,
            node,
            _allocation: allocation,
            _stream: stream,
        };
        Ok(Arc::new(job, GFP_KERNEL)?)
    }
}

impl Process {
    /// Makes the process the first of a job, or of none.
    pub(crate) fn set_job(&self, job: Option<Arc<Job>>) {
        drop(self.set_rules(|rules| core::mem::replace(&mut rules.job, job)));
        self.inner.lock().placing.is_job_new = true;
    }

    /// Returns the resources that the job of the process has declared.
    pub(crate) fn resources(&self) -> Resources {
        self.inner.lock().placing.rules.resources()
    }

    /// Returns the number of CPUs that the program may know of.
    pub(crate) fn cpus(&self) -> u32 {
        self.resources().cpus.max(sys::task::cpus())
    }

    /// Returns the size of the largest mapping that another node would allow the process.
    pub(crate) fn commit_limit(&self) -> u64 {
        let inner = self.inner.lock();
        let declared = inner.placing.rules.resources().bytes;
        inner.commit_limit.max(declared)
    }

    /// Records that the program runs, or has run, on a node with this [limit](Self::commit_limit).
    pub(crate) fn raise_commit_limit(&self, bytes: u64) {
        let limit = &mut self.inner.lock().commit_limit;
        *limit = bytes.max(*limit);
    }

    /// Starts the program that the current process has just executed on the node of its job.
    /// Returns whether the job has reserved a node.
    pub(crate) fn start_with_job(&self) -> bool {
        let mut inner = self.inner.lock();
        // A lock holds the processes of a job where they are, but only after the job has started.
        let is_held = inner.placing.rules.locked || inner.placing.ordered;
        let is_free = core::mem::take(&mut inner.placing.is_job_new) || !is_held;
        let Some(node) = inner.placing.rules.reserved() else {
            return false;
        };
        let is_due = is_free && inner.requests.latest().is_none();
        drop(inner);
        if is_due && cluster::id_self() != Some(node) {
            self.request(MigrationRequest {
                to: Destination::Node(node),
                at_exec: false,
                sticky: false,
            });
        }
        true
    }
}
