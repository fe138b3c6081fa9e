// SPDX-License-Identifier: GPL-2.0-only
//! The token by which a machine joins a cluster: the cluster key, and addresses of a node.
//!
//! It is `omx1` and hexadecimal digits: the length of the key, the key, the length and the bytes of
//! each address, and the first four bytes of the SHA-256 of all that.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use sha2::{Digest, Sha256};

/// The beginning of each token of this form.
const MARK: &str = "omx1";

/// Bytes of the checksum.
const SUM: usize = 4;

/// The longest key that a token takes.
const LONGEST: usize = 255;

/// The most addresses of a token.
const MOST: usize = 8;

/// The knowledge that a machine needs to join.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The content of the key file.
    pub secret: Vec<u8>,
    /// Where the node is that made the token.
    pub addresses: Vec<IpAddr>,
}

impl Token {
    /// A token with this key; `None` if the key is longer than 255 bytes.
    pub fn new(secret: Vec<u8>, addresses: impl IntoIterator<Item = IpAddr>) -> Option<Self> {
        let addresses = addresses.into_iter().take(MOST).collect();
        (secret.len() <= LONGEST).then_some(Self { secret, addresses })
    }

    fn decode(digits: &str) -> Option<Self> {
        let pair = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(pair).collect::<Option<_>>()?;
        let (content, sum) = bytes.split_at_checked(bytes.len().checked_sub(SUM)?)?;
        if Sha256::digest(content)[..SUM] != *sum {
            return None;
        }
        let (length, rest) = content.split_first()?;
        let (secret, mut rest) = rest.split_at_checked((*length).into())?;
        let mut addresses = vec![];
        while let Some((length, more)) = rest.split_first() {
            let (address, more) = more.split_at_checked((*length).into())?;
            addresses.push(match length {
                4 => <[u8; 4]>::try_from(address).ok()?.into(),
                _ => <[u8; 16]>::try_from(address).ok()?.into(),
            });
            rest = more;
        }
        Some(Self { secret: secret.to_vec(), addresses }).filter(|it| !it.secret.is_empty())
    }
}

impl FromStr for Token {
    type Err = String;

    /// Reads a token as people copy it: with blanks, line ends or quotes, in any case, with the
    /// rest of the line before it.
    fn from_str(text: &str) -> Result<Self, String> {
        const AGAIN: &str = "copy the complete command that 'openmosix init' prints";

        let word: String = text.chars().filter(char::is_ascii_alphanumeric).collect();
        let word = word.to_ascii_lowercase();
        match word.rsplit_once(MARK) {
            Some((_, digits)) => Self::decode(digits)
                .ok_or_else(|| format!("the token is truncated or corrupted; {AGAIN}")),
            None if word.contains("omx") => {
                Err("the token is from another openMosix version; install the same version on \
                    both nodes"
                    .into())
            }
            None => Err(format!("invalid token: expected the prefix {MARK}; {AGAIN}")),
        }
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = vec![u8::try_from(self.secret.len()).map_err(|_| fmt::Error)?];
        bytes.extend(&self.secret);
        for address in &self.addresses {
            match address {
                IpAddr::V4(address) => bytes.extend([&[4][..], &address.octets()].concat()),
                IpAddr::V6(address) => bytes.extend([&[16][..], &address.octets()].concat()),
            }
        }
        let sum = Sha256::digest(&bytes);
        bytes.extend(&sum[..SUM]);
        f.write_str(MARK)?;
        bytes.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn token() -> Token {
        let addresses = ["10.0.0.1", "fd00::1"].map(|it| it.parse().unwrap());
        Token::new((0..32).collect(), addresses).unwrap()
    }

    #[test]
    fn a_token_survives_copying() {
        let text = token().to_string();
        assert!(text.starts_with("omx120000102"), "{text}");
        let (first, rest) = text.split_at(40);
        for copied in [
            text.clone(),
            text.to_uppercase(),
            format!("  {first}\r\n   {rest}\n"),
            format!("\u{feff}'{first} {rest}'"),
            format!("sudo openmosix join alpha --token {first}\n{rest}"),
        ] {
            assert!(copied.parse() == Ok(token()), "{copied}");
        }
    }

    #[test]
    fn a_wrong_token_is_named() {
        let text = token().to_string();
        let error = |text: &str| text.parse::<Token>().err().expect("a wrong token");
        for part in [&text[..text.len() - 1], &text[..20], "omx1", "omx1…", &format!("{text}0")] {
            assert!(error(part).starts_with("the token is truncated"), "{part}");
        }
        assert!(error("omx2abcd").contains("another openMosix version"));
        for other in ["", "alpha", "1234"] {
            assert!(error(other).starts_with("invalid token"), "{other}");
        }
        assert!(Token::new(vec![0; 256], []).is_none());
    }

    proptest! {
        #[test]
        fn no_changed_digit_is_overlooked(at in 4usize..122, digit in 0u32..16) {
            let text = token().to_string();
            let mut changed: Vec<char> = text.chars().collect();
            changed[at] = char::from_digit(digit, 16).unwrap();
            let changed: String = changed.into_iter().collect();
            prop_assert_eq!(changed.parse::<Token>().is_ok(), changed == text);
        }

        #[test]
        fn nothing_that_is_pasted_panics(text in ".{0,200}", digits in "omx1[0-9a-f]{0,200}") {
            prop_assert!(text.parse::<Token>().is_err());
            prop_assert!(digits.parse::<Token>().is_err());
        }
    }
}
