// SPDX-License-Identifier: GPL-2.0-only

//! `/proc/hpc/nodes/N`: the facts that this node knows of each node.

use crate::{
    balance::isa::Isa,
    cluster::{
        self,
        node_info::NodeInfo,
        sleep, //
    },
    sys::proc::{
        Dir,
        Files,
        ProcFile,
        Show, //
    },
    wire::id::NodeId, //
};
use kernel::{
    prelude::*,
    seq_file::SeqFile,
    seq_print, //
};

/// One file for each fact.
const FACTS: &[ProcFile<NodeId>] = &[
    ProcFile::new(
        c"status",
        Show::Number(|node| Ok(info(node)?.status().into())),
    ),
    ProcFile::new(
        c"address",
        Show::Text(|node, to| {
            info(node)?;
            seq_print!(to, "{}\n", cluster::ip(*node).ok_or(ENODEV)?);
            Ok(())
        }),
    ),
    // The name of its host; an empty line if that is not known.
    ProcFile::new(
        c"name",
        Show::Text(|node, to| {
            info(node)?;
            let name = cluster::name(*node);
            seq_print!(to, "{}\n", name.as_ref().map_or("", |name| name.as_str()));
            Ok(())
        }),
    ),
    // Whether what travels to it and from it is not encrypted.
    ProcFile::new(
        c"plain",
        Show::Number(|node| {
            info(node)?;
            Ok(cluster::is_plain(*node).into())
        }),
    ),
    ProcFile::new(
        c"speed",
        Show::Number(|node| Ok(info(node)?.speed().into())),
    ),
    ProcFile::new(
        c"asleep",
        Show::Number(|node| Ok(sleep::is_asleep(sleep::epoch_of(*node)).into())),
    ),
    ProcFile::new(c"CPUs", Show::Number(|node| Ok(info(node)?.cpus().into()))),
    ProcFile::new(
        c"cores",
        Show::Number(|node| Ok(info(node)?.cores().into())),
    ),
    ProcFile::new(c"mem", Show::Number(|node| Ok(info(node)?.free()))),
    ProcFile::new(c"rmem", Show::Number(|node| Ok(info(node)?.raw))),
    ProcFile::new(c"tmem", Show::Number(|node| Ok(info(node)?.total()))),
    ProcFile::new(c"load", Show::Number(|node| Ok(info(node)?.load().into()))),
    ProcFile::new(
        c"util",
        Show::Number(|node| Ok(info(node)?.utilisability().into())),
    ),
    ProcFile::new(
        c"guests",
        Show::Number(|node| Ok(info(node)?.guests().into())),
    ),
    ProcFile::new(
        c"loadlimit",
        Show::Number(|node| Ok(info(node)?.limits().load.into())),
    ),
    ProcFile::new(
        c"llimitmode",
        Show::Number(|node| Ok(info(node)?.limits().load_scope.number().into())),
    ),
    ProcFile::new(
        c"cpulimit",
        Show::Number(|node| Ok(info(node)?.limits().cpu.into())),
    ),
    ProcFile::new(
        c"climitmode",
        Show::Number(|node| Ok(info(node)?.limits().cpu_scope.number().into())),
    ),
    ProcFile::new(
        c"maxguests",
        Show::Number(|node| Ok(info(node)?.limits().guests.into())),
    ),
    ProcFile::new(c"age", Show::Number(|node| Ok(info(node)?.age_ms))),
    ProcFile::new(
        c"fits",
        Show::Text(|node, to| {
            seq_print!(to, "{}\n", info(node)?.fits());
            Ok(())
        }),
    ),
    // The instruction set; empty until the node has reported.
    ProcFile::new(
        c"processor",
        Show::Text(|node, to| info(node)?.isa().map_or(Ok(()), |isa| show_isa(isa, to))),
    ),
];

/// Shows an instruction set as `key: value` lines.
pub(super) fn show_isa(isa: &Isa, to: &SeqFile) -> Result {
    for (key, features) in [("features", isa.has), ("hidden", isa.hidden)] {
        seq_print!(to, "{}:", key);
        for name in features.names() {
            seq_print!(to, " {}", name);
        }
        seq_print!(to, "\n");
    }
    seq_print!(to, "avx512_offset: {}\n", isa.avx512_offset);
    seq_print!(to, "pkru_offset: {}\n", isa.pkru_offset);
    seq_print!(to, "filters: {}\n", u8::from(isa.filters));
    Ok(())
}

fn info(node: &NodeId) -> Result<NodeInfo> {
    NodeInfo::new(*node).ok_or(ENODEV)
}

/// The directories of all nodes.
pub(super) struct Dirs {
    dirs: KVVec<(NodeId, Files<NodeId>)>,
    root: Dir,
}

impl Dirs {
    pub(super) fn new(root: &Dir) -> Result<Self> {
        Ok(Self {
            dirs: KVVec::new(),
            root: Dir::new(c"nodes", Some(root))?,
        })
    }

    /// Makes the directories those of the nodes that are known now.
    pub(super) fn refresh(&mut self) -> Result {
        let mut ids = KVVec::new();
        cluster::each(|id, _| Ok(ids.push(id, GFP_KERNEL)?))?;
        self.dirs.retain(|(id, _)| ids.contains(id));
        for id in ids {
            if !self.dirs.iter().any(|(known, _)| *known == id) {
                let dir = Dir::numbered(id.get().into(), &self.root)?;
                let files = Files::new(dir, &[FACTS], id)?;
                self.dirs.push((id, files), GFP_KERNEL)?;
            }
        }
        Ok(())
    }
}
