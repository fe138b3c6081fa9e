// SPDX-License-Identifier: GPL-2.0-only

//! References to the Landlock domains and seccomp filters of tasks, for checkpoints.
//!
//! C headers: [`include/linux/openmosix/landlock.h`](srctree/include/linux/openmosix/landlock.h),
//! [`include/linux/openmosix/seccomp.h`](srctree/include/linux/openmosix/seccomp.h)

use core::ptr::{
    self,
    NonNull, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    error::{
        from_err_ptr,
        to_result, //
    },
    prelude::*,
    sync::aref::ARef,
    task::Task, //
};

/// The Landlock state of credentials.
pub(crate) type RawDomain = bindings::openmosix_domain;
/// A Landlock layer without its rules.
pub(crate) type RawLayer = bindings::openmosix_layer;
/// A Landlock rule without the names of its file.
pub(crate) type RawRule = bindings::openmosix_rule;

safe_calls! {
    /// Removes the Landlock rights `access` from an open file of the current task. Returns the
    /// rights that the file lacks.
    deny_to_file = openmosix_file_deny(descriptor: u32, access: u64) -> u64;
    /// Sets `PR_SET_NO_NEW_PRIVS` for the current task.
    set_no_new_privs = openmosix_set_no_new_privs();
}

/// Returns whether `PR_SET_NO_NEW_PRIVS` is in effect for a task.
pub(crate) fn has_no_new_privs(task: &Task) -> bool {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_has_no_new_privs(task.as_ptr()) }
}

/// A reference to credentials, which include a Landlock domain.
pub(crate) struct HeldCredentials(*const bindings::cred);

// SAFETY: Credentials are immutable, and their count is atomic.
unsafe impl Send for HeldCredentials {}
// SAFETY: As for `Send`.
unsafe impl Sync for HeldCredentials {}

impl HeldCredentials {
    /// Returns the credentials of a task.
    pub(crate) fn of(task: &Task) -> Self {
        // SAFETY: The reference keeps the task alive.
        Self(unsafe { bindings::get_task_cred(task.as_ptr()) })
    }

    /// Returns the credentials that have created a Unix socket of the current task.
    pub(crate) fn of_socket(descriptor: u32) -> Option<Self> {
        // SAFETY: Only reads the descriptor table of `current`.
        let cred = unsafe { bindings::openmosix_socket_cred(descriptor) };
        (!cred.is_null()).then(|| Self(cred))
    }

    /// Returns the current task's credentials with the domain of `self`.
    ///
    /// # Errors
    ///
    /// `EPERM` if that domain lacks a layer of the current task.
    pub(crate) fn lend_domain(&self) -> Result<Self> {
        // SAFETY: `self` holds a reference.
        let cred = unsafe { bindings::openmosix_cred_within(self.0) };
        Ok(Self(from_err_ptr(cred.cast_mut())?))
    }

    /// Returns whether the domain has all layers of that of `outer`.
    pub(crate) fn is_within(&self, outer: &Self) -> bool {
        // SAFETY: Both hold a reference.
        unsafe { bindings::openmosix_domain_is_within(self.0, outer.0) }
    }

    /// Runs `call`, which must not change the task's credentials, with these in their place.
    pub(crate) fn act_as(&self, call: impl FnOnce() -> i64) -> i64 {
        // SAFETY: `self` holds a reference until the override is reverted below.
        let own = unsafe { bindings::openmosix_act_as(self.0) };
        let result = call();
        // SAFETY: The task has kept its reference to `own`.
        unsafe { bindings::openmosix_act_as(own) };
        result
    }

    /// Returns the task with this id, if these credentials may inspect it.
    pub(crate) fn find_task(&self, id: u32) -> Result<ARef<Task>> {
        // SAFETY: `self` holds a reference.
        let task = unsafe { bindings::openmosix_find_inspectable(id, self.0) };
        let task = NonNull::new(task).ok_or(EPERM)?;
        // SAFETY: The function has returned a reference, and `Task` is transparent.
        Ok(unsafe { ARef::from_raw(task.cast()) })
    }

    /// Returns whether a tool with these credentials may put the current task into a sandbox.
    pub(crate) fn may_restrict(&self) -> bool {
        // SAFETY: `self` holds a reference.
        unsafe { bindings::openmosix_may_restrict(self.0) }
    }

    /// Describes the domain.
    pub(crate) fn domain(&self) -> RawDomain {
        let mut domain = RawDomain::default();
        // SAFETY: `self` holds a reference, and `domain` is valid for writes.
        unsafe { bindings::openmosix_domain_get(self.0, &mut domain) };
        domain
    }

    /// Describes the layer with this index. All fields are 0 if there is none.
    pub(crate) fn layer(&self, index: u32) -> RawLayer {
        let mut layer = RawLayer::default();
        // SAFETY: `self` holds a reference, and `layer` is valid for writes.
        unsafe { bindings::openmosix_layer_get(self.0, index, &mut layer) };
        layer
    }

