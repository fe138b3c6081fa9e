// SPDX-License-Identifier: GPL-2.0-only

//! Landlock domains and seccomp filters: their transfer, and their effect on a tool's requests.
//!
//! A filter describes the calls of its program, so it would refuse the tool's calls or kill the
//! process for them. These rules replace it:
//!
//! * The filters of the tool judge each request, so the tool gains no call.
//! * A process with a filter that the tool lacks only answers queries, so its rights serve no call
//!   that changes the process or creates a resource.
//! * So does a process that lacks a filter of the tool, which could otherwise run its code there.
//!
//! To restore a sandbox, the tool has a spare process build it with the ordinary calls. Threads
//! then take it from there, so that they share it as they did before.

use crate::{
    link::stream::{
        Frame,
        ImageSink, //
    },
    process::{
        freeze::FreezeRequest,
        group::threads::ThreadPart,
        Process, //
    },
    sys::confinement::{
        self,
        Authority,
        FilterChain,
        HeldCredentials,
        ThreadConfinement, //
    },
    wire::{
        checkpoint::{
            ConfineFiles,
            ConfineThread,
            FilterProgram,
            LayerEnd,
            LayerRequest,
            LayerRule,
            ProgramRequest,
            SandboxOwner,
            SandboxRequest,
            SandboxState, //
        },
        image::Thread,
        List,
        Records, //
    }, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    prelude::*,
    task::Task, //
};

/// The calls whose work the frames of an image do.
const IMAGE_CALLS: [u32; 8] = [
    bindings::__NR_brk,
    bindings::__NR_rseq,
    bindings::__NR_rt_sigaction,
    bindings::__NR_rt_sigprocmask,
    bindings::__NR_rt_sigreturn,
    bindings::__NR_set_robust_list,
    bindings::__NR_set_tid_address,
    bindings::__NR_sigaltstack,
];

/// The options of `prctl()` whose work those frames do.
const IMAGE_OPTIONS: [u64; 3] = [
    1,  // PR_SET_PDEATHSIG
    15, // PR_SET_NAME
    29, // PR_SET_TIMERSLACK
];

/// The flags with which a loaded thread is created.
const THREAD_FLAGS: u32 = bindings::CLONE_VM
    | bindings::CLONE_FS
    | bindings::CLONE_FILES
    | bindings::CLONE_SIGHAND
    | bindings::CLONE_THREAD
    | bindings::CLONE_SYSVSEM;

/// The flag with which a loaded thread takes its filters.
const SECCOMP_FILTER_FLAG_SPEC_ALLOW: u64 = 1 << 2;

fn require(is_permitted: bool) -> Result {
    is_permitted.then_some(()).ok_or(EPERM)
}

/// Fails unless the tool's filters permit a call with this first argument.
pub(super) fn check_call(tool: &Authority, nr: u32, first: u64) -> Result {
    require(tool.filters.permit(nr, &[first, 0, 0, 0, 0, 0]))
}

/// Returns whether the current process may do more than answer queries. The filters of a held
/// process come from a tool.
pub(super) fn may_set_up(process: &Process, request: &FreezeRequest) -> bool {
    let tool = &request.tool.filters;
    FilterChain::of(current!()).includes(tool) && (process.is_held() || tool.include_own())
}

/// Fails unless the tool could create a task with these flags itself.
pub(super) fn check_clone(tool: &Authority, flags: u64) -> Result {
    check_call(tool, bindings::__NR_clone, flags)
}

/// Fails unless the tool could set the state that any image sets.
pub(super) fn check_image(tool: &Authority) -> Result {
    require(IMAGE_CALLS.iter().all(|nr| tool.filters.always_permit(*nr)))?;
    let check = |option| check_call(tool, bindings::__NR_prctl, option);
    IMAGE_OPTIONS.into_iter().try_for_each(check)
}

/// Fails unless the tool could create the thread in `frame` if it `is_new`, and set its personality.
pub(super) fn check_thread(tool: &Authority, frame: &Frame, is_new: bool) -> Result {
    if is_new {
        check_clone(tool, THREAD_FLAGS.into())?;
    }
    match frame.read::<Thread<'_>>()?.state.personality {
        0 => Ok(()),
        personality => check_call(tool, bindings::__NR_personality, personality.into()),
    }
}

fn find_thread(parts: &[ThreadPart], id: u32) -> Result<&Task> {
    Ok(&parts.iter().find(|part| part.id == id).ok_or(EINVAL)?.task)
}

/// Returns the credentials that have the Landlock domain of `owner`. A socket may come from a task
/// that the tool cannot inspect, and then has none.
fn find_domain(
    tool: &Authority,
    parts: &[ThreadPart],
    owner: SandboxOwner,
) -> Result<Option<HeldCredentials>> {
    Ok(match owner.thread {
        0 => HeldCredentials::of_socket(owner.descriptor)
            .filter(|it| it.is_within(&tool.credentials)),
        id => Some(HeldCredentials::of(find_thread(parts, id)?)),
    })
}

fn encode_ids(ids: impl Iterator<Item = u64>) -> Result<KVVec<u8>> {
    let mut bytes = KVVec::new();
    for id in ids {
        bytes.extend_from_slice(&id.to_le_bytes(), GFP_KERNEL)?;
    }
    Ok(bytes)
}

