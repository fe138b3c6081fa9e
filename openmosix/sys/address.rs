// SPDX-License-Identifier: GPL-2.0-only

//! Where a socket is.

use crate::wire::id::Ip;
use core::ptr;
use kernel::{
    bindings,
    ffi::c_int,
    prelude::*, //
};

/// The bits before an IPv4 address that is mapped into IPv6.
const MAPPED: u128 = 0xffff;

/// An address and a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    /// The address, as a number: IPv6, or IPv4 mapped into IPv6.
    pub(crate) ip: u128,
    /// The port.
    pub(crate) port: u16,
}

/// Returns whether this machine currently has the address `ip`. Does not sleep.
pub(crate) fn is_local(ip: Ip) -> bool {
    let bytes = ip.to_bytes();
    // SAFETY: `bytes` has the 16 bytes that the function reads.
    unsafe { bindings::openmosix_is_local_address(bytes.as_ptr()) }
}

/// Returns a random one of this machine's global addresses, or zeros. Does not sleep.
pub(crate) fn any_local() -> [u8; 16] {
    let mut bytes = [0; 16];
    // SAFETY: `bytes` has the 16 bytes that the function writes.
    unsafe { bindings::openmosix_any_address(bytes.as_mut_ptr()) };
    bytes
}

/// An address for C.
pub(super) type RawAddress = bindings::__kernel_sockaddr_storage;

impl Address {
    fn ipv4(self) -> Option<u32> {
        (self.ip >> 32 == MAPPED).then_some(self.ip as u32)
    }

    /// The family of the sockets that can use it.
    pub(super) fn family(self) -> c_int {
        match self.ipv4() {
            Some(_) => bindings::AF_INET as c_int,
            None => bindings::AF_INET6 as c_int,
        }
    }

    /// The same for C, and how many bytes of it count.
    pub(super) fn to_raw(self) -> (RawAddress, c_int) {
        let mut raw = RawAddress::default();
        let to = &raw mut raw;
        let size = match self.ipv4() {
            Some(ip) => {
                let address = bindings::sockaddr_in {
                    sin_family: bindings::AF_INET as u16,
                    sin_port: self.port.to_be(),
                    sin_addr: bindings::in_addr { s_addr: ip.to_be() },
                    ..Default::default()
                };
                // SAFETY: There is room for any address.
                unsafe { to.cast::<bindings::sockaddr_in>().write(address) };
                size_of_val(&address)
            }
            None => {
                let mut address = bindings::sockaddr_in6 {
                    sin6_family: bindings::AF_INET6 as u16,
                    sin6_port: self.port.to_be(),
                    ..Default::default()
                };
                address.sin6_addr.in6_u.u6_addr8 = self.ip.to_be_bytes();
                // SAFETY: As above.
                unsafe { to.cast::<bindings::sockaddr_in6>().write(address) };
                size_of_val(&address)
            }
        };
        (raw, size as c_int)
    }

    /// Reads what a socket of IPv4 or IPv6 has written.
    pub(super) fn from_raw(raw: &RawAddress) -> Result<Self> {
        let from = ptr::from_ref(raw);
        // SAFETY: All addresses begin with their family, and those of that family have this form.
        unsafe {
            match u32::from(from.cast::<u16>().read()) {
                bindings::AF_INET => {
                    let raw = from.cast::<bindings::sockaddr_in>().read();
                    Ok(Self {
                        ip: MAPPED << 32 | u128::from(u32::from_be(raw.sin_addr.s_addr)),
                        port: u16::from_be(raw.sin_port),
                    })
                }
                bindings::AF_INET6 => {
                    let raw = from.cast::<bindings::sockaddr_in6>().read();
                    Ok(Self {
                        ip: u128::from_be_bytes(raw.sin6_addr.in6_u.u6_addr8),
                        port: u16::from_be(raw.sin6_port),
                    })
                }
                _ => Err(EAFNOSUPPORT),
            }
        }
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_address)]
mod tests {
    use super::*;

    #[test]
    fn what_c_gets_comes_back() -> Result {
        for ip in [0, 1, 0xfd00 << 112 | 7, MAPPED << 32 | 0x0a01_0002] {
            let address = Address { ip, port: 4660 };
            let (raw, _) = address.to_raw();
            assert!(Address::from_raw(&raw)? == address);
        }
        assert!(Address::from_raw(&RawAddress::default()).is_err());
        Ok(())
    }
}
