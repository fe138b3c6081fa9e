// SPDX-License-Identifier: GPL-2.0-only
//! The outcomes of actions for which a client did not wait.
//!
//! A browser opens only six connections to a host, so the page cannot keep one for each slow action.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::StatusCode;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::failure::{Failure, Result};
use crate::quota::Quota;
use crate::state::lock;

/// The time for which an outcome is kept.
const RETENTION: Duration = Duration::from_secs(120);
/// The maximum number of running actions and kept outcomes, of one user and of all.
const MAX_PER_USER: usize = 128;
const MAX_TOTAL: usize = 1024;

#[derive(Clone)]
pub enum Outcome {
    /// The action is still running, and has this id.
    Running(u64),
    Finished(Result<Value>),
}

pub struct Outcomes {
    /// By user and id.
    kept: Arc<Mutex<HashMap<(u32, u64), Outcome>>>,
    next_id: AtomicU64,
    quota: Quota,
}

impl Default for Outcomes {
    fn default() -> Self {
        let quota = Quota::new(MAX_PER_USER, MAX_TOTAL);
        Self { kept: Arc::default(), next_id: AtomicU64::new(1), quota }
    }
}

impl Outcomes {
    /// Starts an action of user `uid`, and waits for at most `wait`.
    pub async fn start(
        &self,
        uid: u32,
        wait: Duration,
        action: impl Future<Output = Result<Value>> + Send + 'static,
    ) -> Result<Outcome> {
        let permit = self.quota.acquire(uid).ok_or_else(Failure::busy)?;
        let mut action = Box::pin(action);
        if let Ok(result) = timeout(wait, &mut action).await {
            return Ok(Outcome::Finished(result));
        }
        let (id, kept) = (self.next_id.fetch_add(1, Ordering::Relaxed), Arc::clone(&self.kept));
        lock(&kept).insert((uid, id), Outcome::Running(id));
        tokio::spawn(async move {
            let result = action.await;
            lock(&kept).insert((uid, id), Outcome::Finished(result));
            sleep(RETENTION).await;
            lock(&kept).remove(&(uid, id));
            drop(permit);
        });
        Ok(Outcome::Running(id))
    }

    pub fn get(&self, uid: u32, id: u64) -> Result<Outcome> {
        let unknown =
            || Failure::new(StatusCode::NOT_FOUND, "the outcome of the action is unknown");
        lock(&self.kept).get(&(uid, id)).cloned().ok_or_else(unknown)
    }
}
