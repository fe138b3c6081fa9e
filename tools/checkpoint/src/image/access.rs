// SPDX-License-Identifier: GPL-2.0-only
//! Explains why the kernel denies the access to a process, or does not freeze it.

use std::fs;
use std::os::unix::fs::MetadataExt;

use crate::error::Error;
use crate::proc::{self, Fields};

const YAMA_REMEDY: &str = "save it as root, or run \"sysctl kernel.yama.ptrace_scope=0\"";

/// Returns the cause and the remedy, if the process belongs to the caller.
fn cause(pid: u32) -> Option<String> {
    let own = rustix::process::geteuid().as_raw();
    let status = Fields::read(pid, "status").ok()?;
    if status.get("Uid")?.split('\t').any(|id| id.parse() != Ok(own)) {
        return None;
    }
    if fs::metadata(proc::path(pid, "image")).ok()?.uid() != own {
        return Some(
            "it is not dumpable (PR_SET_DUMPABLE), so its memory must not be copied".into(),
        );
    }
    // Yama does not restrict the reading of this link.
    if proc::link(pid, "exe").is_err() {
        let text = "it has rights that this program lacks; save it as root, or outside the sandbox";
        return Some(text.into());
    }
    let scope = fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope").ok()?;
    match scope.trim() {
        "0" => None,
        "1" => Some(format!(
            "kernel.yama.ptrace_scope is 1, so only an ancestor can save it; \
             start it with mosrun -A, {YAMA_REMEDY}"
        )),
        "2" => Some(format!("kernel.yama.ptrace_scope is 2; {YAMA_REMEDY}")),
        scope => Some(format!(
            "kernel.yama.ptrace_scope is {scope}, which forbids checkpoints until the next boot"
        )),
    }
}

/// Returns the error for `/proc/PID/image`, which has failed to open with `EACCES`.
pub(super) fn denied(pid: u32) -> Error {
    let plain = Error::os(libc::EACCES);
    match cause(pid) {
        Some(cause) => Error::new(format_args!("{plain}: {cause}")).with_errno(libc::EACCES),
        None => plain,
    }
}

/// Returns the error for a process with the stay reason `seccomp`.
pub(super) fn seccomp(pid: u32) -> Error {
    let is_strict = |thread: &u32| {
        let status = Fields::read(pid, format_args!("task/{thread}/status"));
        status.is_ok_and(|it| it.first("Seccomp").ok() == Some(libc::SECCOMP_MODE_STRICT))
    };
    match proc::numbered(proc::path(pid, "task")).unwrap_or_default().iter().any(is_strict) {
        true => Error::new("it is in strict seccomp mode"),
        false => Error::new("it has a seccomp filter with a supervisor"),
    }
}
