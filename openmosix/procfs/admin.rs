// SPDX-License-Identifier: GPL-2.0-only

//! `/proc/hpc/admin`: configuration, switches and counters of this node.

use super::{
    switches,
    TREE, //
};
#[cfg(CONFIG_OPENMOSIX_MFS)]
use crate::omfs;
use crate::{
    balance::vector::Status,
    cluster::{
        self,
        stats, //
    },
    grants,
    guest,
    link::reject::Refusal,
    node_map::MAX_TEXT,
    placement,
    process::policy::calls::NODE_CALLS,
    sys::{
        machine,
        proc::{
            Dir,
            Files,
            ProcFile,
            Show, //
        },
    },
    wire::VERSION, //
};
use kernel::{
    prelude::*,
    seq_file::SeqFile,
    seq_print, //
};

/// The version of openMosix.
const RELEASE: &str = "0.1";

const FILES: &[ProcFile<()>] = &[
    // The whole configuration. The key is never shown.
    ProcFile::new(c"config", Show::Text(show_config)).secret(MAX_TEXT, write_config),
    // The addresses that this node joins by, each with the node there, or 0, and the state of the link.
    ProcFile::new(c"join", Show::Text(|(), to| cluster::show_joins(to))),
    // The id of this node; writing 0 switches openMosix off.
    ProcFile::new(c"mospe", Show::Number(id)).writable(switch_off),
    ProcFile::new(c"transient", Show::Number(transient)).writable(set_transient),
    ProcFile::new(c"version", Show::Text(show_version)),
    // The instruction set of this node, also while openMosix is off.
    ProcFile::new(
        c"processor",
        Show::Text(|(), to| super::nodes::show_isa(cluster::isa::own(), to)),
    ),
    // How many strangers were refused, and why.
    ProcFile::new(c"refused", Show::Text(show_refused)),
    // The cost of balancing since boot.
    ProcFile::new(c"spent", Show::Text(show_spent)),
    // The system calls of migrated processes, and the name cache.
    ProcFile::new(c"calls", Show::Text(show_calls)),
];

/// Makes the directory.
pub(super) fn files(root: &Dir) -> Result<Files<()>> {
    let tables = [
        FILES,
        switches::FILES,
        #[cfg(CONFIG_OPENMOSIX_MFS)]
        mfs::FILES,
        #[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
        fault::FILES,
    ];
    Files::new(Dir::new(c"admin", Some(root))?, &tables, ())
}

/// Changes the configuration, and the directories of the nodes with it.
fn reconfigure(change: impl FnOnce() -> Result) -> Result {
    let mut nodes = TREE.as_ref().ok_or(ENODEV)?.nodes.lock();
    change()?;
    #[cfg(CONFIG_OPENMOSIX_MFS)]
    omfs::refresh();
    placement::refresh()?;
    nodes.refresh()
}

fn show_config(_: &(), to: &SeqFile) -> Result {
    cluster::show(to);
    Ok(())
}

fn write_config(_: &(), text: &[u8]) -> Result {
    reconfigure(|| cluster::configure(text))
}

fn id(_: &()) -> Result<u64> {
    Ok(cluster::id_self().map_or(0, |id| id.get().into()))
}

fn switch_off(_: &(), text: &[u8]) -> Result {
    if text.trim_ascii() != b"0" {
        return Err(EINVAL);
    }
    let off = || {
        reconfigure(|| {
            cluster::gossip::farewell();
            cluster::off();
            Ok(())
        })
    };
    #[cfg(CONFIG_OPENMOSIX_MFS)]
    if cluster::id_self().is_some() {
        return omfs::shut_down(off);
    }
    off()
}

fn transient(_: &()) -> Result<u64> {
    Ok(cluster::with(|balancer| balancer.transient.bits()).map_or(0, u64::from))
}

