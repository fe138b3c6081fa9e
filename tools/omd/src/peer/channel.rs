// SPDX-License-Identifier: GPL-2.0-only
//! An encrypted channel between two holders of the cluster key, using the Noise protocol.
//!
//! A frame is a 16-bit big-endian length and a Noise message. After the two frames of the handshake,
//! a message is JSON in any number of frames, followed by a frame with an empty payload.

use std::io::{Error, ErrorKind, Result};

use serde::Serialize;
use serde::de::DeserializeOwned;
use snow::{Builder, HandshakeState, TransportState};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Ephemeral keys on both sides give forward secrecy, and make a replayed request undecipherable.
const PATTERN: &str = "Noise_NNpsk0_25519_ChaChaPoly_BLAKE2s";
/// The size of the authentication tag of a Noise message.
const TAG: usize = 16;
/// The size of each handshake message: a public key and a tag.
const HANDSHAKE: usize = 32 + TAG;
const MAX_FRAME: usize = u16::MAX as usize;

pub type Key = [u8; 32];

pub struct Channel<S> {
    stream: S,
    noise: TransportState,
}

fn invalid(error: impl ToString) -> Error {
    Error::new(ErrorKind::InvalidData, error.to_string())
}

/// The prologue names the responder, so a connection that is diverted to another node fails.
fn handshake(key: &Key, responder: u16, initiates: bool) -> Result<HandshakeState> {
    let prologue = format!("omd 1 node {responder}");
    let build = || {
        let builder = Builder::new(PATTERN.parse()?).psk(0, key)?.prologue(prologue.as_bytes())?;
        if initiates { builder.build_initiator() } else { builder.build_responder() }
    };
    build().map_err(invalid)
}

async fn write_frame(stream: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> Result<()> {
    let len = u16::try_from(frame.len()).map_err(invalid)?;
    stream.write_all(&[&len.to_be_bytes(), frame].concat()).await
}

async fn read_frame(stream: &mut (impl AsyncRead + Unpin), max: usize) -> Result<Vec<u8>> {
    let len = usize::from(stream.read_u16().await?);
    if len > max {
        return Err(invalid("the message is too long"));
    }
    let mut frame = vec![0; len];
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}

impl<S: AsyncRead + AsyncWrite + Unpin> Channel<S> {
    /// Performs the handshake with node `to`.
    pub async fn initiate(mut stream: S, key: &Key, to: u16) -> Result<Self> {
        let (mut noise, mut buffer) = (handshake(key, to, true)?, [0; 2 * HANDSHAKE]);
        let len = noise.write_message(&[], &mut buffer).map_err(invalid)?;
        write_frame(&mut stream, &buffer[..len]).await?;
        let reply = read_frame(&mut stream, HANDSHAKE).await?;
        noise.read_message(&reply, &mut buffer).map_err(invalid)?;
        Ok(Self { stream, noise: noise.into_transport_mode().map_err(invalid)? })
    }

    /// Answers a handshake as node `me`. Sends nothing unless the peer uses one of `keys`.
    pub async fn respond(mut stream: S, keys: &[Key], me: u16) -> Result<Self> {
        let (hello, mut buffer) = (read_frame(&mut stream, HANDSHAKE).await?, [0; 2 * HANDSHAKE]);
        for key in keys {
            let mut noise = handshake(key, me, false)?;
            if noise.read_message(&hello, &mut buffer).is_ok() {
                let len = noise.write_message(&[], &mut buffer).map_err(invalid)?;
                write_frame(&mut stream, &buffer[..len]).await?;
                return Ok(Self { stream, noise: noise.into_transport_mode().map_err(invalid)? });
            }
        }
        Err(invalid("the peer does not have the cluster key"))
    }

    pub async fn send(&mut self, message: &(impl Serialize + Sync)) -> Result<()> {
        let text = serde_json::to_vec(message)?;
        let mut frame = vec![0; MAX_FRAME.min(text.len() + TAG)];
        for part in text.chunks(MAX_FRAME - TAG).chain([&[][..]]) {
            let len = self.noise.write_message(part, &mut frame).map_err(invalid)?;
            write_frame(&mut self.stream, &frame[..len]).await?;
        }
        Ok(())
    }

    /// Receives a message of at most `max` bytes.
    pub async fn receive<T: DeserializeOwned>(&mut self, max: usize) -> Result<T> {
        let mut text = Vec::new();
        loop {
            let start = text.len();
            let frame = read_frame(&mut self.stream, max.saturating_sub(start) + TAG).await?;
            text.resize(start + frame.len(), 0);
            let len = self.noise.read_message(&frame, &mut text[start..]).map_err(invalid)?;
            text.truncate(start + len);
            if len == 0 {
                return Ok(serde_json::from_slice(&text)?);
            }
        }
    }

    /// Returns when the peer closes the connection, or sends something out of turn.
    pub async fn closed(&mut self) {
        let _ = self.stream.read_u8().await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    const KEY: Key = [1; 32];

    async fn pair(keys: &[Key], me: u16) -> Result<(Channel<DuplexStream>, Channel<DuplexStream>)> {
        let (a, b) = duplex(1 << 20);
        tokio::try_join!(Channel::initiate(a, &KEY, 2), Channel::respond(b, keys, me))
    }

    #[tokio::test]
    async fn only_the_right_node_with_a_right_key_answers() {
        assert!(pair(&[[2; 32], KEY], 2).await.is_ok());
        assert!(pair(&[[2; 32]], 2).await.is_err());
        assert!(pair(&[KEY], 3).await.is_err());
    }

    #[tokio::test]
    async fn long_messages_arrive_up_to_the_limit() {
        let (mut a, mut b) = pair(&[KEY], 2).await.unwrap();
        let text = "x".repeat(200_000);
        a.send(&text).await.unwrap();
        a.send(&text).await.unwrap();
        assert_eq!(b.receive::<String>(text.len() + 2).await.unwrap(), text);
        assert!(b.receive::<String>(text.len() + 1).await.is_err());
    }

    #[tokio::test]
    async fn a_message_is_encrypted_and_cannot_be_altered_or_repeated() {
        for (flip, copies, accepted) in [(0, 1, 1), (1, 1, 0), (0, 2, 1)] {
            let (mut a, mut b) = pair(&[KEY], 2).await.unwrap();
            a.send(&"secret").await.unwrap();
            let mut wire = Vec::new();
            b.stream.read_buf(&mut wire).await.unwrap();
            assert!(!wire.windows(6).any(|it| it == b"secret"));
            wire[4] ^= flip;
            a.stream.write_all(&wire.repeat(copies)).await.unwrap();
            drop(a);
            let mut received = 0;
            while b.receive::<String>(100).await.is_ok() {
                received += 1;
            }
            assert_eq!(received, accepted);
        }
    }
}
