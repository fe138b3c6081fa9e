// SPDX-License-Identifier: GPL-2.0-only

//! How long the kernel at the other end of a connection may be silent. Pure, for the simulator counts what probes cost.

/// Milliseconds of silence after which the peer counts as lost, unless [`Socket::set_timeout`] sets another. Whether
/// anybody reads what arrives there does not matter: its kernel answers.
///
/// [`Socket::set_timeout`]: super::socket::Socket::set_timeout
pub(crate) const SILENCE_MS: u32 = 10_000;

/// Seconds between probes that the peer does not answer.
pub(crate) const PROBED_AGAIN_S: u32 = 1;

/// Returns the idle seconds after which a connection with the default timeout, `silence_ms`, is
/// probed. This leaves time for a few probes, of which the network may lose some.
pub(crate) const fn probed_after_s(silence_ms: u32) -> u32 {
    silence_ms / 2_000
}
