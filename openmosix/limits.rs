// SPDX-License-Identifier: GPL-2.0-only

//! Time limits that depend on each other, also across nodes. In milliseconds.
//!
//! A limit that nothing else depends on stands where it is used.

/// Silence of the other node's kernel after which a process that is away is lost: a switch may reboot, and a cable be
/// moved. TCP sends again what was lost, so that each call is executed once. The control connection, on which no process
/// depends, ends sooner.
pub(crate) const SILENCE_MS: u32 = 100_000;

/// Pause between two looks at the control connection, and how many of them there are between two pings.
pub(crate) const BEAT_MS: u32 = 1_000;
pub(crate) const PING_BEATS: u32 = 16;

/// How long a process waits for the other node. In silence, the connection ends before.
pub(crate) const PEER_TIMEOUT_MS: u32 = SILENCE_MS + 5_000;

/// How long a frame that came on one connection may take to be sent on another one. Nothing is read from the first
/// meanwhile, and its sender must not give up.
pub(crate) const RELAY_MS: u32 = PEER_TIMEOUT_MS / 2 - 5_000;

/// How long the guest's node tries to find memory while home copies or changes pages.
pub(crate) const PAGES_SHORT_MS: u32 = PEER_TIMEOUT_MS - 10_000;

/// How long a peer may take for the next part of an image.
pub(crate) const IMAGE_PART_MS: u32 = PEER_TIMEOUT_MS;

/// How long the source of an image tries to find memory for a part of it.
pub(crate) const IMAGE_SHORT_MS: u32 = IMAGE_PART_MS / 2;

/// How long home waits for an image that does not get on, however busy the node that it comes from.
pub(crate) const IMAGE_STALLS_MS: u32 = 600_000;

/// How long a guest that has sent its image waits for what becomes of it.
pub(crate) const VERDICT_MS: u32 = 600_000;

/// How long it may take to connect to a node.
pub(crate) const DIAL_MS: u32 = 5_000;

/// How long the target of a move may take for an answer.
pub(crate) const ANSWER_MS: u32 = 20_000;

/// How long a peer may take to say whose page stream it has opened.
pub(crate) const JOIN_MS: u32 = 10_000;

/// How long a target that has agreed waits for the image to begin.
pub(crate) const AGREED_MS: u32 = IMAGE_PART_MS;

/// How long the source believes that a target which has agreed still waits.
pub(crate) const RESERVED_MS: u32 = 10_000;

/// How long a look at what a guest uses may take. Home reads nothing else meanwhile.
pub(crate) const LOOK_MS: u32 = 5_000;

const _: () = {
    assert!(
        SILENCE_MS < PEER_TIMEOUT_MS,
        "a connection ends before patience does"
    );
    assert!(
        RELAY_MS < PEER_TIMEOUT_MS,
        "the sender of a relayed frame waits longer than the relay"
    );
    assert!(
        PAGES_SHORT_MS < PEER_TIMEOUT_MS,
        "home waits longer than the guest's node tries"
    );
    assert!(
        IMAGE_SHORT_MS < IMAGE_PART_MS,
        "the receiver waits longer than the source tries"
    );
    assert!(
        RESERVED_MS < AGREED_MS,
        "the target waits longer than the source believes"
    );
    assert!(
        LOOK_MS < PEER_TIMEOUT_MS,
        "a guest that sends waits longer than a look takes"
    );
};
