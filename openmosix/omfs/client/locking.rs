// SPDX-License-Identifier: GPL-2.0-only

//! Takes, releases and restores the [locks](super::locks) of this node at a server.

use super::{
    execute,
    lanes::RequestId,
    locks::{
        HeldLock,
        LockFile,
        LockKey, //
    },
    redo::is_transient,
    requests::Requester,
    session::FileServer, //
};
use crate::{
    error::Growing,
    files::ranges::{
        first_gap,
        overlaps,
        OFFSET_MAX, //
    },
    link::Wait,
    omfs::dying::is_dying,
    sys::mfs::{
        call::FileCall,
        checked,
        inode::MfsFile,
        task, //
    },
    wire::{
        codec::Field,
        file_ops::{
            flag,
            OpCode,
            F_RDLCK,
            F_UNLCK, //
        },
        files::{
            ObjectName,
            RangeLock, //
        },
    },
};
use kernel::{
    fs::file::flags::O_ACCMODE,
    prelude::*,
    sync::{
        atomic::Relaxed,
        Arc, //
    },
};

fn encode(lock: &RangeLock) -> Result<KVVec<u8>> {
    let mut data = KVVec::new();
    lock.put(&mut Growing(&mut data))?;
    Ok(data)
}

/// Executes the lock request in `call`.
pub(super) fn call(file: &MfsFile, call: &mut FileCall<'_>) -> Result {
    let lock = RangeLock::parse(call.data().next().unwrap_or_default())?;
    let (server, flags) = (file.inode().state().server, call.request().flags);
    let key = LockKey::new(file, lock.owner, flags);
    if flags & flag::LOCK_TEST != 0 {
        server.locks.wait_for_unlocks(key, Wait::Killable)?;
        execute(server, call).map(drop)
    } else if lock.kind == F_UNLCK {
        unlock(server, key, lock, flags)
    } else {
        take(file, key, &lock, flags)
    }
}

fn wait_mode(flags: u32) -> Wait {
    match flags & flag::LOCK_WAIT {
        0 => Wait::Killable,
        _ => Wait::Interruptible,
    }
}

/// Takes or converts a lock. A conversion admits other programs like an unlock.
fn take(file: &MfsFile, key: LockKey, lock: &RangeLock, flags: u32) -> Result {
    let server = file.inode().state().server;
    let converts = |held: &mut HeldLock| {
        let mut others = held.ranges.iter().filter(|it| overlaps(it, lock));
        others.any(|it| it.kind != lock.kind) && (key.is_flock || lock.kind == F_RDLCK)
    };
    if server.locks.with_entry(&key, converts) != Some(true) {
        return request(file, key, lock, flags);
    }
    // A downgrade that waited at the server could not be delayed, so first wait for the other bytes.
    let mut added = KVec::new();
    let mut convert = || {
        let next_gap = || {
            server
                .locks
                .with_entry(&key, |held| first_gap(&held.ranges, lock))
        };
        while let Some(gap) = next_gap()
            .flatten()
            .filter(|_| flags & flag::LOCK_WAIT != 0)
        {
            added.reserve(1, GFP_KERNEL)?;
            request(file, key, &gap, flags)?;
            added.push(gap, GFP_KERNEL)?;
        }
        if server.locks.with_entry(&key, |held| server.guards(held)) == Some(true) {
            server.unlocks.wait_for_barriers(wait_mode(flags))?;
        }
        if key.is_flock {
            // The server drops the old lock first, even if the request then fails or waits.
            server.locks.with_entry(&key, |held| held.ranges.clear());
        }
        request(file, key, lock, flags)
    };
    convert().inspect_err(|_| {
        for gap in added.iter() {
            let _ = unlock(
                server,
                key,
                RangeLock {
                    kind: F_UNLCK,
                    ..*gap
                },
                flags,
            );
        }
    })
}

/// Enters a request into the table. Returns the number of the owner's delayed unlocks so far.
fn begin_request(server: &FileServer, key: LockKey, via: Arc<LockFile>, flags: u32) -> Result<u64> {
    server.locks.with_table(|table| {
        if table.get(&key).is_none() {
            let held = HeldLock {
                via: via.clone(),
                flags,
                session_id: 0,
                ranges: KVec::new(),
                is_incomplete: false,
                settled_in: 0,
                is_in_doubt: false,
                since: 0,
                started: 0,
                requests: 0,
                delays: 0,
                delayed: 0,
            };
            table.try_create_and_insert(key, held, GFP_KERNEL)?;
        }
        let held = table.get_mut(&key).ok_or(ENOMEM)?;
        if held.via.is_lost() {
            held.ranges.clear();
        }
        if held.is_idle() {
            held.since = server.unlocks.clock();
        }
        (held.via, held.flags, held.session_id) = (via, flags, task::session_id());
        held.started += 1;
        held.requests += 1;
        Ok(held.delays)
    })
}

