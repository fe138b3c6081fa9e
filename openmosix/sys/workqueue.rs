// SPDX-License-Identifier: GPL-2.0-only

//! The queues on which all work of openMosix runs.
//!
//! Items run at once, each in a thread of its own: they may sleep for as long as they need, and hold up nobody. But a
//! queue has no more than 2048 threads, fewer on a machine with several memory nodes. So nothing has a thread for as long
//! as a link or a guest lasts: sockets queue [items](crate::link::receiver) when there is something to do. And what many
//! items may wait for at once has a queue of its own: whatever their number, all else goes on.
//!
//! C header: [`include/linux/workqueue.h`](srctree/include/linux/workqueue.h)

use kernel::{
    bindings, container_of,
    prelude::*,
    sync::SetOnce,
    task::might_sleep,
    time::msecs_to_jiffies,
    workqueue::{
        Queue,
        RawDelayedWorkItem,
        RawWorkItem, //
    },
};

/// A queue, which is there from the start of openMosix on.
pub(crate) type WorkQueue = SetOnce<&'static Queue>;

static QUEUE: WorkQueue = SetOnce::new();
/// For gossip and the control connections. It has the priority of a boosted migration, which would
/// otherwise keep a node with few CPUs silent until its peers take it for down.
pub(crate) static CONTROL: WorkQueue = SetOnce::new();
/// For the links to other nodes, which may be slow to take an answer.
pub(crate) static LINKS: WorkQueue = SetOnce::new();
/// For the page streams of guests, whose pages may have to be read from a disk, or wait for memory.
pub(crate) static STREAMS: WorkQueue = SetOnce::new();
/// For the lanes of oMFS. A file system may flush any queue, so this one cannot serve reclaim.
static FILES: WorkQueue = SetOnce::new();
/// For loops that never end. It has no rescuer, which such a loop could occupy for good.
static SERVICES: WorkQueue = SetOnce::new();
/// For work that may wait for reclaim or for a file system: the kernel's default queue.
pub(crate) static BACKGROUND: WorkQueue = SetOnce::new();

/// Gives a queue a rescuer thread, which guarantees forward progress under memory pressure.
const RECLAIMS: u32 = bindings::wq_flags_WQ_MEM_RECLAIM;

/// Makes the queues. They exist for ever.
pub(crate) fn start() -> Result {
    QUEUE.populate(make(c"openmosix", RECLAIMS)?);
    let is_urgent = bindings::wq_flags_WQ_HIGHPRI;
    CONTROL.populate(make(c"openmosix_control", RECLAIMS | is_urgent)?);
    LINKS.populate(make(c"openmosix_links", RECLAIMS)?);
    STREAMS.populate(make(c"openmosix_streams", RECLAIMS)?);
    FILES.populate(make(c"openmosix_files", 0)?);
    SERVICES.populate(make(c"openmosix_services", 0)?);
    BACKGROUND.populate(kernel::workqueue::system_dfl());
    Ok(())
}

