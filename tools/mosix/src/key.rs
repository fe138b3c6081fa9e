// SPDX-License-Identifier: GPL-2.0-only
//! The cluster key: any bytes in a file that only its owner may read; the kernel gets their
//! SHA-256.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

use crate::error::{Error, Result};

/// Where the key is, unless the command line says otherwise; below the root directory.
pub const PATH: &str = "etc/openmosix/key";

/// Far more than any key needs; protects from a wrong file.
const MAX_LEN: u64 = 1 << 20;

/// A shorter key can be guessed by whoever listens to a handshake.
const SAFE_LEN: usize = 16;

/// A cluster key in the form that the kernel takes. Never printed.
pub struct Key {
    hash: [u8; 32],
    is_short: bool,
    /// The key that other nodes may still have.
    old: Option<[u8; 32]>,
}

/// Read the secret from the key file `path`, and refuse one that others could have read.
pub fn secret(path: &Path) -> Result<Vec<u8>> {
    let wrong = |what: &str| Error::Key { path: path.to_path_buf(), what: what.to_string() };
    let file = File::open(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            wrong("is missing; create it with mode 600 and the same content on every node")
        }
        _ => Error::io(path, error),
    })?;
    let meta = file.metadata().map_err(|error| Error::io(path, error))?;
    if !meta.is_file() {
        return Err(wrong("is not a regular file"));
    }
    if meta.mode() & 0o077 != 0 {
        let mode = meta.mode() & 0o777;
        return Err(wrong(&format!(
            "is accessible to other users (mode {mode:03o}); run chmod 600 on it"
        )));
    }
    if meta.uid() != 0 && meta.uid() != crate::user::myself() {
        return Err(wrong(&format!(
            "is owned by user {}; change its owner to root",
            crate::user::name(meta.uid())
        )));
    }
    let mut bytes = Vec::new();
    let mut limited = file.take(MAX_LEN + 1);
    limited.read_to_end(&mut bytes).map_err(|error| Error::io(path, error))?;
    match bytes.len() as u64 {
        0 => Err(wrong("is empty")),
        1..=MAX_LEN => Ok(bytes),
        _ => Err(wrong("is longer than 1 MiB")),
    }
}

impl Key {
    /// The key of the cluster whose key file has this content.
    pub fn new(secret: &[u8]) -> Self {
        Self { hash: Sha256::digest(secret).into(), is_short: secret.len() < SAFE_LEN, old: None }
    }

    /// Read the key from `path`, and refuse one that others could have read.
    pub fn read(path: &Path) -> Result<Self> {
        secret(path).map(|secret| Self::new(&secret))
    }

    /// The same key for a node that also talks to those which still have the one before it.
    pub fn after(self, old: Key) -> Self {
        Self { old: Some(old.hash), ..self }
    }

    /// A warning about this key for the administrator, if it needs one.
    pub fn weakness(&self) -> Option<&'static str> {
        self.is_short.then_some(
            "the cluster key is shorter than 16 bytes and can be guessed; generate a new key and \
             copy it to all nodes: head -c 32 /dev/urandom > /etc/openmosix/key",
        )
    }

    /// A seal of `message` by this key, for one `purpose`.
    pub fn seal(&self, purpose: &str, message: &[u8]) -> [u8; 32] {
        self.mac(purpose, message).finalize().into_bytes().into()
    }

    /// Whether `seal` is the one of `message`; takes the same time for all wrong ones.
    pub fn is_sealed(&self, purpose: &str, message: &[u8], seal: &[u8]) -> bool {
        self.mac(purpose, message).verify_slice(seal).is_ok()
    }

    /// Derives keys for one `purpose`: from the current key, then from the old one if there is one.
    pub fn derived(&self, purpose: &str) -> Vec<[u8; 32]> {
        let hashes = [&self.hash].into_iter().chain(&self.old);
        hashes.map(|hash| Self::derive(hash, purpose)).collect()
    }

    fn derive(hash: &[u8; 32], purpose: &str) -> [u8; 32] {
        Self::hmac(hash).chain_update(purpose).finalize().into_bytes().into()
    }

    /// The message under a key of its own for each purpose.
    fn mac(&self, purpose: &str, message: &[u8]) -> Hmac<Sha256> {
        Self::hmac(&Self::derive(&self.hash, purpose)).chain_update(message)
    }

    fn hmac(key: &[u8; 32]) -> Hmac<Sha256> {
        // A short key is followed by zeros, by the definition of HMAC.
        let mut block = [0; 64];
        block[..key.len()].copy_from_slice(key);
        Hmac::new(&block.into())
    }

    /// The lines that give the kernel the key, and the one before it.
    pub fn lines(&self) -> String {
        let hex =
            |hash: &[u8; 32]| hash.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let old = self.old.as_ref().map_or(String::new(), |old| format!("oldkey {}\n", hex(old)));
        format!("key {}\n{old}", hex(&self.hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fake::Tree;

    fn read(tree: &Tree) -> Result<Key> {
        Key::read(&tree.root().join(PATH))
    }

    fn error(tree: &Tree) -> String {
        read(tree).err().expect("a bad key").to_string()
    }

    #[test]
    fn the_key_is_the_hash_of_the_file() {
        let tree = Tree::new();
        tree.write_mode(PATH, "abc", 0o600);
        // The example of FIPS 180-2.
        let hash = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(read(&tree).unwrap().lines(), format!("key {hash}\n"));
        let both = Key::new(b"new").after(read(&tree).unwrap()).lines();
        assert!(both.ends_with(&format!("\noldkey {hash}\n")), "{both}");
    }

    #[test]
    fn a_short_key_works_and_is_told_of() {
        let tree = Tree::new();
        for (text, short) in [("fifteen bytes..", true), ("sixteen bytes...", false)] {
            tree.write_mode(PATH, text, 0o600);
            assert_eq!(read(&tree).unwrap().weakness().is_some(), short, "{text}");
        }
    }

    #[test]
    fn seals_are_of_a_key_a_purpose_and_a_message() {
        let (tree, other) = (Tree::new(), Tree::new());
        tree.write_mode(PATH, "abc", 0o600);
        other.write_mode(PATH, "abd", 0o600);
        let (key, other) = (read(&tree).unwrap(), read(&other).unwrap());
        let seal = key.seal("a", b"message");
        assert!(key.is_sealed("a", b"message", &seal));
        assert!(!key.is_sealed("b", b"message", &seal));
        assert!(!key.is_sealed("a", b"messagf", &seal));
        assert!(!key.is_sealed("a", b"message", &seal[1..]));
        assert!(!other.is_sealed("a", b"message", &seal));
    }

    #[test]
    fn bad_keys_are_refused() {
        let tree = Tree::new();
        assert!(error(&tree).contains("is missing"));
        tree.write_mode(PATH, "", 0o600);
        assert!(error(&tree).ends_with("is empty"));
        for mode in [0o640, 0o604, 0o602] {
            tree.write_mode(PATH, "secret", mode);
            assert!(error(&tree).contains(&format!("(mode {mode:03o})")), "{}", error(&tree));
        }
        tree.write_mode(PATH, &"x".repeat(MAX_LEN as usize + 1), 0o600);
        assert!(error(&tree).ends_with("is longer than 1 MiB"));
    }
}