fn set_transient(_: &(), text: &[u8]) -> Result {
    let flags = Status::from_bits(switches::number(text)?.try_into().or(Err(EINVAL))?);
    let allowed = (Status::LSTAY.with(Status::BLOCK, true)).with(Status::EXPEL, true);
    if !allowed.has(flags) {
        return Err(EINVAL);
    }
    // The flags end with the membership, so there are none to set while openMosix is off.
    cluster::with(|balancer| balancer.transient = flags);
    Ok(())
}

fn show_version(_: &(), to: &SeqFile) -> Result {
    let linux = machine::linux();
    seq_print!(to, "openMosix {RELEASE} protocol {VERSION} linux {linux}\n");
    Ok(())
}

fn show_refused(_: &(), to: &SeqFile) -> Result {
    for refusal in Refusal::ALL {
        seq_print!(to, "{} {}\n", refusal.name(), refusal.count());
    }
    Ok(())
}

fn show_spent(_: &(), to: &SeqFile) -> Result {
    for (name, number) in stats::all() {
        seq_print!(to, "{name} {number}\n");
    }
    Ok(())
}

fn show_calls(_: &(), to: &SeqFile) -> Result {
    let calls = NODE_CALLS.read();
    let as_home = [
        ("local", calls.local),
        ("forwarded", calls.forwarded),
        ("overhead_us", calls.overhead_us),
        ("leases", grants::count_nonblocking()),
        ("pins", grants::pins::count() as u64),
    ];
    for (name, number) in [&as_home[..], &guest::local::counters()]
        .into_iter()
        .flatten()
    {
        seq_print!(to, "{name} {number}\n");
    }
    Ok(())
}

#[cfg(CONFIG_OPENMOSIX_MFS)]
mod mfs {
    use super::*;
    use crate::omfs::{
        export,
        users,
        MAX_USER_TABLE, //
    };

    /// The rights of other nodes over files of this one.
    pub(super) const FILES: &[ProcFile<()>] = &[
        ProcFile::new(c"nomfs", Show::Number(|()| Ok(export::is_closed().into()))).writable(close),
        ProcFile::new(c"export", Show::Text(|(), to| export::show(to)))
            .writable_up_to(MAX_TEXT, |(), text| export::write(text)),
        ProcFile::new(
            c"export_refused",
            Show::Text(|(), to| export::show_refused(to)),
        ),
        ProcFile::new(c"written_back", Show::Number(|()| Ok(omfs::written_back()))),
        ProcFile::new(c"users", Show::Text(|(), to| users::show_table(to)))
            .writable_up_to(MAX_USER_TABLE, |(), text| users::write_table(text)),
        ProcFile::new(c"trustuids", Show::Text(|(), to| users::show_trusted(to)))
            .writable_up_to(MAX_TEXT, |(), text| users::write_trusted(text)),
        ProcFile::new(
            c"peer_users",
            Show::Text(|(), to| omfs::show_comparison(to)),
        ),
    ];

    fn close(_: &(), text: &[u8]) -> Result {
        export::close(switches::switch(text)?);
        Ok(())
    }
}

#[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
mod fault {
    use super::*;
    use crate::{
        fault_inject::{
            arm,
            armed,
            Point, //
        },
        link::silence, //
        quiesce_test,
    };

    /// The points where tests make something fail.
    pub(super) const FILES: &[ProcFile<()>] = &[
        ProcFile::new(c"fault", Show::Text(show)).secret(64, |(), text| arm(text)),
        ProcFile::new(c"halt", Show::Text(|(), to| quiesce_test::show(to)))
            .secret(64, |(), text| quiesce_test::command(text)),
        ProcFile::new(c"silence_ms", Show::Number(silence_ms)).writable(set_silence_ms),
    ];

    fn silence_ms(_: &()) -> Result<u64> {
        Ok(silence::limit_ms().into())
    }

    fn set_silence_ms(_: &(), text: &[u8]) -> Result {
        silence::set_limit_ms(switches::number(text)?)
    }

    fn show(_: &(), to: &SeqFile) -> Result {
        for point in Point::ALL {
            seq_print!(to, "{} {}\n", point.name(), armed(*point));
        }
        Ok(())
    }
}
