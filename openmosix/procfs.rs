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
pub(crate) mod changes;
mod decay;
mod nodes;
pub(crate) mod pid;
mod rules;
mod switches;
mod why;

use crate::{
    cluster,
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
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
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
    workqueue::spawn_service(follow_nodes)?;
    TREE.populate(tree);
    Ok(())
}

/// Waits for a change of the known nodes, and updates their directories. This has a worker of its
/// own, because removing a file waits for its readers.
fn follow_nodes() {
    if let (Ok(()), Some(tree)) = (cluster::await_nodes_changed(), TREE.as_ref()) {
        // A directory that there is no memory for is made the next time.
        let _ = tree.nodes.lock().refresh();
    }
}
