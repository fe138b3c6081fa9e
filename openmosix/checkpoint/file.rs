// SPDX-License-Identifier: GPL-2.0-only

//! An open `/proc/PID/image`. Each read and each write transfers one frame.

use super::load;
use crate::{
    link::{
        channel::Channel,
        stream::Frame,
        Deadline, //
    },
    process::{
        freeze::FreezeRequest,
        stay::Stay,
        subscription::Subscription,
        Process, //
    },
    sys::{
        confinement::Authority,
        image_file::FrameIo,
        mm::{
            AddressSpace,
            PAGE, //
        },
        pages::NewPages,
        task,
        wait::Wait, //
    },
    wire::{
        pages::HEAD,
        Header,
        Kind, //
    }, //
};
use kernel::{
    alloc::KVVec,
    iov::{
        IovIterDest,
        IovIterSource, //
    },
    prelude::*,
    sync::{
        Arc,
        SetOnce, //
    },
    task::Task, //
};

/// Milliseconds after which a blocking read fails with `EAGAIN`.
const READ_MS: u32 = 100;

/// See the module documentation.
pub(crate) struct ImageFile {
    process: Arc<Process>,
    request: Arc<FreezeRequest>,
    subscription: SetOnce<Subscription>,
}

impl ImageFile {
    /// Opens the process of `task`, whose address space `mm` the caller may access.
    pub(crate) fn open(task: &Task, mm: &AddressSpace) -> Result<Self> {
        if Stay::of(task, None).is_system() {
            return Err(EPERM);
        }
        let request = FreezeRequest {
            channel: Channel::new()?,
            mm: mm.weak(),
            tool: Authority::of(&task::current()),
        };
        Ok(Self {
            process: load::attach(task)?,
            request: Arc::new(request, GFP_KERNEL)?,
            subscription: SetOnce::new(),
        })
    }

    /// Ends the channel if the process has exited, or has executed another program.
    fn check_process(&self) {
        let mm = task::live_thread(&self.process.leader()).and_then(|it| AddressSpace::of(&it));
        match mm {
            None => self.request.channel.end(ESRCH, ""),
            Some(mm) if mm.id() != self.request.mm.id() => self.request.channel.end(ESTALE, ""),
            Some(_) => {}
        }
    }
}

impl FrameIo for ImageFile {
    fn read(&self, to: &mut IovIterDest<'_>, wait: Wait) -> Result<usize> {
        let channel = &self.request.channel;
        let _ = channel.keep_alive();
        let frame = match channel.read(wait, Deadline::ms(READ_MS)) {
            // Frequent signals can keep the deadline from ever passing.
            Err(error) if [ETIMEDOUT, EAGAIN, ERESTARTSYS].contains(&error) => {
                self.check_process();
                self.process.remind_of_freeze();
                return Err(if error == ETIMEDOUT { EAGAIN } else { error });
            }
            frame => frame?,
        };
        let len = frame.payload.len() + frame.pages.len();
        let header = Header {
            kind: frame.kind,
            len: u32::try_from(len)?,
            epoch: 0,
            received: 0,
            seq: 0,
        };
        if to.len() < Header::SIZE + len {
            channel.end(EMSGSIZE, "");
            return Err(EMSGSIZE);
        }
        let header = header.encode();
        let heads = [&header[..], &frame.payload].into_iter();
        let mut parts = Iterator::chain(heads, frame.pages.iter());
        if !parts.all(|part| to.copy_to_iter(part) == part.len()) {
            channel.end(EFAULT, "");
            return Err(EFAULT);
        }
        Ok(Header::SIZE + len)
    }

    fn write(&self, from: &mut IovIterSource<'_>, wait: Wait) -> Result<usize> {
        let (len, channel) = (from.len(), &self.request.channel);
        channel.keep_alive()?;
        // The requests are checked against the opener's filters, so the writer must have no more.
        if !self.request.tool.filters.include_own() {
            return Err(EPERM);
        }
        let frame = copy_frame(from)?;
        match frame.kind() {
            Kind::Ping => {}
            Kind::Freeze => self.process.request_freeze(&self.request)?,
            Kind::Subscribe => {
                self.check_process();
                channel.keep_alive()?;
                let subscription = Subscription::new(self.process.leader(), frame.read()?)?;
                if !self.subscription.populate(subscription) {
                    return Err(EBUSY);
                }
            }
            _ if self.process.has_freeze(&self.request) => channel.write(wait, frame)?,
            _ => return Err(channel.keep_alive().err().unwrap_or(EINVAL)),
        }
        Ok(len)
    }
}

impl Drop for ImageFile {
    fn drop(&mut self) {
        self.request.channel.end(EPIPE, "");
        self.process.withdraw_freeze(&self.request);
    }
}

/// Copies one whole frame from the tool. The contents of pages go to pages that can be mapped.
fn copy_frame(from: &mut IovIterSource<'_>) -> Result<Frame> {
    let mut header = [0; Header::SIZE];
    if from.copy_from_iter(&mut header) != header.len() {
        return Err(EINVAL);
    }
    let header = Header::decode(&header).map_err(|_| EINVAL)?;
    let len = header.len as usize;
    let payload_len = if header.kind == Kind::Pages {
        HEAD
    } else {
        len
    };
    let pages_len = len.checked_sub(payload_len).ok_or(EINVAL)?;
    if from.len() != len || pages_len % PAGE != 0 {
        return Err(EINVAL);
    }
    let mut copy = |to: &mut [u8]| {
        let is_complete = from.copy_from_iter(to) == to.len();
        is_complete.then_some(()).ok_or(EFAULT)
    };
    let mut payload = KVVec::from_elem(0, payload_len, GFP_KERNEL_ACCOUNT)?;
    copy(&mut payload)?;
    let pages = NewPages::filled(pages_len / PAGE, copy)?;
    Ok(Frame::new(header, payload, pages))
}
