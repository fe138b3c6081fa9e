// SPDX-License-Identifier: GPL-2.0-only
//! File sharing between nodes: the users that the kernel compares, and a summary for people.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;

use crate::error::{Error, Result};
use crate::overview::Warning;
use crate::system::System;
use crate::{conf::Conf, export};

/// The setting that lists the nodes whose user names need not match.
pub const TRUST: &str = "trustuids";

/// The kernel's table of this node's users, below `/proc/hpc`.
const TABLE: &str = "admin/users";

/// The maximum size of the table in bytes.
const MAX_TABLE: usize = 64 << 10;

/// The first UID of a person. System accounts are numbered in the order of installation, so they
/// differ between almost any two machines.
const FIRST_UID: u32 = 1000;

/// The UID of `nobody`, whose name differs between distributions.
const NOBODY: u32 = 65_534;

/// Converts the content of `/etc/passwd`. As in the C library, the first entry of a UID counts.
///
/// A file without root is being rewritten or is damaged, and would conflict with no other node.
fn table_of(passwd: &[u8]) -> Option<String> {
    let (mut users, mut has_root) = (BTreeMap::new(), false);
    for line in passwd.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii) {
        let mut fields = line.split(|byte| *byte == b':');
        let name = fields.next().filter(|name| !name.is_empty() && !name.starts_with(b"#"));
        let uid = fields.nth(1).and_then(|uid| std::str::from_utf8(uid).ok());
        let uid = uid.and_then(|uid| uid.trim().parse::<u32>().ok());
        has_root |= uid == Some(0);
        if let Some((name, uid)) = name.zip(uid.filter(|uid| *uid >= FIRST_UID && *uid != NOBODY)) {
            users.entry(uid).or_insert(name.escape_ascii().to_string().replace(' ', "\\x20"));
        }
    }
    let lines: Vec<String> = users.iter().map(|(uid, name)| format!("{uid} {name}")).collect();
    Some(lines.join("\n") + "\n").filter(|table| has_root && table.len() <= MAX_TABLE)
}

impl System {
    /// Gives the kernel this node's users. If they cannot be listed, the kernel has no table and
    /// every comparison fails.
    pub fn publish_users(&self) -> Result<()> {
        if !self.hpc(TABLE).exists() {
            return Ok(());
        }
        let table = fs::read(self.path("etc/passwd")).ok().and_then(|passwd| table_of(&passwd));
        self.write_hpc(TABLE, table.as_deref().unwrap_or("unknown\n"))
    }

    /// Applies those settings of `openmosix.conf` that restrict file sharing. If the file is
    /// invalid, the node requires matching user names.
    pub fn restrict_sharing(&self) -> Result<()> {
        let Ok(conf) = self.conf(None) else {
            let file = format!("admin/{TRUST}");
            return if self.hpc(&file).exists() { self.write_hpc(file, "none\n") } else { Ok(()) };
        };
        let mut settings = conf.settings;
        settings.retain(|(setting, value)| match setting.name {
            TRUST => value != "all",
            "nomfs" => value != "0" && self.has_omfs(),
            "export" => value.contains('/') && self.has_omfs(),
            _ => false,
        });
        self.apply_settings(&Conf { settings, ..Conf::default() }).map(drop)
    }

    /// Reports the exported folders that do not exist under their names, and thus share nothing.
    pub(crate) fn folder_warnings(&self) -> Vec<Warning> {
        let policy = self.read_hpc("admin/export").unwrap_or_default();
        let check = |folder: &str| {
            let path = self.named_file(&export::unescape(folder));
            let (what, cure) = match fs::canonicalize(&path) {
                Ok(real) if real != path => {
                    ("contains a symbolic link", format!("export {} instead", real.display()))
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    ("does not exist", "create it, or correct 'export' in openmosix.conf".into())
                }
                _ => return None,
            };
            Some(Warning { what: format!("the exported folder {folder} {what}"), cure })
        };
        policy.split(',').filter(|word| word.starts_with('/')).filter_map(check).collect()
    }

    /// Returns whether the running kernel has oMFS.
    pub fn has_omfs(&self) -> bool {
        self.hpc("admin/export").exists()
    }

    /// Mounts `/mfs` as `openmosix.conf` says, unless it is a mount point or the kernel lacks oMFS.
    pub fn mount_files(&self) -> Result<()> {
        self.require_root()?;
        let mounts = fs::read_to_string(self.path("proc/self/mounts")).unwrap_or_default();
        if !self.has_omfs() || mounts.lines().any(|it| it.split(' ').nth(1) == Some("/mfs")) {
            return Ok(());
        }
        let option = if self.conf(None)?.hard_mount { "hard" } else { "soft" };
        fs::create_dir_all(self.path("mfs")).map_err(|error| Error::io(self.path("mfs"), error))?;
        let mounted = self.run("mount", &["-t", "mfs", "-o", option, "mfs", "/mfs"]);
        mounted.map_err(|why| Error::Me(format!("cannot mount /mfs ({why})")))
    }

