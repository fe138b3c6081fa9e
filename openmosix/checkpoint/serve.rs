// SPDX-License-Identifier: GPL-2.0-only

//! Answers the requests of a tool while all threads of the process are stopped.

use super::{
    calls,
    identity,
    load,
    sandbox::{
        self,
        FileConfinement, //
    },
    FreezeError, //
};
use crate::{
    deputy::Deputy,
    error::Growing,
    fault_inject::{
        self,
        Point, //
    },
    image,
    link::{
        channel::Channel,
        stream::{
            Frame,
            ImageSink, //
        },
    },
    process::{
        error::MigrationError,
        freeze::FreezeRequest,
        group::{
            threads::ThreadPart,
            MigrationGroup, //
        },
        target::Token,
        Process, //
    },
    sys::{
        checkpoint as raw,
        family::{
            Extent,
            DELEGATED, //
        },
        mm::{
            AddressSpace,
            PageScope, //
        },
        pages::Held,
        signal, //
    },
    wire::{
        self,
        changes,
        checkpoint::{
            BackingData,
            BackingRequest,
            Frozen,
            HiddenState,
            HomeState,
            SharedSignals,
            SocketRequest,
            INTERFACE, //
        },
        image::ImageEnd,
        pages::{
            Done,
            FetchShared,
            PokeKind, //
        },
        Kind,
        Records, //
    },
};
use core::cell::Cell;
use kernel::{
    alloc::KVVec,
    bindings,
    prelude::*, //
};

/// The kinds of mappings whose current contents a guest has.
const AT_GUEST: u32 = DELEGATED | 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_SHMEM;

/// The bytes of changes from which [`FrozenProcess::store`] sends a message to the guest.
const STORE_BYTES: usize = wire::BULK - 2 * wire::PAGE;

/// The request that ends [`FrozenProcess::serve`].
pub(super) enum Thaw {
    /// The process continues.
    Resume,
    /// The tool sends an image that replaces the process.
    Load,
}

/// The current process, as the thread that coordinates its freeze sees it.
pub(super) struct FrozenProcess<'a> {
    process: &'a Process,
    request: &'a FreezeRequest,
    channel: &'a Channel,
    parts: KVec<ThreadPart>,
    mm: AddressSpace,
    /// The current task's deputy, if the process is away.
    deputy: Option<&'a Deputy>,
    /// The error with which the guest was lost.
    lost: Cell<Option<Error>>,
}

impl<'a> FrozenProcess<'a> {
    pub(super) fn new(
        process: &'a Process,
        request: &'a FreezeRequest,
        group: &MigrationGroup<'_>,
        mm: AddressSpace,
        deputy: Option<&'a Deputy>,
    ) -> Result<Self> {
        Ok(Self {
            process,
            request,
            channel: &request.channel,
            parts: group.take_parts()?,
            mm,
            deputy,
            lost: Cell::new(None),
        })
    }

    /// Fails if the guest was lost during a request.
    pub(super) fn guest_state(&self) -> Result {
        self.lost.get().map_or(Ok(()), Err)
    }

    /// Announces the freeze, and answers requests until the tool ends it.
    pub(super) fn serve(&self) -> Result<Thaw, FreezeError> {
        let no_huge = self
            .deputy
            .map_or_else(raw::huge_is_disabled, |it| it.claim().had_no_huge());
        self.channel.send_part(&Frozen {
            interface: INTERFACE,
            node: self.process.node().into(),
            stopped: signal::stop_pending().into(),
            no_huge: no_huge.into(),
        })?;
        let (request, parts) = (self.request, &self.parts);
        let is_alone_at_home = self.deputy.is_none() && parts.len() == 1;
        let may_set_up = is_alone_at_home && sandbox::may_set_up(self.process, request);
        let mut files = FileConfinement::default();
        loop {
            let frame = self.channel.recv(|| self.check_waiting())?;
            match frame.kind() {
                Kind::Resume => return Ok(Thaw::Resume),
                Kind::ImageStart if may_set_up => return Ok(Thaw::Load),
                Kind::ForkRequest if may_set_up => load::fork(request, &frame)?,
                Kind::ForkLeader if may_set_up => identity::fork_leader(request, &frame)?,
                Kind::BecomePeer if may_set_up => identity::become_peer(request, &frame)?,
                Kind::ConfineFiles if may_set_up => files = FileConfinement::new(request, &frame)?,
                Kind::RemoteCall => calls::run(request, &frame, may_set_up.then_some(&files))?,
                Kind::SandboxRequest => sandbox::send_state(request, parts, &frame)?,
                Kind::LayerRequest => sandbox::send_layer(request, parts, &frame)?,
                Kind::ProgramRequest => sandbox::send_program(request, parts, &frame)?,
                Kind::SocketRequest => self.send_socket(&frame)?,
                Kind::HeadRequest => self.send_head()?,
                Kind::MemoryRequest => self.send_memory()?,
                Kind::BackingRequest => self.send_file(&frame)?,
                Kind::FetchShared => self.send_shared(&frame)?,
                Kind::Pages if self.process.is_held() => self.store(frame)?,
                _ => return Err(EPROTO.into()),
            }
        }
    }