fn make(name: &'static CStr, flags: u32) -> Result<&'static Queue> {
    // SAFETY: The format takes one string, which is valid.
    let queue = unsafe {
        bindings::alloc_workqueue_noprof(
            c"%s".as_char_ptr(),
            bindings::wq_flags_WQ_UNBOUND | flags,
            bindings::wq_consts_WQ_UNBOUND_MAX_ACTIVE as i32,
            name.as_char_ptr(),
        )
    };
    if queue.is_null() {
        return Err(ENOMEM);
    }
    // SAFETY: It was just made, and is never destroyed.
    Ok(unsafe { Queue::from_raw(queue) })
}

/// Has `work` done soon. Fails without memory for it.
pub(crate) fn spawn(work: impl FnOnce() + Send + 'static) -> Result {
    spawn_on(&QUEUE, work)
}

/// The same for work that lasts as long as this node uses another one.
pub(crate) fn spawn_link(work: impl FnOnce() + Send + 'static) -> Result {
    spawn_on(&LINKS, work)
}

/// The same for work that waits for a page stream to begin.
pub(crate) fn spawn_stream(work: impl FnOnce() + Send + 'static) -> Result {
    spawn_on(&STREAMS, work)
}

/// The same for work that lasts as long as another node uses a file lane.
pub(crate) fn spawn_lane(work: impl FnOnce() + Send + 'static) -> Result {
    spawn_on(&FILES, work)
}

/// Runs `step` again and again in a worker of its own. `step` waits for its next event.
pub(crate) fn spawn_service(step: impl Fn() + Send + 'static) -> Result {
    spawn_on(&SERVICES, move || loop {
        step();
        might_sleep();
    })
}

/// Like [`spawn`], on [`BACKGROUND`].
pub(crate) fn spawn_background(work: impl FnOnce() + Send + 'static) -> Result {
    spawn_on(&BACKGROUND, work)
}

fn spawn_on(queue: &WorkQueue, work: impl FnOnce() + Send + 'static) -> Result {
    let queue = queue.copy().ok_or(ENODEV)?;
    Ok(queue.try_spawn(GFP_KERNEL, work)?)
}

/// Has a work item run soon. One that is queued already is run once.
pub(crate) fn run<W, const ID: u64>(item: W)
where
    W: RawWorkItem<ID> + Send + 'static,
{
    if let Some(queue) = QUEUE.copy() {
        let _ = queue.enqueue(item);
    }
}

/// Has a work item run after `ms` milliseconds. One that is queued already is run once.
pub(crate) fn run_after<W, const ID: u64>(item: W, ms: u32)
where
    W: RawDelayedWorkItem<ID> + Send + 'static,
{
    run_after_on(&QUEUE, item, ms);
}

/// The same on another queue. An item is always run on the same one.
pub(crate) fn run_after_on<W, const ID: u64>(queue: &WorkQueue, item: W, ms: u32)
where
    W: RawDelayedWorkItem<ID> + Send + 'static,
{
    if let Some(queue) = queue.copy() {
        let _ = queue.enqueue_delayed(item, msecs_to_jiffies(ms));
    }
}

/// Has a work item run soon, also one that is queued to run later. One that runs now is run once more.
pub(crate) fn run_now<W, const ID: u64>(item: W)
where
    W: RawDelayedWorkItem<ID> + Send + 'static,
{
    run_now_on(&QUEUE, item);
}

/// The same on another queue. Never sleeps.
pub(crate) fn run_now_on<W, const ID: u64>(queue: &WorkQueue, item: W)
where
    W: RawDelayedWorkItem<ID> + Send + 'static,
{
    let Some(queue) = queue.copy() else {
        return;
    };
    let queue = core::ptr::from_ref(queue).cast_mut().cast();
    // SAFETY: `Queue` is transparent, and ours exists for ever. `work` is valid during the call, and part of a
    // `delayed_work` by the safety requirements of `RawDelayedWorkItem`. If the item was queued before, we return
    // `false`, as we must: it runs with what was given away then. Otherwise it is queued now, and we return `true`.
    let _ = unsafe {
        item.__enqueue(move |work| {
            !bindings::mod_delayed_work_on(
                bindings::wq_misc_consts_WORK_CPU_UNBOUND as i32,
                queue,
                container_of!(work, bindings::delayed_work, work),
                0,
            )
        })
    };
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_queue)]
mod tests {
    use super::*;
    use crate::sys::wait::{
        poll_until,
        Deadline, //
    };
    use kernel::{
        impl_has_delayed_work, new_delayed_work,
        sync::{
            atomic::{
                Atomic,
                Relaxed, //
            },
            Arc, //
        },
        workqueue::{
            DelayedWork,
            WorkItem, //
        },
    };

    /// Counts how often it has run.
    #[pin_data]
    struct Counter {
        runs: Atomic<u32>,
        #[pin]
        work: DelayedWork<Counter>,
    }

    impl_has_delayed_work! {
        impl HasDelayedWork<Self> for Counter { self.work }
    }

    impl WorkItem for Counter {
        type Pointer = Arc<Counter>;

        fn run(counter: Arc<Counter>) {
            counter.runs.add(1, Relaxed);
        }
    }

    #[test]
    fn what_is_to_run_later_can_be_run_now() -> Result {
        let counter = Arc::pin_init(
            pin_init!(Counter {
                runs: Atomic::new(0),
                work <- new_delayed_work!("Counter::work"),
            }),
            GFP_KERNEL,
        )?;
        run_after(counter.clone(), 600_000);
        for runs in 1..=2 {
            run_now(counter.clone());
            poll_until(Deadline::ms(5_000), 10, || {
                counter.runs.load(Relaxed) >= runs
            })?;
            assert_eq!(counter.runs.load(Relaxed), runs);
        }
        Ok(())
    }
}
