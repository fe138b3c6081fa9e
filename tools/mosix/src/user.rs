// SPDX-License-Identifier: GPL-2.0-only
//! Users: their numbers and names.

use std::path::Path;

use nix::unistd::{AccessFlags, Uid, User, access};

/// The user who runs this program.
pub fn myself() -> u32 {
    nix::unistd::geteuid().as_raw()
}

/// Returns whether `path` is a regular file that the caller may execute.
pub fn can_execute(path: &Path) -> bool {
    path.is_file() && access(path, AccessFlags::X_OK).is_ok()
}

/// The name of a user, or the number if nobody knows a name.
pub fn name(uid: u32) -> String {
    match User::from_uid(Uid::from_raw(uid)) {
        Ok(Some(user)) => user.name,
        _ => uid.to_string(),
    }
}

/// The number of a user who is given by name or number.
pub fn number(name: &str) -> Option<u32> {
    match User::from_name(name) {
        Ok(Some(user)) => Some(user.uid.as_raw()),
        _ => name.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers() {
        assert_eq!(name(0), "root");
        assert_eq!(number("root"), Some(0));
        assert_eq!(number("4242"), Some(4242));
        assert_eq!(number("no such user"), None);
    }
}
