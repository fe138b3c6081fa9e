// SPDX-License-Identifier: GPL-2.0-only
//! Restores the Landlock domains and the seccomp filters of a job.
//!
//! For each layer and each filter, a spare process adds it to those of its parent with the ordinary
//! calls. The threads then take their sandboxes from these *builders*, and so share them as before.

use std::collections::HashMap;
use std::path::Path;

use nix::time::ClockId;
use rustix::process::{Pid, WaitOptions};

use super::{Report, tree};
use crate::error::{Context, Error, Result};
use crate::image::{Arg, Image, c_string, call, words};
use crate::manifest::{
    Filter, Inode, Layer, Manifest, Name, Nested, OpenSandbox, Rule, Sandboxes, Target,
    ThreadSandbox, lineage,
};
use crate::proc;
use crate::save::sandbox::{Collector, examine, identify};
use pure::wire::checkpoint::{ConfineFiles, ConfineThread, ForkRequest};

const RULE_PATH_BENEATH: u32 = 1;
const RULE_NET_PORT: u32 = 2;
/// The flags of `landlock_restrict_self()` that select the logging of a layer.
const LOG_FLAGS: u32 = 3;

/// A node in one of the two trees.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Node {
    Layer(usize),
    Filter(usize),
}

/// The builders of a restart. Each is created when it is first needed.
pub(super) struct Builders<'a> {
    sandboxes: &'a Sandboxes,
    /// The job's parent, which has the sandbox of `mosrestore`.
    parent: &'a Image,
    /// The builder of each node so far, or `None` if `parent` has that node already.
    built: HashMap<Node, Option<Image>>,
    /// The lowest id that the job does not use.
    spare_id: u32,
    /// Whether the node has not been rebooted since the save.
    is_same_boot: bool,
    /// The time of day at which the restart began to create files, in nanoseconds.
    begin: i64,
    /// The sandbox of the files that `parent` creates.
    files: OpenSandbox,
}

/// Returns the nodes of `tree` that equal those of `own`, a chain, from the oldest one on.
fn matching<T>(
    tree: &[Nested<T>],
    own: &[Nested<T>],
    is_equal: impl Fn(usize, &T) -> bool,
) -> Vec<usize> {
    // The length of the chain that ends with each node that matches.
    let mut depths: HashMap<usize, usize> = HashMap::new();
    for (index, node) in tree.iter().enumerate() {
        let above = node.parent.map_or(Some(0), |parent| depths.get(&parent).copied());
        let above = above.filter(|it| own.get(*it).is_some_and(|own| is_equal(index, &own.own)));
        depths.extend(above.map(|above| (index, above + 1)));
    }
    depths.into_keys().collect()
}

/// Returns whether two layers have the same rules by name.
fn is_same_layer(a: &Layer, b: &Layer) -> bool {
    let is_same = |(a, b): (&Rule, &Rule)| {
        let is_same_target = match (&a.target, &b.target) {
            (Target::File { path: a, .. }, Target::File { path: b, .. }) => a == b,
            (a, b) => a == b,
        };
        is_same_target && (a.access, a.flags) == (b.access, b.flags)
    };
    (a.ruleset, a.flags, a.rules.len()) == (b.ruleset, b.flags, b.rules.len())
        && a.rules.iter().zip(&b.rules).all(is_same)
}

