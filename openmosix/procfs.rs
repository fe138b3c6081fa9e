// SPDX-License-Identifier: GPL-2.0-only

//! The files of the administrator: `/proc/hpc`.
//!
//! ```text
//! /proc/hpc/admin/     switches and counters     admin, switches
//! /proc/hpc/nodes/N/   one node each             nodes
//! /proc/hpc/remote/P/  one guest each            crate::guest::proc
//! /proc/hpc/decay/     how processes are seen    decay
//! /proc/hpc/events     migrations and membership crate::event_log
//! /proc/PID/           orders, and where it is    pid, rules, why
//! ```

mod admin;
mod decay;
mod nodes;
pub(crate) mod pid;
mod rules;
mod switches;
mod why;

use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Mutex,
        SetOnce, //
    },
};

use crate::{
    event_log::EventReader,
    guest,
    sys::{
        proc::{
            Dir,
            Files, //
        },
        proc_stream,
        workqueue, //
    },
};

/// The whole tree.
///
/// # Locks
///
/// `nodes` is the outermost lock of all: it is held while the configuration changes, and while files are removed,
/// which waits for their readers. Nothing that a file does takes it but writing a configuration.
#[pin_data]
struct Tree {
    _admin: Files<()>,
    _decay: Files<()>,
    #[pin]
    nodes: Mutex<nodes::Dirs>,
    _root: Dir,
}

static TREE: SetOnce<Pin<KBox<Tree>>> = SetOnce::new();

/// Makes `/proc/hpc`.
pub(crate) fn start() -> Result {
    let root = Dir::new(c"hpc", None)?;
    let nodes = nodes::Dirs::new(&root)?;
    guest::proc::start(Dir::new(c"remote", Some(&root))?);
    let admin = admin::files(&root)?;
    let decay = decay::files(&root)?;
    // Only for root: the log names the processes of all users, whatever `hidepid` says.
    proc_stream::create::<EventReader>(&root, c"events", 0o400)?;
    let tree = KBox::pin_init(
        pin_init!(Tree {
            _admin: admin,
            _decay: decay,
            nodes <- new_mutex!(nodes, "Tree::nodes"),
            _root: root,
        }),
        GFP_KERNEL,
    )?;
    TREE.populate(tree);
    Ok(())
}

/// Makes the directories those of the nodes that are known now. Does not wait: a file is removed only when its readers are
/// done, and the caller has a connection to listen to.
pub(crate) fn nodes_changed() {
    static FOLLOW: Atomic<bool> = Atomic::new(false);

    let work = || {
        let Some(tree) = TREE.as_ref() else {
            return;
        };
        let mut nodes = tree.nodes.lock();
        // The next call sees the changes that come from here on.
        FOLLOW.store(false, Relaxed);
        // A directory that there is no memory for is made the next time.
        let _ = nodes.refresh();
    };
    if FOLLOW.cmpxchg(false, true, Relaxed).is_ok() && workqueue::spawn(work).is_err() {
        FOLLOW.store(false, Relaxed);
    }
}
