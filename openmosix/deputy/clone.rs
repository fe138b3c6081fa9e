// SPDX-License-Identifier: GPL-2.0-only

//! The guest makes another thread, or a child: the half at home is made here.

use super::{
    memory::PageStream,
    Deputy, //
};
use crate::{
    link::stream::Stream,
    process::thread::ThreadState,
    sys::{
        family,
        fsnotify::FileWatch,
        guest,
        mm::AddressSpace,
        uaccess::User, //
    },
    syscall::{
        clone::CloneArgs,
        Args,
        Memory, //
    }, //
};
use kernel::sync::atomic::{
    Relaxed, //
};
use kernel::{
    bindings,
    prelude::*,
    sync::{
        Arc,
        SetOnce, //
    }, //
};

/// Makes a thread or a child of the current process, which [calls its other half](crate::migrate::newborn); returns its id.
/// If a descriptor is wanted, it is written to the address.
pub(crate) type Maker = fn(CloneArgs, u64) -> Result<u32>;

/// Bytes of a descriptor.
const DESCRIPTOR: usize = size_of::<u32>();

static MAKER: SetOnce<Maker> = SetOnce::new();

/// Makes ready.
pub(crate) fn start(maker: Maker) {
    MAKER.populate(maker);
}

impl Deputy {
    /// Can the guest go on with a new one where it is? Otherwise the process makes it at home.
    pub(super) fn can_bear(&self, args: &Args) -> bool {
        CloneArgs::asked(args).is_none_or(|birth| {
            let copies = !birth.is_thread() && !birth.shares_memory();
            let vforks = !birth.is_thread() && birth.shares_memory();
            // A `vfork()` child may outlive its parent, which is responsible for the writeback.
            guest::child_inherits_all(copies)
                && (!copies || family::can_share())
                && !(vforks && self.mm().range_has(0, u64::MAX, family::DELEGATED))
        })
    }

    /// Makes the half at home; returns its id, or an error number.
    #[inline(never)]
    pub(super) fn bear(&self, args: &Args) -> Result<i64> {
        let birth = CloneArgs::asked(args).ok_or(EPROTO)?;
        if !self.can_bear(args) {
            // It could not come home for that.
            return Ok(i64::from(ENOMEM.to_errno()));
        }
        let make = MAKER.copy().ok_or(ENODEV)?;
        let made = if birth.wants_descriptor() {
            self.window_for(DESCRIPTOR)
                .and_then(|place| make(birth, place))
        } else {
            make(birth, 0)
        };
        Ok(made.map_or_else(|error| i64::from(error.to_errno()), i64::from))
    }

    /// The descriptor of a child that was just made, if the call wants one.
    pub(super) fn descriptor(&self, nr: u32, args: &Args, result: i64) -> Option<u32> {
        let made = nr == bindings::__NR_clone && result > 0;
        CloneArgs::asked(args).filter(|birth| made && birth.wants_descriptor())?;
        let mut descriptor = [0; DESCRIPTOR];
        User.read(self.window_for(DESCRIPTOR).ok()?, &mut descriptor)
            .ok()?;
        Some(u32::from_ne_bytes(descriptor))
    }

    /// The deputy of another thread of the same process, or of a child that uses its memory.
    pub(crate) fn beside(
        &self,
        thread: Arc<ThreadState>,
        stream: Stream,
        is_child: bool,
    ) -> Result<Arc<Self>> {
        let (pages, claim) = (self.pages.clone(), self.claim.clone());
        let deputy = self.like(thread, stream, pages, claim, self.files.clone())?;
        deputy.borrows.store(is_child, Relaxed);
        Ok(deputy)
    }

    /// The deputy of the current process, a child with memory of its own.
    pub(crate) fn of_child(
        &self,
        thread: Arc<ThreadState>,
        stream: Stream,
        pages: Arc<PageStream>,
        files: Arc<FileWatch>,
    ) -> Result<Arc<Self>> {
        let claim = Arc::new(AddressSpace::current()?.claim_like(&self.claim), GFP_KERNEL)?;
        self.like(thread, stream, pages, claim, files)
    }

    /// Does it do the calls of a child that uses its parent's memory? Such a child can only
    /// return home, together with its parent.
    pub(crate) fn borrows(&self) -> bool {
        self.borrows.load(Relaxed)
    }
}