impl<'a> Builders<'a> {
    pub(super) fn new(manifest: &'a Manifest, parent: &'a Image, spare_id: u32) -> Result<Self> {
        let sandboxes = &manifest.sandboxes;
        let Sandboxes { layers, filters, boot, .. } = sandboxes;
        let mut built = HashMap::new();
        if !layers.is_empty() || !filters.is_empty() {
            // The sandbox of an environment must not grow with each restart in it.
            let mut own = Collector::default();
            own.add_thread(parent, parent.pid).about("reading the sandbox of mosrestore")?;
            let own = own.sandboxes;
            let same = matching(filters, &own.filters, |index, own| filters[index].own == *own);
            built.extend(same.into_iter().map(|index| (Node::Filter(index), None)));
            // A layer that only a part of the job has separates that part from the rest.
            let is_common = |index| {
                let has = |it: &ThreadSandbox| lineage(layers, it.layer).any(|it| it == index);
                manifest.thread_sandboxes().all(has)
            };
            let same = matching(layers, &own.layers, |index, own| {
                is_same_layer(&layers[index].own, own) && is_common(index)
            });
            built.extend(same.into_iter().map(|index| (Node::Layer(index), None)));
        }
        let now = std::time::Duration::from(ClockId::CLOCK_REALTIME_COARSE.now()?);
        Ok(Self {
            sandboxes,
            parent,
            built,
            spare_id,
            is_same_boot: *boot == proc::boot()?,
            begin: now.as_nanos() as i64,
            files: OpenSandbox::default(),
        })
    }

    /// Returns the id of the builder of the last of `chain`, which has its newest node first, or 0
    /// if none is needed.
    fn provide(&mut self, chain: impl Iterator<Item = Node>) -> Result<u32> {
        let mut above: Option<Node> = None;
        for node in chain.collect::<Vec<_>>().into_iter().rev() {
            if !self.built.contains_key(&node) {
                let base = above.and_then(|it| self.built[&it].as_ref()).unwrap_or(self.parent);
                let builder = self.build(base, node)?;
                self.built.insert(node, Some(builder));
            }
            above = Some(node);
        }
        Ok(above.and_then(|it| self.built[&it].as_ref()).map_or(0, |builder| builder.pid))
    }

    fn provide_domain(&mut self, layer: Option<usize>) -> Result<u32> {
        let chain = lineage(&self.sandboxes.layers, layer).map(Node::Layer);
        self.provide(chain).about("restoring its Landlock domain")
    }

    /// Creates a child of init that has the sandbox of `base`, and `node` on top of it.
    fn build(&self, base: &Image, node: Node) -> Result<Image> {
        tree::set_next_id(self.spare_id)?;
        let id = base.fork(&ForkRequest { exit_signal: 0, is_sibling: 1, status: -1 })?;
        let builder = Image::open(id as u32)?;
        builder.freeze(|| Ok(()))?;
        call!(builder, SYS_close_range, 0, u32::MAX, 0)?;
        match node {
            Node::Layer(index) => self.add_layer(&builder, &self.sandboxes.layers[index].own)?,
            Node::Filter(index) => add_filter(&builder, &self.sandboxes.filters[index].own)?,
        }
        Ok(builder)
    }

    fn add_layer(&self, builder: &Image, layer: &Layer) -> Result<()> {
        let attributes = words(&layer.ruleset);
        let created =
            call!(builder, SYS_landlock_create_ruleset, Arg::Data(&attributes), attributes.len());
        let ruleset = match created {
            Err(error) if error.is(libc::ENOSYS) || error.is(libc::EOPNOTSUPP) => {
                return Err(Error::new("the running kernel does not have Landlock enabled"));
            }
            created => created?.value,
        };
        for Rule { target, access, flags } in &layer.rules {
            let add = |kind: u32, object: u64| {
                let rule = words(&[*access, object]);
                call!(builder, SYS_landlock_add_rule, ruleset, kind, Arg::Data(&rule), *flags)
            };
            match target {
                Target::Port(port) => drop(add(RULE_NET_PORT, (*port).into())?),
                Target::File { path, kind, inode } => {
                    match self.open(builder, path, *kind, *inode).about(path)? {
                        Ok(file) => {
                            add(RULE_PATH_BENEATH, file).about(path)?;
                            call!(builder, SYS_close, file)?;
                        }
                        Err(cause) => Report::Note(format!(
                            "the job's Landlock sandbox no longer grants access to {path}: {cause}"
                        ))
                        .send(),
                    }
                }
            }
        }
        call!(builder, SYS_landlock_restrict_self, ruleset, layer.flags & LOG_FLAGS).map(drop)
    }

