// SPDX-License-Identifier: GPL-2.0-only

//! System calls of a guest: where each one runs, and how its arguments travel.
//!
//! Everything here is pure: it decides and it moves bytes between slices, and knows the kernel only
//! through the traits [`Memory`] and [`UserMemory`]. There is one table, [`table::TABLE`], with one
//! entry for every number of the 7.3 x86-64 table; the build fails if a number is missing.
//!
//! ```text
//!     guest                                     home
//!     route(nr, args) says Home
//!     Plan::new -> encode -> Request  ------->  Request::parse -> place in the window
//!                                               native system call with rewritten pointers
//!     Request::finish                 <-------  Placed::reply
//! ```
//!
//! A call without a description, or one whose arguments do not fit one ([`marshal::Fallback`]), travels with
//! its original pointers, and home fetches the pages that it touches.
//!
//! See Documentation/openmosix/internals/syscalls.rst.

pub mod class;
pub mod clone;
pub mod command;
pub mod execute;
pub mod fill;
pub mod filter;
pub mod layout;
pub mod marshal;
pub mod memory;
mod operation;
pub mod param;
pub mod partial;
pub mod pointers;
pub mod request;
pub mod route;
pub mod segments;
pub mod table;

pub use class::{
    Route,
    Special, //
};
pub use execute::Placed;
pub use marshal::Plan;
pub use memory::{
    BadAddress,
    Memory,
    UserMemory, //
};
pub use operation::*;
pub use request::Request;
pub use table::{
    Entry,
    COUNT, //
};

use class::Class;
use param::Param;

/// The six arguments of a system call, as the registers held them.
pub type Args = [u64; 6];

/// Expands to the number of a call that openMosix itself makes. An unknown name fails the build.
macro_rules! nr {
    ($name:ident) => {
        const { $crate::syscall::table::number(stringify!($name)) }
    };
}
pub(crate) use nr;

/// The most bytes of arguments that one request or reply carries.
pub const MAX_DATA: usize = 1 << 20;

/// The entry of a number; none outside the table.
pub fn entry(nr: u64) -> Option<&'static Entry> {
    table::TABLE.get(usize::try_from(nr).ok()?)
}

/// Returns what a call does.
pub fn operation(nr: u32) -> CallOp {
    entry(nr.into()).map_or(CallOp::Other, |entry| entry.operation)
}

/// Returns the guest's own code for a call, if that does not depend on the arguments.
pub fn special(nr: u32) -> Option<Special> {
    match entry(nr.into())?.class {
        Class::Always(Route::Special(special)) => Some(special),
        _ => None,
    }
}

/// Returns whether a call neither replaces nor copies the user registers, so that a task can make
/// it from its resume hook.
pub fn is_nestable(nr: u32) -> bool {
    entry(nr.into()).is_some()
        && !matches!(operation(nr), CallOp::Clone(_) | CallOp::Exec)
        && special(nr) != Some(Special::SigReturn)
}

/// Where this call runs.
///
/// A number outside the table goes home, which answers `-ENOSYS` as it always does.
pub fn route(nr: u64, args: &Args) -> Route {
    entry(nr).map_or(Route::Home, |entry| entry.class.settle(args))
}

/// Whether a guest ever asks home for this call.
pub fn is_forwarded(nr: u64, args: &Args) -> bool {
    match route(nr, args) {
        Route::Home | Route::Both => true,
        // Any operation on a futex in home-resident memory runs there.
        Route::Guest | Route::HomeFirst => operation(nr as u32) == CallOp::Futex,
        Route::Special(Special::Clone) => {
            operation(nr as u32) == CallOp::Clone(CloneForm::Registers)
        }
        Route::Special(special) => !matches!(
            special,
            Special::SigReturn | Special::SetTidAddress | Special::Second
        ),
    }
}

/// The description of this call's arguments, if it has one.
pub fn describe(nr: u64, args: &Args) -> Option<&'static [Param]> {
    let call = u32::try_from(nr).ok()?;
    if discards(call, args) {
        return None;
    }
    buffers(nr, args)
}

/// Like [`describe`], but includes a buffer that the call may leave untouched.
fn buffers(nr: u64, args: &Args) -> Option<&'static [Param]> {
    entry(nr)?.shape.params(args)
}

/// Whether this call may look at memory that it does not carry with it. Such memory need not be mapped.
pub fn may_touch(nr: u64, args: &Args) -> bool {
    // A number outside the table fails with `ENOSYS`.
    entry(nr).is_some()
        && describe(nr, args).is_none_or(|params| {
            let mut pointers = params.iter().zip(args);
            pointers.any(|(param, &arg)| *param != Param::Value && arg != 0)
        })
}

/// Returns whether a call fails with `ENOMEM` if it needs home and the process cannot return.
///
/// Programs expect that of calls which acquire resources or use optional features, as those without a
/// description do. They would abort if any other call failed, so that one waits.
pub fn is_refusable(nr: u32, args: &Args) -> bool {
    use Special::*;

    match (operation(nr), route(nr.into(), args)) {
        (CallOp::Futex | CallOp::Futex2 { .. }, _) => false,
        (CallOp::Exec | CallOp::Clone(_) | CallOp::Ioctl, _) | (_, Route::HomeFirst) => true,
        (_, Route::Special(special)) => {
            matches!(
                special,
                Mmap | Munmap | Mprotect | Mremap | Madvise | Mincore
            )
        }
        (_, Route::Home) => buffers(nr.into(), args).is_none(),
        _ => false,
    }
}

/// Does a call receive data only to throw it away? TCP writes nothing to the buffer then, whatever it returns.
fn discards(nr: u32, args: &Args) -> bool {
    const MSG_TRUNC: u64 = 0x20;

    matches!(operation(nr), CallOp::Receive(data)
        if param::register(args, data.flags_arg()) & MSG_TRUNC != 0)
}

/// The name of a call, for messages and traces.
pub fn name(nr: u64) -> &'static str {
    entry(nr).map_or("unknown", |entry| entry.name)
}