    /// Passes each network rule or each file rule of a layer to `take`, with its names.
    pub(crate) fn for_each_rule(
        &self,
        index: u32,
        ports: bool,
        mut take: impl FnMut(&RawRule, &[u8]) -> Result,
    ) -> Result {
        let mut names = KVVec::from_elem(0, 2 * bindings::PATH_MAX as usize, GFP_KERNEL)?;
        let (mut cursor, mut rule) = (ptr::null_mut(), RawRule::default());
        loop {
            let room = names.as_mut_ptr();
            // SAFETY: `self` keeps the domain alive, into which `cursor` points. `room` has the
            // documented size.
            let found = unsafe {
                bindings::openmosix_rule_next(self.0, index, ports, &mut cursor, &mut rule, room)
            };
            if found == 0 {
                return Ok(());
            }
            take(&rule, names.get(..rule.names_len as usize).ok_or(EIO)?)?;
        }
    }
}

impl Drop for HeldCredentials {
    fn drop(&mut self) {
        // SAFETY: `self` holds a reference.
        unsafe { bindings::put_cred(self.0) };
    }
}

/// One seccomp filter.
pub(crate) struct RawFilter<'a> {
    /// Equal for all chains that share the filter.
    pub(crate) id: u64,
    /// The flags of `seccomp()`.
    pub(crate) flags: u32,
    /// The instructions.
    pub(crate) program: &'a [u8],
}

/// A reference to the seccomp filters that a task had. The pointer is null if it had none.
pub(crate) struct FilterChain(*mut bindings::seccomp_filter);

// SAFETY: The parts of a filter that are accessed are immutable, and its counts are atomic.
unsafe impl Send for FilterChain {}
// SAFETY: As for `Send`.
unsafe impl Sync for FilterChain {}

impl FilterChain {
    /// Returns the filters of a task.
    pub(crate) fn of(task: &Task) -> Self {
        // SAFETY: The reference keeps the task alive.
        Self(unsafe { bindings::openmosix_filters_get(task.as_ptr()) })
    }

    /// Returns whether the filters let a call run.
    pub(crate) fn permit(&self, nr: u32, args: &[u64; 6]) -> bool {
        // SAFETY: `self` holds a reference, and there are six arguments.
        unsafe { bindings::openmosix_filters_permit(self.0, nr, args.as_ptr()) }
    }

    /// Returns whether the filters allow a call with any arguments.
    pub(crate) fn always_permit(&self, nr: u32) -> bool {
        // SAFETY: `self` holds a reference, and the arguments are optional.
        unsafe { bindings::openmosix_filters_permit(self.0, nr, ptr::null()) }
    }

    /// Returns whether the chain has all filters of the current task.
    pub(crate) fn include_own(&self) -> bool {
        // SAFETY: `self` holds a reference.
        unsafe { bindings::openmosix_filters_include_own(self.0) }
    }

    /// Returns whether the chain has all filters of `other`.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        let newest = other.iter().next();
        newest.is_none_or(|newest| self.iter().any(|it| it.id == newest.id))
    }

    /// Iterates over the filters, newest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = RawFilter<'_>> {
        let mut rest = self.0;
        core::iter::from_fn(move || {
            let (newest, mut raw) = (NonNull::new(rest)?, bindings::openmosix_filter::default());
            // SAFETY: `self` keeps all filters of the chain alive, and their immutable programs.
            let program = unsafe {
                rest = bindings::openmosix_filter_describe(newest.as_ptr(), &mut raw);
                core::slice::from_raw_parts(raw.program, raw.size as usize)
            };
            Some(RawFilter {
                id: raw.id,
                flags: raw.flags,
                program,
            })
        })
    }
}

impl Drop for FilterChain {
    fn drop(&mut self) {
        // SAFETY: `self` holds a reference, or is null.
        unsafe { bindings::openmosix_filters_put(self.0) };
    }
}

/// The rights that a task had.
pub(crate) struct Authority {
    /// Its credentials.
    pub(crate) credentials: HeldCredentials,
    /// Its seccomp filters.
    pub(crate) filters: FilterChain,
}

impl Authority {
    /// Returns the rights of a task.
    pub(crate) fn of(task: &Task) -> Self {
        Self {
            credentials: HeldCredentials::of(task),
            filters: FilterChain::of(task),
        }
    }
}

/// The sandbox that a loaded thread enters.
pub(crate) struct ThreadConfinement {
    /// The credentials that have its Landlock domain, unless it keeps the current one.
    pub(crate) domain: Option<HeldCredentials>,
    /// Its filters, unless it keeps the current ones.
    pub(crate) filters: Option<FilterChain>,
    /// Whether it sets `PR_SET_NO_NEW_PRIVS`.
    pub(crate) no_new_privs: bool,
    /// As in [`RawDomain`].
    pub(crate) own_layers: u32,
    /// As in [`RawDomain`].
    pub(crate) mutes_subdomains: bool,
}

impl ThreadConfinement {
    /// Restricts the current task. Fails if that would remove one of its layers or filters.
    pub(crate) fn enter(&self) -> Result {
        if self.no_new_privs {
            set_no_new_privs();
        }
        let own = HeldCredentials::of(&super::task::current());
        let source = self.domain.as_ref().unwrap_or(&own);
        // SAFETY: `source` holds a reference, and the task's credentials are not overridden.
        to_result(unsafe {
            bindings::openmosix_domain_enter(source.0, self.own_layers, self.mutes_subdomains)
        })?;
        match &self.filters {
            // SAFETY: `chain` holds a reference.
            Some(chain) => to_result(unsafe { bindings::openmosix_filters_enter(chain.0) }),
            None => Ok(()),
        }
    }
}
