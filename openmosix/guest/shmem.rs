// SPDX-License-Identifier: GPL-2.0-only

//! Memory that guests of one family share.
//!
//! Each object is made by the first that maps it, and found by the others as long as some of them have yet to arrive. From
//! then on it lives by its mappings, which children inherit.
//!
//! Locks: `ObjectTable::families`, under which memory may be waited for, and nothing else.

use crate::{
    process::target::Token,
    sys::{
        family::SharedObject,
        mm::Vma, //
    },
    wire::id::NodeId, //
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    }, //
};

/// The objects of a family that arrives.
struct ComingFamily {
    home: NodeId,
    token: Token,
    /// Those of its processes that hold this.
    members: usize,
    /// By their numbers at home.
    objects: KVec<(u64, SharedObject)>,
}

#[pin_data]
struct ObjectTable {
    #[pin]
    families: Mutex<KVec<ComingFamily>>,
}

static TABLE: SetOnce<Pin<KBox<ObjectTable>>> = SetOnce::new();

/// Begins with an empty table.
pub(super) fn start() -> Result {
    let table = KBox::pin_init(
        pin_init!(ObjectTable {
            families <- new_mutex!(KVec::new(), "guest::ObjectTable::families"),
        }),
        GFP_KERNEL,
    )?;
    TABLE.populate(table);
    Ok(())
}

/// A process of a family arrives, until this is dropped.
pub(crate) struct FamilyMember {
    home: NodeId,
    token: Token,
}

impl FamilyMember {
    /// One more of that family.
    pub(crate) fn new(home: NodeId, token: Token) -> Result<Self> {
        let mut families = TABLE.as_ref().ok_or(ENODEV)?.families.lock();
        let member = Self { home, token };
        if let Some(family) = families.iter_mut().find(|family| member.belongs_to(family)) {
            family.members += 1;
            return Ok(member);
        }
        let family = ComingFamily {
            home,
            token,
            members: 1,
            objects: KVec::new(),
        };
        match families.push(family, GFP_KERNEL) {
            Ok(()) => Ok(member),
            Err(error) => {
                // There is none that it could leave.
                core::mem::forget(member);
                Err(error.into())
            }
        }
    }

    fn belongs_to(&self, family: &ComingFamily) -> bool {
        family.home == self.home && family.token == self.token
    }

    /// Maps an object into the current guest.
    pub(crate) fn map(&self, vma: &Vma) -> Result {
        self.object(vma.object, vma.size)?.map(vma)
    }

    fn object(&self, number: u64, size: u64) -> Result<SharedObject> {
        let mut families = TABLE.as_ref().ok_or(ENODEV)?.families.lock();
        let family = families.iter_mut().find(|family| self.belongs_to(family));
        let objects = &mut family.ok_or(ESRCH)?.objects;
        if let Some((_, object)) = objects.iter().find(|(its, _)| *its == number) {
            return Ok(object.share());
        }
        let object = SharedObject::new(usize::try_from(size)?)?;
        objects.push((number, object.share()), GFP_KERNEL)?;
        Ok(object)
    }
}

impl Drop for FamilyMember {
    fn drop(&mut self) {
        let Some(table) = TABLE.as_ref() else {
            return;
        };
        let mut families = table.families.lock();
        let place = families.iter().position(|family| self.belongs_to(family));
        let last = place.filter(|&place| {
            families.get_mut(place).is_some_and(|family| {
                family.members -= 1;
                family.members == 0
            })
        });
        let gone = last.and_then(|place| families.remove(place).ok());
        drop(families);
        drop(gone);
    }
}
