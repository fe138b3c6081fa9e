// SPDX-License-Identifier: GPL-2.0-only
//! Names of hosts, and what looks like one.

use std::net::{IpAddr, ToSocketAddrs};

/// The addresses of a host. A mistyped address is no name: the C library takes `10.1.7` for
/// 10.1.0.7, and `10.1.0.010` for 10.1.0.8.
pub fn addresses(name: &str) -> Result<Vec<IpAddr>, String> {
    if name.split('.').all(is_number) {
        return Err(
            "invalid IPv4 address: expected four numbers from 0 to 255 without leading zeros"
                .into(),
        );
    }
    let found =
        (name, 0).to_socket_addrs().map_err(|_| "not an IP address or a known host name")?;
    Ok(found.map(|address| address.ip()).collect())
}

/// Returns whether `word` is meant as a host name, and not as an address.
pub fn is_name(word: &str) -> bool {
    !word.contains(':') && !word.split('.').all(is_number)
}

fn is_number(word: &str) -> bool {
    let hex = word.strip_prefix("0x").or_else(|| word.strip_prefix("0X"));
    hex.map_or_else(
        || word.bytes().all(|byte| byte.is_ascii_digit()),
        |digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_address_is_no_name() {
        for name in ["10.1.7", "10.1.0.010", "10.1.0.256", "0x0a010007", "167837703", "10.1.0.7."] {
            assert!(addresses(name).is_err_and(|what| what.contains("four numbers")), "{name}");
        }
        assert!(addresses("localhost").is_ok_and(|found| found.iter().all(IpAddr::is_loopback)));
    }
}