    /// Has `builder` open the file of a rule. Returns the descriptor, or else the reason why the
    /// rule is omitted: it must not pass to another file that has taken the name.
    fn open(
        &self,
        builder: &Image,
        path: &Name,
        kind: u32,
        inode: Option<Inode>,
    ) -> Result<std::result::Result<u64, &'static str>> {
        let flags = (libc::O_PATH | libc::O_NOFOLLOW) as u64;
        let (name, how) = (c_string(path.bytes()), words(&[flags, 0, libc::RESOLVE_NO_SYMLINKS]));
        let opened = call!(
            builder,
            SYS_openat2,
            libc::AT_FDCWD,
            Arg::Data(&name),
            Arg::Data(&how),
            how.len()
        );
        let file = match opened {
            Err(error) if error.is(libc::ENOENT) || error.is(libc::ENOTDIR) => {
                return Ok(Err("it is missing"));
            }
            Err(error) if error.is(libc::ELOOP) => return Ok(Err("its path has a symbolic link")),
            opened => opened?.value,
        };
        let link = proc::path(builder.pid, format_args!("fd/{file}"));
        let (found_kind, found) = identify(&examine(rustix::fs::CWD, Path::new(&link))?);
        let is_other = |saved: Inode| {
            self.is_same_boot && saved.device == found.device && saved != found
                // The restart itself creates missing files.
                && found.born < self.begin
        };
        if found_kind != kind || inode.is_some_and(is_other) {
            call!(builder, SYS_close, file)?;
            return Ok(Err("another file has taken its name"));
        }
        Ok(Ok(file))
    }

    /// Makes the next thread that `image` loads enter `sandbox`. Changes the next id of a task.
    pub(super) fn confine_thread(&mut self, image: &Image, sandbox: &ThreadSandbox) -> Result<()> {
        if sandbox.is_empty() {
            return Ok(());
        }
        let filters = lineage(&self.sandboxes.filters, sandbox.filter).map(Node::Filter);
        image.send(&ConfineThread {
            domain_of: self.provide_domain(sandbox.layer)?,
            filters_of: self.provide(filters).about("restoring its seccomp filters")?,
            no_new_privs: sandbox.no_new_privs.into(),
            own_layers: sandbox.own_layers,
            mutes_subdomains: sandbox.mutes_subdomains.into(),
        })
    }

    /// Gives the files that the parent creates next the Landlock state of the description `open`.
    pub(super) fn confine_files(&mut self, open: usize) -> Result<()> {
        let wanted = self.sandboxes.opens.get(&open).copied().unwrap_or_default();
        if std::mem::replace(&mut self.files, wanted) == wanted {
            return Ok(());
        }
        let domain_of = self.provide_domain(wanted.layer)?;
        self.parent.send(&ConfineFiles { domain_of, denied: wanted.denied })
    }

    /// Ends the builders, and waits until they are gone.
    pub(super) fn finish(self) -> Result<()> {
        let ids: Vec<u32> = self.built.values().flatten().map(|it| it.pid).collect();
        self.built.into_values().flatten().for_each(Image::kill);
        for id in ids {
            let all = WaitOptions::from_bits_retain(libc::__WALL as u32);
            rustix::process::waitpid(Pid::from_raw(id as i32), all)?;
        }
        Ok(())
    }
}

fn add_filter(builder: &Image, filter: &Filter) -> Result<()> {
    /// The size of a `struct sock_fprog`, which the instructions follow here.
    const SIZE: u64 = 16;
    let program = [&words(&[filter.length() as u64, SIZE]), &filter.program.0[..]].concat();
    let logs = libc::SECCOMP_FILTER_FLAG_LOG * u64::from(filter.logs);
    // A mitigation of speculation is a stay reason, so no saved thread had one.
    let flags = logs | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    call!(builder, SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, Arg::Linked(&program, 1))
        .map(drop)
}
