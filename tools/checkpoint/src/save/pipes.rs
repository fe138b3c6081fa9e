// SPDX-License-Identifier: GPL-2.0-only
//! Pipes and FIFOs, with their unread data.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;

use rustix::event::PollFlags;
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_getpipe_size, fcntl_setpipe_size};

use super::Attempt;
use super::descriptors::{Found, State};
use crate::error::{Context, Result, refuse};
use crate::manifest::{OpenKind, Pipe};
use crate::proc::{self, FileId};
use crate::store::Writer;

/// Saves the pipes within the job, and marks the other ones as outside.
pub(super) fn resolve(
    attempt: &Attempt<'_>,
    found: &mut [Found],
    writer: &mut Writer,
) -> Result<Vec<Pipe>> {
    let mut by_inode: BTreeMap<FileId, Vec<&mut Found>> = BTreeMap::new();
    for end in found.iter_mut().filter(|it| matches!(it.state, State::Pipe)) {
        by_inode.entry(end.id).or_default().push(end);
    }
    let mut pipes = Vec::new();
    for ends in by_inode.into_values() {
        let pipe = save(attempt, &ends, writer).about(ends[0].name(attempt.job))?;
        for end in ends {
            end.state = match pipe {
                Some(_) => State::Known(OpenKind::Pipe(pipes.len())),
                None => State::Outside { is_terminal: false },
            };
        }
        pipes.extend(pipe);
    }
    Ok(pipes)
}

/// Returns `None` if a process outside the job can still use the other end.
fn save(attempt: &Attempt<'_>, ends: &[&mut Found], writer: &mut Writer) -> Result<Option<Pipe>> {
    let reader = ends.iter().find(|end| end.access() != libc::O_WRONLY);
    let has_writer = ends.iter().any(|end| end.access() != libc::O_RDONLY);
    let first = reader.unwrap_or(&ends[0]);
    let own = first.borrow(attempt.job)?;
    let is_inside = if reader.is_some() && has_writer {
        attempt.outsiders().of(first.id).next().is_none()
    } else {
        first.poll(attempt.job, PollFlags::empty())?.intersects(PollFlags::HUP | PollFlags::ERR)
    };
    if !is_inside {
        return Ok(None);
    }

    let capacity = fcntl_getpipe_size(&own)?;
    let data = if reader.is_some() { peek(&own, capacity)? } else { Vec::new() };
    if !data.is_empty() && ends.iter().any(|end| end.flags & libc::O_DIRECT as u32 != 0) {
        refuse!("the pipe contains packets");
    }
    let pid = attempt.job.members[first.member].image.pid;
    let path = proc::link(pid, format_args!("fd/{}", first.number))?;
    let metadata = fs::metadata(&path).ok().filter(|it| (it.dev(), it.ino()) == first.id);
    Ok(Some(Pipe {
        mode: metadata.as_ref().map_or(0, |it| it.mode() & 0o777),
        path: metadata.map(|_| path.into()),
        capacity: capacity as u32,
        size: data.len() as u32,
        content: writer.bytes(&data)?,
    }))
}

/// Returns the unread data, and leaves it in the pipe.
fn peek(pipe: &OwnedFd, capacity: usize) -> Result<Vec<u8>> {
    let size = rustix::io::ioctl_fionread(pipe)? as usize;
    let mut data = vec![0; size];
    if size > 0 {
        let (copy, input) = rustix::pipe::pipe_with(PipeFlags::CLOEXEC)?;
        fcntl_setpipe_size(&input, capacity).about("copying the pipe")?;
        rustix::pipe::tee(pipe, &input, size, SpliceFlags::NONBLOCK)?;
        drop(input);
        fs::File::from(copy).read_exact(&mut data)?;
    }
    Ok(data)
}