/// Requests a lock, in order with the unlocks that have returned but not taken effect.
#[inline(never)]
fn request(file: &MfsFile, key: LockKey, lock: &RangeLock, flags: u32) -> Result {
    let (server, data, mut wait) = (file.inode().state().server, encode(lock)?, wait_mode(flags));
    loop {
        let delays = begin_request(server, key, file.state().lock_file(file)?, flags)?;
        let mut call = FileCall::new(OpCode::Lock, flags);
        call.set_inode(file.inode(), false);
        call.set_file(file);
        call.set_data(&data);
        let result = server.locks.wait_for_unlocks(key, wait);
        let result = result.and_then(|()| execute(server, &mut call));
        let is_held = server.locks.with_entry(&key, |held| {
            held.requests -= 1;
            held.is_in_doubt |= result.as_ref().is_err_and(|error| *error == EINTR);
            // A recovery may have read the table already.
            let is_granted = result.is_ok() && call.generation() == server.term().generation;
            if is_granted {
                held.apply(lock);
            }
            is_granted && held.delays == delays
        });
        if result.is_err() || is_held == Some(true) {
            return result.map(drop);
        }
        // Another thread's unlock has returned meanwhile, and may remove the new lock when it takes
        // effect. Until then the task may hold the lock, so a signal must not fail the call.
        wait = Wait::Killable;
    }
}

/// One unlock, which a worker may have to complete.
struct Unlock {
    server: &'static FileServer,
    key: LockKey,
    lock: RangeLock,
    flags: u32,
    /// The worker repeats an interrupted request under the same identity.
    identity: Option<RequestId>,
}

impl Unlock {
    #[inline(never)]
    fn send(&mut self) -> Result {
        let (server, data) = (self.server, encode(&self.lock)?);
        loop {
            let generation = server.wait_recovered()?;
            let state =
                |held: &mut HeldLock| (held.via.handle(), held.started - u64::from(held.requests));
            let Some((handle, ended)) = server.locks.with_entry(&self.key, state) else {
                return Ok(());
            };
            // The locks of a stale handle have been lost.
            if handle.generation() == generation {
                let mut call = FileCall::new(OpCode::Lock, self.flags & !flag::LOCK_WAIT);
                call.request_mut().handle = handle.id();
                call.set_data(&data);
                let identity = match &mut self.identity {
                    Some(identity) => identity,
                    none => none.insert(RequestId::new(server, call.request())?),
                };
                let result = server.transmit(&mut call, identity);
                if result == Err(EINTR) || !handle.is_stale() {
                    result.and_then(|()| checked(call.reply().result))?;
                }
                self.identity = None;
            }
            if self.record(generation, ended) {
                return Ok(());
            }
        }
    }

    /// Updates the table, unless a recovery may have restored the lock. `ended` is the number of lock
    /// requests that had ended before the unlock.
    fn record(&self, generation: u32, ended: u64) -> bool {
        self.server.locks.with_table(|table| {
            let is_current = self.server.term().generation == generation;
            if let Some(held) = table.get_mut(&self.key).filter(|_| is_current) {
                held.apply(&self.lock);
                let is_whole = (self.lock.start, self.lock.end) == (0, OFFSET_MAX);
                if is_whole && held.started == ended {
                    (held.is_in_doubt, held.is_incomplete) = (false, false);
                    if held.delayed == 0 {
                        table.remove(&self.key);
                    }
                }
            }
            is_current
        })
    }
}

/// Releases a lock. A worker does that for a dying task, and while a barrier protects the lock.
fn unlock(server: &'static FileServer, key: LockKey, lock: RangeLock, flags: u32) -> Result {
    let is_guarded = || server.locks.with_entry(&key, |held| server.guards(held));
    let Some(was_guarded) = is_guarded() else {
        return Ok(());
    };
    let mut unlock = Unlock {
        server,
        key,
        lock,
        flags,
        identity: None,
    };
    if !(is_dying() || was_guarded) || server.local.is_some() {
        match unlock.send() {
            Err(error) if error == EINTR => {}
            result => return result,
        }
    }
    delay(server, key, was_guarded, move || {
        let _ = unlock.send();
    })
}

/// Has a worker run `job`. Until then, requests for the file wait and its handle stays open.
fn delay(
    server: &'static FileServer,
    key: LockKey,
    is_guarded: bool,
    mut job: impl FnMut() + Send + 'static,
) -> Result {
    let begin =
        |held: &mut HeldLock| (held.delays, held.delayed) = (held.delays + 1, held.delayed + 1);
    if server.locks.with_entry(&key, begin).is_none() {
        return Ok(());
    }
    let end = move || {
        server.locks.with_table(|table| {
            let Some(held) = table.get_mut(&key) else {
                return;
            };
            held.delayed -= 1;
            if held.delayed == 0 && (held.is_idle() || held.via.is_closed.load(Relaxed)) {
                table.remove(&key);
            }
        });
        server.locks.note_unlock();
    };
    let delayed = server.unlocks.delay(is_guarded, move || {
        job();
        end();
    });
    delayed.inspect_err(|_| end())
}