    /// Asks the other nodes for their users, and reports those with which no files are shared.
    pub fn user_conflicts(&self) -> Result<Vec<Warning>> {
        const FILE: &str = "admin/peer_users";
        if !self.hpc(FILE).exists() {
            return Ok(vec![]);
        }
        let (text, names) = (self.read_hpc(FILE)?, self.names());
        let mut warnings = vec![];
        for line in text.lines() {
            let wrong = || Error::format(self.hpc(FILE), format!("cannot parse '{line}'"));
            let (id, verdict) = line.split_once(' ').ok_or_else(wrong)?;
            let node = names.node(id.parse().map_err(|_| wrong())?);
            let (what, cure) = match verdict.split(' ').collect::<Vec<_>>()[..] {
                ["accepted"] => continue,
                ["conflict", uid, own, other] => (
                    format!(
                        "no files are shared with {node}, in either direction: UID {uid} is \
                         {own} here and {other} there"
                    ),
                    format!(
                        "give them different UIDs; or, to let them use each other's files, set \
                         '{TRUST} = NODE' in openmosix.conf on both nodes and run 'sudo mosctl apply'"
                    ),
                ),
                ["unknown"] => (
                    format!(
                        "no files are shared with {node}, in either direction: the user names \
                         cannot be compared"
                    ),
                    "run 'sudo mosctl apply' on both nodes, and check their /etc/passwd".into(),
                ),
                ["silent"] => (
                    format!("{node} did not report its users, so its files may be unavailable"),
                    "check that its kernel has oMFS".into(),
                ),
                _ => return Err(wrong()),
            };
            warnings.push(Warning { what, cure });
        }
        Ok(warnings)
    }

    /// Describes which files of this node other nodes can use. `None` without oMFS.
    pub fn sharing(&self) -> Result<Option<String>> {
        let Some(me) = self.me()?.filter(|_| self.has_omfs()) else { return Ok(None) };
        if self.read_hpc("admin/nomfs")? != "0" {
            return Ok(Some("this node shares no files (nomfs)".into()));
        }
        let policy = self.read_hpc("admin/export")?;
        let words = || policy.split(',');
        let starting = |first: fn(char) -> bool| {
            words().filter(|word| word.starts_with(first)).collect::<Vec<_>>().join(", ")
        };
        let verb = if words().any(|word| word == "ro") { "read" } else { "read and write" };
        let files = match starting(|first| first == '/') {
            folders if folders.is_empty() => "all files of this node".into(),
            folders => format!("{folders} of this node"),
        };
        let nodes = match starting(|first| first.is_ascii_digit()) {
            nodes if nodes.is_empty() => "other nodes".into(),
            nodes => format!("nodes {nodes}"),
        };
        let check = match self.read_hpc(format!("admin/{TRUST}")).as_deref() {
            Ok("none") => "except nodes on which a UID has another name".into(),
            Ok("all") | Err(_) => "and this node does not require matching user names".into(),
            Ok(nodes) => format!("except nodes other than {nodes} on which a UID has another name"),
        };
        Ok(Some(format!(
            "{nodes} can {verb} {files} under /mfs/{me} with the rights of their users' UIDs, \
             {check}"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fake::Tree;

    #[test]
    fn the_table_lists_people_in_order() {
        let passwd = b"root:x:0:0::/root:/bin/sh\r\nbob:x:1001:1::/:\nsshd:x:105:1::/:\n\
            nobody:x:65534:1::/:\n#old:x:1002:1::/:\n+::::::\nann:x:1000:1::/:\nalias:x:1000:1::/:\n\
            j\xf6 e:x:70000:1::/:";
        let expected = "1000 ann\n1001 bob\n70000 j\\xf6\\x20e\n";
        assert_eq!(table_of(passwd).as_deref(), Some(expected));
        assert_eq!(table_of(b"root:x:0:0::/:").as_deref(), Some("\n"));
        assert_eq!(table_of(b""), None);
    }

    #[test]
    fn folders_that_share_nothing_are_reported() {
        let tree = Tree::cluster();
        tree.write("srv/a b/file", "");
        std::os::unix::fs::symlink("srv", tree.root().join("link")).unwrap();
        tree.write("proc/hpc/admin/export", "ro,root_squash,/srv/a\\040b,/link/a\\040b,/gone\n");
        let found = System::at(tree.root()).folder_warnings();
        let expected = [
            "the exported folder /link/a\\040b contains a symbolic link",
            "the exported folder /gone does not exist",
        ];
        assert_eq!(found.iter().map(|it| &it.what).collect::<Vec<_>>(), expected);
        assert!(found[0].cure.ends_with("/srv/a b instead"));
    }

    #[test]
    fn users_that_cannot_be_listed_are_unknown() {
        let tree = Tree::cluster();
        let many: String = (0..9000).map(|uid| format!("user{uid}:x:{uid}:1::/:\n")).collect();
        for passwd in [None, Some(many)] {
            tree.write("proc/hpc/admin/users", "1000 ann\n");
            passwd.inspect(|passwd| tree.write("etc/passwd", passwd));
            System::at(tree.root()).publish_users().unwrap();
            assert_eq!(tree.read("proc/hpc/admin/users"), "unknown\n");
        }
    }
}
