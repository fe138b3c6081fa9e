// SPDX-License-Identifier: GPL-2.0-only

//! The guest's node, and the requests and replies that it exchanges with home.

use super::tree::{ATTRIBUTES_LEN, Answer, Question};
use crate::{
    names::{
        KeyedHash,
        cache::{CacheTicket, NameCache, NameTables, ThreadView},
        lookup::PathLookup,
        slots::SlotStorage,
    },
    syscall::{Args, Plan, Request},
    syscall_tests::space::Space,
    wire::{
        Flags, List, Message,
        call::{Handover, LookupScope, Reply, ReplyFlag, ResourceLimits},
        id::NodeId,
        pages::FileRef,
    },
    wire_tests::every::encode,
};

pub(crate) const HOME: NodeId = NodeId::new(1).unwrap();

/// The addresses of the path and of the output buffer in the guest's memory.
pub(super) const PATH: u64 = 0x10_0000;
pub(super) const OUT: u64 = 0x20_0000;

pub(crate) struct Vectors;

impl SlotStorage for Vectors {
    type Slice<T> = Vec<T>;

    fn filled<T: Clone>(value: T, len: usize) -> Option<Vec<T>> {
        Some(vec![value; len])
    }
}

/// Returns the request of a call, unless the guest would send none.
pub(super) fn request(nr: u64, args: &Args, path: &str) -> Option<Vec<u8>> {
    let string = [path.as_bytes(), &[0]].concat();
    let guest = Space::default().map(PATH, &string).map(OUT, &[0; 256]);
    let plan = Plan::new(nr, args, &guest).ok()?;
    let mut bytes = vec![0; plan.request_len()];
    plan.encode(&guest, &mut bytes).ok()?;
    Some(bytes)
}

/// A lookup and its request.
pub(super) struct Asked {
    pub(super) question: Question,
    pub(super) path: String,
    args: Args,
    bytes: Vec<u8>,
}

impl Asked {
    pub(super) fn new(question: Question, path: &str) -> Self {
        let args = match question {
            Question::Open => [PATH, 0, 0, 0, 0, 0],
            Question::Access => [PATH, libc::R_OK as u64, 0, 0, 0, 0],
            Question::Getcwd => [OUT, 256, 0, 0, 0, 0],
            _ => [PATH, OUT, 64, 0, 0, 0],
        };
        let bytes = request(question as u64, &args, path).unwrap();
        Self {
            question,
            path: path.into(),
            args,
            bytes,
        }
    }

    pub(super) fn lookup(&self) -> PathLookup<'_> {
        let request = Request::parse(self.question as u64, &self.args, &self.bytes).unwrap();
        PathLookup::parse(&request).unwrap()
    }
}

/// The fields of a reply that concern the cache.
pub(crate) struct Outgoing {
    pub(super) scope: LookupScope,
    pub(super) answer: Answer,
    pub(super) flags: Flags<ReplyFlag>,
    pub(super) latest_notice: u64,
    pub(super) notices: Vec<u8>,
    pub(super) steps: Vec<u8>,
    pub(super) filter: Vec<u8>,
    pub(super) siblings: Vec<u8>,
    pub(super) file: Option<Handover>,
}

impl Outgoing {
    pub(crate) fn new(scope: LookupScope) -> Self {
        Self {
            scope,
            answer: (0, vec![]),
            flags: ReplyFlag::Answered.into(),
            latest_notice: 0,
            notices: vec![],
            steps: vec![],
            filter: vec![],
            siblings: vec![],
            file: None,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        encode(&Reply {
            result: self.answer.0,
            blocked: 0,
            cpu_ns: 0,
            flags: self.flags,
            created: 0,
            file_ref: FileRef::NONE,
            home_ns: 0,
            limits: ResourceLimits {
                stack_soft: 0,
                stack_hard: 0,
                space: 0,
            },
            scope: self.scope,
            latest_notice: self.latest_notice,
            notices: List::new(&self.notices).unwrap(),
            steps: List::new(&self.steps).unwrap(),
            filter: List::new(&self.filter).unwrap(),
            siblings: List::new(&self.siblings).unwrap(),
            free_descriptors: 0,
            file: self.file,
            private: List::new(&[]).unwrap(),
            pipes: List::new(&[]).unwrap(),
            direct: None,
            content_len: 0,
            data: &self.answer.1,
        })
    }
}

pub(crate) struct Node {
    pub(crate) cache: NameCache<Vectors>,
    pub(super) now_ms: u64,
}

impl Node {
    pub(crate) fn new(table_bytes: usize) -> Self {
        let mut cache = NameCache::new(KeyedHash(3, 4)).unwrap();
        cache.tables = NameTables::new(table_bytes);
        Self { cache, now_ms: 0 }
    }

    pub(super) fn find(
        &mut self,
        home: NodeId,
        view: Option<ThreadView>,
        lookup: &PathLookup<'_>,
    ) -> Option<Answer> {
        let answer = self.cache.find(home, &view?, lookup, self.now_ms)?;
        if lookup.kind.opens() && answer.result >= 0 {
            let file = answer.opened().expect("a cached open has a file");
            assert_ne!(file.pin, 0);
            return Some((answer.result, file.stat[..ATTRIBUTES_LEN].into()));
        }
        Some((answer.result, answer.data().into()))
    }

    pub(crate) fn receive(
        &mut self,
        ticket: &CacheTicket,
        reply: &[u8],
        lookup: Option<PathLookup<'_>>,
    ) -> Option<ThreadView> {
        self.cache
            .update(ticket, &Reply::decode(reply).unwrap(), lookup.as_ref())
    }
}