    /// Fails if the process must no longer wait for the tool.
    fn check_waiting(&self) -> Result {
        if self.process.is_held() {
            return Ok(());
        }
        // A member that is not frozen yet needs the whole family at home.
        if self.process.family().is_some_and(|it| it.is_recalled()) {
            return Err(EAGAIN);
        }
        self.channel.check_tool()
    }

    fn send_head(&self) -> Result {
        let channel = self.channel;
        channel.send_part(&image::vmas::numbers(&self.mm, 0, Token::default()))?;
        image::signals::capture(channel, 0)?;
        let shared = raw::queued_signals(&self.process.leader(), true)?;
        channel.send_part(&SharedSignals {
            queued: Records::new(&shared)?,
        })?;
        image::guards::capture(channel, &self.mm)?;
        for part in &self.parts {
            channel.send_encoded(Kind::Thread, &part.bytes, Held::none())?;
            let state = raw::home_state(&part.task);
            let queued = raw::queued_signals(&part.task, false)?;
            channel.send_part(&HomeState {
                cpu_ns: state.cpu_ns,
                timer_slack_ns: state.timer_slack_ns,
                parent_death_signal: state.parent_death_signal,
                progress: part.thread.progress(),
                restart: state.restart.into(),
                queued: Records::new(&queued)?,
            })?;
        }
        channel.send_part(&ImageEnd { pages: 0 })
    }

    fn send_socket(&self, frame: &Frame) -> Result {
        let SocketRequest { descriptor } = frame.read()?;
        let state = raw::hidden_state(descriptor)?;
        self.channel.send_part(&HiddenState {
            has_selector: state.has_selector.into(),
            has_hidden_data: state.has_hidden_data.into(),
            has_peer_process: state.has_peer_process.into(),
            reports_queue: state.reports_queue.into(),
            keeps_rights: state.keeps_rights.into(),
            mtu: state.mtu,
            packet_info: state.packet_info,
        })
    }

    /// Sends the private memory. A guest adds the shared memory that has no other user.
    fn send_memory(&self) -> Result<(), FreezeError> {
        fault_inject::hit(Point::CheckpointCopy).map_err(MigrationError::from)?;
        let Some(deputy) = self.deputy else {
            let sent = image::send_memory(self.channel, &self.mm, PageScope::Private);
            return Ok(sent.map(drop).map_err(MigrationError::from)?);
        };
        let forwarded = deputy.recv_memory(|frame| {
            self.channel.forward(frame)?;
            Ok(0)
        });
        if let Err(MigrationError::GuestLost(error)) = forwarded {
            self.lost.set(Some(error));
        }
        forwarded?;
        Ok(self.channel.send_part(&ImageEnd { pages: 0 })?)
    }

    /// Stores pages of a restarted process where it runs. A tool sends them after the migration if
    /// they would not fit at home.
    fn store(&self, frame: Frame) -> Result {
        fault_inject::hit(Point::RestartCopy)?;
        let Some(deputy) = self.deputy else {
            return image::memory::install(frame, &self.mm).map(drop);
        };
        let (addr, count) = frame.place()?;
        let pages = frame.into_pages().into_full()?;
        let mut encoded = KVVec::with_capacity(STORE_BYTES + 2 * wire::PAGE, GFP_KERNEL)?;
        for (addr, data) in wire::pages::addresses(addr, count).zip(pages.iter()) {
            changes::put(addr, data, &mut Growing(&mut encoded)).map_err(|_| ENOMEM)?;
            if encoded.len() >= STORE_BYTES {
                deputy.pages().poke(&encoded, PokeKind::Stores)?;
                encoded.clear();
            }
        }
        deputy.pages().poke(&encoded, PokeKind::Stores)
    }

    /// Returns the deputy if the guest has the current contents of the mapping at `addr`.
    fn deputy_for(&self, addr: u64) -> Option<&Deputy> {
        self.deputy
            .filter(|_| addr < u64::MAX && self.mm.range_has(addr, 1, AT_GUEST))
    }

    fn send_file(&self, frame: &Frame) -> Result {
        let BackingRequest {
            addr,
            mut offset,
            end,
        } = frame.read()?;
        let room = end.saturating_sub(offset).min(wire::BULK as u64);
        let mut data = KVVec::from_elem(0, room as usize, GFP_KERNEL)?;
        let (stat, len) = raw::read_mapped_file(addr, &mut offset, end, &mut data)?;
        data.truncate(len);
        self.channel.send_part(&BackingData {
            device: stat.device,
            inode: stat.inode,
            size: stat.size,
            modified_ns: stat.modified_ns,
            mode: stat.mode,
            links: stat.links,
            is_away: self.deputy_for(addr).is_some().into(),
            offset,
            data: &data,
        })
    }

    /// Sends the first run of pages that the guest has in a range of shared memory.
    fn send_shared(&self, frame: &Frame) -> Result {
        let FetchShared { start, end, .. } = frame.read()?;
        let deputy = self.deputy_for(start).filter(|_| start < end);
        let aligned = (start | end) % wire::PAGE as u64 == 0;
        let pages = deputy.filter(|_| aligned).ok_or(EINVAL)?.pages();
        match pages.fetch_shared(&(start..end), Extent::All)? {
            Some(frame) => self.channel.forward(frame),
            None => self.channel.send_part(&Done { len: 0 }),
        }
    }
}