/// Answers a `SandboxRequest`.
pub(super) fn send_state(request: &FreezeRequest, parts: &[ThreadPart], frame: &Frame) -> Result {
    let SandboxRequest { owner } = frame.read()?;
    let credentials = find_domain(&request.tool, parts, owner)?;
    let domain = credentials.as_ref().map(HeldCredentials::domain);
    let domain = domain.unwrap_or_default();
    let layers = credentials
        .iter()
        .flat_map(|it| (0..domain.layers).map(|index| it.layer(index).id));
    let thread = find_thread(parts, owner.thread).ok();
    let chain = thread.map(FilterChain::of);
    let filters = chain.iter().flat_map(FilterChain::iter).map(|it| it.id);
    let denied = match thread {
        Some(_) => 0,
        None => confinement::deny_to_file(owner.descriptor, 0),
    };
    let (layers, filters) = (encode_ids(layers)?, encode_ids(filters)?);
    request.channel.send_part(&SandboxState {
        no_new_privs: thread.is_some_and(confinement::has_no_new_privs).into(),
        own_layers: domain.own_layers,
        mutes_subdomains: domain.mutes_subdomains.into(),
        denied,
        layers: List::new(&layers)?,
        filters: Records::new(&filters)?,
    })
}

/// Answers a `LayerRequest`.
pub(super) fn send_layer(request: &FreezeRequest, parts: &[ThreadPart], frame: &Frame) -> Result {
    let LayerRequest { owner, index } = frame.read()?;
    let credentials = find_domain(&request.tool, parts, owner)?;
    let credentials = credentials.filter(|it| index < it.domain().layers);
    let credentials = credentials.ok_or(EINVAL)?;
    for is_port in [false, true] {
        credentials.for_each_rule(index, is_port, |rule, names| {
            request.channel.send_part(&LayerRule {
                is_port: is_port.into(),
                flags: rule.flags,
                access: rule.access,
                object: rule.object,
                device: rule.device,
                names,
            })
        })?;
    }
    let layer = credentials.layer(index);
    request.channel.send_part(&LayerEnd {
        ruleset: layer.ruleset,
        flags: layer.flags,
    })
}

/// Answers a `ProgramRequest`.
pub(super) fn send_program(request: &FreezeRequest, parts: &[ThreadPart], frame: &Frame) -> Result {
    let ProgramRequest { thread, index } = frame.read()?;
    let chain = FilterChain::of(find_thread(parts, thread)?);
    let filter = chain.iter().nth(index as usize).ok_or(EINVAL)?;
    request.channel.send_part(&FilterProgram {
        flags: filter.flags,
        program: filter.program,
    })
}

/// Applies `take` to the task `id`, unless that is 0. The tool must be able to inspect the task.
fn take_from<T>(tool: &Authority, id: u32, take: fn(&Task) -> T) -> Result<Option<T>> {
    match id {
        0 => Ok(None),
        id => Ok(Some(take(&*tool.credentials.find_task(id)?))),
    }
}

/// Returns the sandbox that a `ConfineThread` frame names.
pub(super) fn for_thread(tool: &Authority, frame: &Frame) -> Result<ThreadConfinement> {
    let wanted: ConfineThread = frame.read()?;
    let no_new_privs = wanted.no_new_privs != 0;
    require(no_new_privs || tool.credentials.may_restrict())?;
    if wanted.filters_of != 0 {
        let mode = bindings::SECCOMP_SET_MODE_FILTER;
        let flags = SECCOMP_FILTER_FLAG_SPEC_ALLOW;
        let args = [mode.into(), flags, 0, 0, 0, 0];
        require(tool.filters.permit(bindings::__NR_seccomp, &args))?;
    }
    if wanted.domain_of != 0 || wanted.mutes_subdomains != 0 {
        check_call(tool, bindings::__NR_landlock_restrict_self, 0)?;
    }
    let filters = take_from(tool, wanted.filters_of, FilterChain::of)?;
    // A task that has been killed has released its filters.
    if filters
        .as_ref()
        .is_some_and(|it| it.iter().next().is_none())
    {
        return Err(ESRCH);
    }
    Ok(ThreadConfinement {
        domain: take_from(tool, wanted.domain_of, HeldCredentials::of)?,
        filters,
        no_new_privs,
        own_layers: wanted.own_layers,
        mutes_subdomains: wanted.mutes_subdomains != 0,
    })
}

/// The Landlock state that the files of a tool's calls get. Landlock fixes it when it creates a
/// file, which a restart does outside the job's domains.
#[derive(Default)]
pub(super) struct FileConfinement {
    /// The credentials with which sockets are created.
    creator: Option<HeldCredentials>,
    /// The rights that opened files lose.
    denied: u64,
}

impl FileConfinement {
    /// Returns the state that a `ConfineFiles` frame names.
    pub(super) fn new(request: &FreezeRequest, frame: &Frame) -> Result<Self> {
        let ConfineFiles { domain_of, denied } = frame.read()?;
        let source = take_from(&request.tool, domain_of, HeldCredentials::of)?;
        let creator = source.map(|it| it.lend_domain()).transpose()?;
        Ok(Self { creator, denied })
    }

    /// Runs `call`, the system call `nr`, and returns its result.
    pub(super) fn apply(&self, nr: u32, call: impl FnOnce() -> i64) -> i64 {
        match (nr, &self.creator) {
            (bindings::__NR_socket | bindings::__NR_socketpair, Some(creator)) => {
                creator.act_as(call)
            }
            (bindings::__NR_openat, _) => {
                let result = call();
                if let Ok(descriptor) = u32::try_from(result) {
                    confinement::deny_to_file(descriptor, self.denied);
                }
                result
            }
            _ => call(),
        }
    }
}