/// Forgets the locks of a file that is closed. The last reference to `via` releases them.
pub(super) fn close(via: Arc<LockFile>) {
    let server = via.cache.server;
    via.is_closed.store(true, Relaxed);
    for key in server.locks.keys_of_file(via.key) {
        let is_guarded = server.locks.with_table(|table| {
            let held = table
                .get(&key)
                .filter(|it| Arc::ptr_eq(&it.via, &via) && it.delayed == 0)?;
            let is_guarded = server.guards(held);
            if !is_guarded {
                table.remove(&key);
            }
            Some(is_guarded)
        });
        if is_guarded == Some(true) {
            // Without memory the locks end early.
            let _ = delay(server, key, true, || {});
        }
    }
}

/// Iterates over the locks that the recovery of session `generation` has yet to restore.
fn unsettled(
    server: &'static FileServer,
    generation: u32,
) -> impl Iterator<Item = (LockKey, Arc<LockFile>)> {
    let via = move |held: &mut HeldLock| {
        let has_locks = held.is_incomplete || !(held.ranges.is_empty() || held.via.is_lost());
        (has_locks && held.settled_in != generation).then(|| held.via.clone())
    };
    let keys = server.locks.keys_from(LockKey::default());
    keys.filter_map(move |key| Some((key, server.locks.with_entry(&key, via)??)))
}

/// Takes all locks again in session `generation`. Fails if it has to be called again.
pub(super) fn restore(server: &'static FileServer, generation: u32) -> Result {
    unsettled(server, generation).try_for_each(|(key, via)| settle(key, &via, generation))
}

/// Like [`restore`], for the files that pass `is_mounted` and can already be opened.
#[inline(never)]
pub(super) fn restore_early(
    server: &'static FileServer,
    generation: u32,
    is_mounted: &dyn Fn(&ObjectName) -> bool,
) -> Result {
    for (key, via) in unsettled(server, generation).filter(|(_, via)| is_mounted(&via.object)) {
        match reopen(&via, generation) {
            Ok(()) => settle(key, &via, generation)?,
            Err(error) if is_transient(error) => return Err(error),
            Err(_) => {}
        }
    }
    Ok(())
}

/// Restores the locks of `key`, or records their loss.
#[inline(never)]
fn settle(key: LockKey, via: &LockFile, generation: u32) -> Result {
    let (server, mut ranges) = (via.cache.server, KVec::new());
    let state = |held: &mut HeldLock| {
        ranges.extend_from_slice(&held.ranges, GFP_KERNEL)?;
        Ok::<_, Error>((held.flags, held.session_id, held.is_incomplete))
    };
    let Some((flags, session_id, is_incomplete)) =
        server.locks.with_entry(&key, state).transpose()?
    else {
        return Ok(());
    };
    let result = match is_incomplete {
        true => Err(ENOLCK),
        false => reopen(via, generation).and_then(|()| relock(via, &ranges, flags, generation)),
    };
    match result {
        Err(error) if is_transient(error) => return Err(error),
        // No program relies on the locks of a closed file.
        Err(_) if via.is_closed.load(Relaxed) => {}
        Err(error) => {
            server.locks.lose(via, session_id, generation);
            pr_warn_ratelimited!(
                "process {} has lost a lock at node {}: {} ({error:?})\n",
                ranges.first().map_or(0, |lock| lock.pid),
                server.node,
                cause_of_loss(error)
            );
        }
        Ok(()) => {}
    }
    (server.locks).with_entry(&key, |held| held.settled_in = generation);
    Ok(())
}

fn cause_of_loss(error: Error) -> &'static str {
    match error {
        error if error == ENOLCK || error == EAGAIN => "another program may have had it",
        error if error == EOVERFLOW => "too many files have been locked there since",
        error if error == EUCLEAN => "the crash has interrupted an update of its mapped file",
        error if error == EOPNOTSUPP => "neither its disk nor the root can record locks",
        error if error == ENODEV => "its disk is not mounted",
        _ => "its file cannot be opened again",
    }
}

#[inline(never)]
fn reopen(via: &LockFile, generation: u32) -> Result {
    if via.handle().is_stale() {
        let requester = Requester::recovering(via.cache.server, &via.cred, generation);
        let place = via.cache.grab().and_then(|inode| inode.place());
        let file = requester.open(&via.object, via.open_flags & O_ACCMODE, place.as_ref())?;
        let handle = requester.send_via(&file, &mut FileCall::new(OpCode::Duplicate, 0))?;
        via.renew(handle.ok_or(EIO)?);
    }
    Ok(())
}

#[inline(never)]
fn relock(via: &LockFile, ranges: &[RangeLock], flags: u32, generation: u32) -> Result {
    let requester = Requester::recovering(via.cache.server, &via.cred, generation);
    for lock in ranges {
        let data = encode(lock)?;
        let mut call = FileCall::new(OpCode::Lock, flags & !flag::LOCK_WAIT);
        call.set_data(&data);
        requester.send_via(&via.handle(), &mut call)?;
    }
    Ok(())
}
