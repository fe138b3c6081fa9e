// SPDX-License-Identifier: GPL-2.0-only

//! The memory of a node: how much there is, and how soon it will be gone.

/// Milliseconds that moving processes away may take: memory that will be gone sooner is as good as gone.
const NOTICE_MS: u64 = 4_000;

/// Pressure, per mille of time that somebody waits for memory, from which on a node takes no more processes; and if
/// less than this multiple of the reserve is free, memory counts as gone. With more free, a process waits for the
/// memory of its own control group.
const PRESSED: u16 = 100;
const LOW: u64 = 4;

/// The bounds of the [reserve](NodeMemory::reserve) in bytes.
const MIN_RESERVE: u64 = 8 << 20;
const MAX_RESERVE: u64 = 2 << 30;

/// The bytes that each CPU can allocate before the counters show it: one huge page.
const UNSEEN_PER_CPU: u64 = 2 << 20;

/// Milliseconds for which memory must shrink before that counts as a trend, and milliseconds
/// without a loss after which the trend has ended.
const TREND_MS: u64 = 2_000;
const TREND_GAP_MS: u64 = 1_000;

/// The bytes per second below which a loss is noise.
const NOISE: u64 = 1 << 20;

/// Memory at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeMemory {
    /// Bytes that programs could still get without swapping (`MemAvailable`).
    pub free: u64,
    /// Bytes there are.
    pub total: u64,
    /// Per mille of the last seconds in which some process waited for memory (`/proc/pressure/memory`, `some`).
    pub pressure: u16,
}

impl NodeMemory {
    /// Returns the bytes that should stay free: a sixteenth, within bounds.
    pub fn reserve(&self) -> u64 {
        let bounded = (self.total / 16).clamp(MIN_RESERVE, MAX_RESERVE);
        bounded.min(self.total / 4)
    }

    /// Returns the bytes that can still be allocated at a safe distance from the OOM killer, on a
    /// node with `cpus` and `swap` bytes of free swap space.
    pub fn headroom(&self, cpus: u16, swap: u64) -> u64 {
        let unseen = (UNSEEN_PER_CPU * u64::from(cpus)).min(self.total / 8);
        let floor = unseen.max(self.reserve() / 2);
        self.free.saturating_add(swap / 2).saturating_sub(floor)
    }

    /// Returns whether a process of this size would leave the reserve.
    pub fn fits(&self, bytes: u64) -> bool {
        self.free >= bytes.saturating_add(self.reserve())
    }

    /// Returns the most bytes that jobs can reserve.
    pub fn capacity(&self) -> u64 {
        self.total - 2 * self.reserve()
    }

    /// Whether a process of this size would find room, and leave twice the reserve; if somebody waits for memory as it
    /// is, all that would soon be low.
    pub fn has_room(&self, bytes: u64) -> bool {
        let left = self.free.saturating_sub(bytes);
        let least = if self.is_pressed() { LOW } else { 2 };
        self.free >= bytes && left >= least * self.reserve()
    }

    const fn is_pressed(&self) -> bool {
        self.pressure >= PRESSED
    }
}

/// How memory has changed lately.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trend {
    last: Option<(u64, NodeMemory)>,
    /// Bytes a second by which free memory shrinks; half of it is what the last sample said.
    shrinks: u64,
    /// Bytes that are known to be used soon, once.
    foreseen: u64,
    /// The times of the first and the latest loss of the current series.
    losses_ms: Option<(u64, u64)>,
}

impl Trend {
    /// Nothing is known.
    pub const fn new() -> Self {
        Self {
            last: None,
            shrinks: 0,
            foreseen: 0,
            losses_ms: None,
        }
    }

    /// So many bytes will be used soon, by a process that comes: that is no trend.
    pub fn foresee(&mut self, bytes: u64) {
        self.foreseen = self.foreseen.saturating_add(bytes);
    }

    /// So many bytes will not be used after all.
    pub fn unforesee(&mut self, bytes: u64) {
        self.foreseen = self.foreseen.saturating_sub(bytes);
    }

    /// No more than so many bytes are yet to be used by those that come: they need less than was said, or share it.
    pub fn foresee_at_most(&mut self, bytes: u64) {
        self.foreseen = self.foreseen.min(bytes);
    }

    /// Takes a sample.
    pub fn add(&mut self, now_ms: u64, memory: NodeMemory) {
        if let Some((then, before)) = self.last {
            let elapsed = now_ms.saturating_sub(then);
            if elapsed == 0 {
                return;
            }
            let used = before.free.saturating_sub(memory.free);
            let lost = used.saturating_sub(self.foreseen);
            self.foreseen = self.foreseen.saturating_sub(used);
            let rate = (lost / elapsed).saturating_mul(1_000);
            self.shrinks = self.shrinks / 2 + rate / 2;
            self.losses_ms
                .take_if(|(_, last_ms)| then - *last_ms >= TREND_GAP_MS);
            if rate >= NOISE {
                let first_ms = self.losses_ms.map_or(then, |(first_ms, _)| first_ms);
                self.losses_ms = Some((first_ms, now_ms));
            }
        }
        self.last = Some((now_ms, memory));
    }

    /// Looks again, in between: more may be free than the last sample said. That less is, the next one tells.
    pub fn raise(&mut self, memory: NodeMemory) {
        if let Some((_, last)) = &mut self.last {
            if memory.free > last.free {
                *last = memory;
            }
        }
    }

    /// The latest sample.
    pub fn memory(&self) -> NodeMemory {
        self.last
            .map_or(NodeMemory::default(), |(_, memory)| memory)
    }

    /// How many bytes have to go so that the reserve is not touched in the next seconds; 0 if none.
    pub fn shortage(&self) -> u64 {
        let memory = self.memory();
        // One quick allocation says nothing about the next seconds.
        let lasts = |(first_ms, last_ms): (u64, u64)| last_ms - first_ms >= TREND_MS;
        let is_trend = memory.free < memory.total / 4 && self.losses_ms.is_some_and(lasts);
        let soon = u64::from(is_trend) * (self.shrinks / 1_000).saturating_mul(NOTICE_MS);
        let short = memory
            .reserve()
            .saturating_add(soon)
            .saturating_sub(memory.free);
        if short == 0 && memory.is_pressed() && memory.free < LOW * memory.reserve() {
            return memory.reserve();
        }
        short
    }
}
