// SPDX-License-Identifier: GPL-2.0-only
//! One-time tokens, and the sessions for which browsers exchange them.
//!
//! A session is a bearer secret, not a cookie: browsers send cookies to every port of a host, and
//! any local user can listen on a port of the loopback address.

use std::collections::HashMap;
use std::fmt::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::caller::Caller;
use crate::failure::Result;

/// The time for which a token is valid.
pub const TOKEN_LIFE: Duration = Duration::from_secs(10 * 60);
/// The time for which a session is valid. Use does not extend it: the account may have been closed.
const SESSION_LIFE: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of tokens, and of sessions, of one user. A new one replaces the oldest.
const MAX_PER_USER: usize = 32;

/// Secrets, with their owners and expiry times. The randomly keyed hash hides how close a guess is.
#[derive(Default)]
struct Secrets(HashMap<String, (Arc<Caller>, Instant)>);

impl Secrets {
    fn issue(&mut self, caller: Arc<Caller>, now: Instant, life: Duration) -> Result<String> {
        self.0.retain(|_, (_, expiry)| *expiry > now);
        let own = || self.0.iter().filter(|(_, (owner, _))| owner.uid == caller.uid);
        let oldest = own().min_by_key(|(_, (_, expiry))| *expiry).map(|(secret, _)| secret.clone());
        if let Some(oldest) = oldest.filter(|_| own().count() >= MAX_PER_USER) {
            self.0.remove(&oldest);
        }
        let mut secret = String::new();
        for byte in programs::random::bytes::<16>()? {
            let _ = write!(secret, "{byte:02x}");
        }
        self.0.insert(secret.clone(), (caller, now + life));
        Ok(secret)
    }
}

#[derive(Default)]
pub struct Sessions {
    tokens: Secrets,
    sessions: Secrets,
}

impl Sessions {
    /// Creates a token for a caller that the kernel has identified.
    pub fn invite(&mut self, caller: Arc<Caller>, now: Instant) -> Result<String> {
        self.tokens.issue(caller, now, TOKEN_LIFE)
    }

    /// Consumes a token, and returns the secret of a new session if the token was valid.
    pub fn redeem(&mut self, token: &str, now: Instant) -> Result<Option<String>> {
        let found = self.tokens.0.remove(token).filter(|(_, expiry)| *expiry > now);
        found.map(|(caller, _)| self.sessions.issue(caller, now, SESSION_LIFE)).transpose()
    }

    pub fn owner(&self, secret: &str, now: Instant) -> Option<Arc<Caller>> {
        let (caller, _) = self.sessions.0.get(secret).filter(|(_, expiry)| *expiry > now)?;
        Some(Arc::clone(caller))
    }

    pub fn end(&mut self, secret: &str) {
        self.sessions.0.remove(secret);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(uid: u32) -> Arc<Caller> {
        Arc::new(Caller::look_up(uid, uid))
    }

    #[test]
    fn tokens_and_sessions_expire() {
        let (mut all, now) = (Sessions::default(), Instant::now());
        let late = all.invite(user(7), now).unwrap();
        assert_eq!(all.redeem(&late, now + TOKEN_LIFE).unwrap(), None);
        let token = all.invite(user(7), now).unwrap();
        assert!(all.owner(&token, now).is_none(), "a token is not a session");
        let secret = all.redeem(&token, now).unwrap().unwrap();
        let later = now + SESSION_LIFE / 2;
        assert_eq!(all.owner(&secret, later).unwrap().uid, 7);
        assert!(all.owner(&secret, now + SESSION_LIFE).is_none());
    }

    #[test]
    fn a_user_displaces_only_their_own_tokens() {
        let (mut all, now) = (Sessions::default(), Instant::now());
        let other = all.invite(user(8), now).unwrap();
        let first = all.invite(user(7), now).unwrap();
        for _ in 0..100 {
            all.invite(user(7), now + Duration::from_secs(1)).unwrap();
        }
        assert_eq!(all.tokens.0.len(), MAX_PER_USER + 1);
        assert!(all.redeem(&first, now).unwrap().is_none());
        assert!(all.redeem(&other, now).unwrap().is_some());
    }
}
