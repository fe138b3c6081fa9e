// SPDX-License-Identifier: GPL-2.0-only
//! The errors of saving and restarting.

use std::fmt::{self, Display};
use std::io;

/// The result of everything in this library.
pub type Result<T> = std::result::Result<T, Error>;

/// An error, complete enough to be shown as it is.
#[derive(Debug)]
pub struct Error {
    text: String,
    errno: Option<i32>,
    /// The job was in a state that passes by itself, so another attempt may succeed.
    is_transient: bool,
}

impl Error {
    /// Creates an error that another attempt would repeat.
    pub fn new(text: impl Display) -> Self {
        Self { text: text.to_string(), errno: None, is_transient: false }
    }

    pub(crate) fn transient(text: impl Display) -> Self {
        Self { is_transient: true, ..Self::new(text) }
    }

    pub(crate) fn os(errno: i32) -> Self {
        io::Error::from_raw_os_error(errno).into()
    }

    pub(crate) fn damaged(what: impl Display) -> Self {
        Self::new(format_args!("the checkpoint is damaged: {what}"))
    }

    /// Returns the same error with an error number.
    pub(crate) fn with_errno(self, errno: i32) -> Self {
        Self { errno: Some(errno), ..self }
    }

    pub(crate) fn is(&self, errno: i32) -> bool {
        self.errno == Some(errno)
    }

    pub(crate) fn is_transient(&self) -> bool {
        self.is_transient
    }

    /// Returns whether the caller lacks a permission.
    pub fn is_denied(&self) -> bool {
        self.is(libc::EACCES) || self.is(libc::EPERM)
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The text contains names that others have chosen, and must not drive a terminal.
        self.text.chars().try_for_each(|c| if c.is_control() { '?' } else { c }.fmt(f))
    }
}

impl std::error::Error for Error {}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        let text = error.to_string();
        let text = text.split(" (os error").next().unwrap_or_default();
        Self { errno: error.raw_os_error(), ..Self::new(text) }
    }
}

impl From<rustix::io::Errno> for Error {
    fn from(errno: rustix::io::Errno) -> Self {
        Self::os(errno.raw_os_error())
    }
}

impl From<nix::Error> for Error {
    fn from(errno: nix::Error) -> Self {
        Self::os(errno as i32)
    }
}

impl From<mosix::Error> for Error {
    fn from(error: mosix::Error) -> Self {
        Self::new(error)
    }
}

impl From<Error> for mosix::Error {
    fn from(error: Error) -> Self {
        Self::Checkpoint { text: error.to_string(), is_denied: error.is_denied() }
    }
}

/// Adds the name of an object or of a step to an error.
pub(crate) trait Context<T> {
    fn about(self, what: impl Display) -> Result<T>;
}

impl<T, E: Into<Error>> Context<T> for std::result::Result<T, E> {
    fn about(self, what: impl Display) -> Result<T> {
        self.map_err(|error| {
            let error = error.into();
            Error { text: format!("{what}: {}", error.text), ..error }
        })
    }
}

/// Returns from the function with an error that is formatted like `format!()`.
macro_rules! refuse {
    ($($words:tt)*) => { return Err($crate::Error::new(format_args!($($words)*))) };
}

pub(crate) use refuse;
