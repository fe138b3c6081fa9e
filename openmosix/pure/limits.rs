// SPDX-License-Identifier: GPL-2.0-only

//! Timeouts that depend on each other, also across nodes. All are in milliseconds.
//!
//! An independent timeout is defined where it is used.

/// The longest outage that a migrated process survives. This allows for a switch to reboot or a
/// cable to be moved. TCP retransmits lost data, so each call is executed once. The control
/// connection, on which no process depends, times out sooner.
pub const SILENCE_MS: u32 = 100_000;

/// Returns the longest interval between two probes or retransmissions of a connection that survives
/// an outage of `silence_ms`. TCP counts the interval of probes in whole seconds.
pub const fn probe_ms(silence_ms: u32) -> u32 {
    silence_ms.div_ceil(10_000) * 1_000
}

/// Returns the time within which a connection that works hears from its peer: one interval, the
/// repetition of a lost probe, and the imprecision of TCP's timers.
pub const fn response_ms(silence_ms: u32) -> u32 {
    probe_ms(silence_ms) + 2_000
}

/// Returns the timeout of a connection that survives an outage of `silence_ms`. The connection may
/// have been idle for one interval before the outage, or may retransmit one interval after it.
pub const fn connection_timeout_ms(silence_ms: u32) -> u32 {
    silence_ms + response_ms(silence_ms)
}

/// The silence after which a socket without a timeout of its own has lost its peer. The peer's
/// kernel answers probes even if no task reads from the connection.
pub const SOCKET_SILENCE_MS: u32 = 10_000;

/// The idle time before such a socket is probed. It leaves time for several probes.
pub const SOCKET_IDLE_MS: u32 = SOCKET_SILENCE_MS / 2;

/// The interval between probes that the peer does not answer.
pub const REPROBE_MS: u32 = 1_000;

/// The interval between checks of the control connection, and the number of checks per ping.
pub const BEAT_MS: u32 = 1_000;
pub const PING_BEATS: u32 = 16;

/// The time that a process waits for its peer. A silent connection times out first.
pub const PEER_TIMEOUT_MS: u32 = connection_timeout_ms(SILENCE_MS) + 3_000;

/// The time allowed to forward a frame to another connection. The first connection is not read
/// meanwhile, and its sender must not time out.
pub const RELAY_MS: u32 = PEER_TIMEOUT_MS / 2 - 5_000;

/// The time for which the guest's node retries allocations while home reads or writes pages.
pub const PAGES_ENOMEM_MS: u32 = PEER_TIMEOUT_MS - 10_000;

/// The time that a peer may take to send the next part of an image.
pub const IMAGE_PART_MS: u32 = PEER_TIMEOUT_MS;

/// The time for which the source of an image retries allocations for one part.
pub const IMAGE_ENOMEM_MS: u32 = IMAGE_PART_MS / 2;

/// The time that home waits for an image that makes no progress, even if its node responds.
pub const IMAGE_STALLS_MS: u32 = 600_000;

/// The timeout for connecting to a node.
pub const DIAL_MS: u32 = 5_000;

/// The time that the target of a migration may take to reply.
pub const ANSWER_MS: u32 = 20_000;

/// The time that a peer may take to send `Join` on a new page stream.
pub const JOIN_MS: u32 = 10_000;

/// The time that a target waits for the image after it has sent `Ready`.
pub const AGREED_MS: u32 = IMAGE_PART_MS;

/// The time for which the source relies on the target's `Ready`.
pub const RESERVED_MS: u32 = 10_000;

/// The time in which the source must open the call streams of all threads.
pub const THREADS_JOIN_MS: u32 = 600_000;

/// The timeout for polling a guest's usage. The deputy reads nothing else meanwhile.
pub const USAGE_POLL_MS: u32 = 5_000;

/// The silence of a checkpoint tool after which a frozen process continues.
pub const TOOL_SILENCE_MS: u32 = 20_000;

/// The time for which a process that has lost its guest waits for its supervisor to end the job.
pub const SUPERVISOR_MS: u32 = 30_000;

/// Milliseconds after which a thread that needs its home node repeats a failed return.
pub const RETURN_RETRY_MS: u32 = 500;

const _: () = {
    assert!(
        TOOL_SILENCE_MS < RELAY_MS,
        "a silent tool times out before the frame that it does not read"
    );
    assert!(
        RELAY_MS < PEER_TIMEOUT_MS,
        "the sender of a relayed frame waits longer than the relay"
    );
    assert!(
        PAGES_ENOMEM_MS < PEER_TIMEOUT_MS,
        "home waits longer than the guest's node tries"
    );
    assert!(
        IMAGE_ENOMEM_MS < IMAGE_PART_MS,
        "the receiver waits longer than the source tries"
    );
    assert!(
        RESERVED_MS < AGREED_MS,
        "the target waits longer than the source relies on it"
    );
    assert!(
        USAGE_POLL_MS < PEER_TIMEOUT_MS,
        "a sending guest waits longer than a usage poll takes"
    );
};
