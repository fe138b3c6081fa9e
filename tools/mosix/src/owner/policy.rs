// SPDX-License-Identifier: GPL-2.0-only
//! The decisions of `guests = idle`, as a pure state machine.

/// The seconds of continuous use after which the guests must leave.
const GRACE_S: u64 = 60;

/// Why the node refuses guests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    InUse,
    Battery,
    /// logind does not answer, which counts as use.
    Unknown,
}

impl Reason {
    const ALL: [Self; 3] = [Self::InUse, Self::Battery, Self::Unknown];

    fn word(self) -> &'static str {
        match self {
            Self::InUse => "use",
            Self::Battery => "battery",
            Self::Unknown => "unknown",
        }
    }
}

/// The kernel's switches that keep guests away.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Switches {
    pub(crate) block: bool,
    pub(crate) expel: bool,
}

/// The state while the node refuses guests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) reason: Reason,
    /// The uptime at which the refusal began.
    since_s: u64,
    /// The switches that the policy has set, and that nobody else has asked for since.
    pub(super) held: Switches,
    /// The CPU weight that the slice had before the policy made it idle.
    weight: Option<u32>,
}

impl Refusal {
    /// Parses the result of [`Refusal::text`].
    pub(super) fn parse(text: &str) -> Option<Self> {
        let field = |key| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
        let is_set = |key| field(key) == Some("true");
        Some(Self {
            reason: Reason::ALL.into_iter().find(|it| field("reason") == Some(it.word()))?,
            since_s: field("since")?.parse().ok()?,
            held: Switches { block: is_set("block"), expel: is_set("expel") },
            weight: field("weight").and_then(|weight| weight.parse().ok()),
        })
    }

    pub(super) fn text(&self) -> String {
        let Self { reason, since_s, held: Switches { block, expel }, weight } = self;
        let weight = weight.map_or(String::new(), |weight| format!("weight {weight}\n"));
        format!("reason {}\nsince {since_s}\nblock {block}\nexpel {expel}\n{weight}", reason.word())
    }
}

/// What the policy sees of the node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub(super) uptime_s: u64,
    /// `None` if guests are welcome.
    pub(super) reason: Option<Reason>,
    pub(super) switches: Switches,
    /// The CPU weight of the guests' slice; `None` if the slice is idle or missing.
    pub(super) weight: Option<u32>,
}

/// A change to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Block,
    /// Clears `block`, which also cancels `expel`.
    Unblock,
    Expel,
    /// Gives the guests only processor time that nothing else wants.
    Yield,
    RestoreWeight(u32),
}

/// Returns the next state, and the actions that lead to it. An action that fails is returned again.
pub(super) fn step(state: Option<Refusal>, seen: Observation) -> (Option<Refusal>, Vec<Action>) {
    let Switches { block, expel } = seen.switches;
    let mut held = state.map_or_else(Switches::default, |it| it.held);
    held.expel &= expel;
    // Somebody else's expel needs the block too.
    held.block &= block && held.expel == expel;
    let weight = state.and_then(|it| it.weight);
    let mut actions = vec![];

    let Some(reason) = seen.reason else {
        if held.block || held.expel {
            actions.push(Action::Unblock);
            actions.extend((!held.block).then_some(Action::Block));
        }
        // If the slice is no longer idle, systemd has applied a weight since.
        actions.extend(weight.filter(|_| seen.weight.is_none()).map(Action::RestoreWeight));
        return (None, actions);
    };
    let since_s = state.map_or(seen.uptime_s, |it| it.since_s);
    if !block {
        held.block = true;
        actions.push(Action::Block);
    }
    actions.extend(seen.weight.map(|_| Action::Yield));
    if !expel && (reason == Reason::Battery || seen.uptime_s.saturating_sub(since_s) >= GRACE_S) {
        held.expel = true;
        actions.push(Action::Expel);
    }
    (Some(Refusal { reason, since_s, held, weight: seen.weight.or(weight) }), actions)
}

#[cfg(test)]
mod tests {
    use super::Action::*;
    use super::*;

    const USED: Option<Reason> = Some(Reason::InUse);
    const BATTERY: Option<Reason> = Some(Reason::Battery);

    /// A node that reacts to the actions as the kernel does.
    struct Node {
        state: Option<String>,
        switches: Switches,
        weight: Option<u32>,
    }

    impl Node {
        fn new() -> Self {
            Self { state: None, switches: Switches::default(), weight: Some(50) }
        }

        fn at(&mut self, uptime_s: u64, reason: Option<Reason>) -> Vec<Action> {
            let seen =
                Observation { uptime_s, reason, switches: self.switches, weight: self.weight };
            let (state, actions) = step(self.state.as_deref().and_then(Refusal::parse), seen);
            self.state = state.map(|it| it.text());
            for action in &actions {
                match *action {
                    Block => self.switches.block = true,
                    Unblock => self.switches = Switches::default(),
                    Expel => self.switches = Switches { block: true, expel: true },
                    Yield => self.weight = None,
                    RestoreWeight(weight) => self.weight = Some(weight),
                }
            }
            actions
        }
    }

    #[test]
    fn guests_yield_at_once_and_leave_after_a_minute_of_continuous_use() {
        let mut node = Node::new();
        assert_eq!(node.at(0, None), []);
        assert_eq!(node.at(10, USED), [Block, Yield]);
        assert_eq!(node.at(60, None), [Unblock, RestoreWeight(50)]);
        assert_eq!(node.at(65, USED), [Block, Yield]);
        assert_eq!(node.at(124, Some(Reason::Unknown)), []);
        assert_eq!(node.at(125, USED), [Expel]);
        assert_eq!(node.at(126, USED), []);
        assert_eq!(node.at(127, None), [Unblock, RestoreWeight(50)]);
        assert_eq!(node.at(128, None), []);
    }

    #[test]
    fn a_battery_expels_at_once() {
        let mut node = Node::new();
        assert_eq!(node.at(0, BATTERY), [Block, Yield, Expel]);
        assert_eq!(node.at(1, USED), []);
    }

    #[test]
    fn what_was_set_before_stays() {
        for expel in [false, true] {
            let switches = Switches { block: true, expel };
            let mut node = Node { switches, weight: None, ..Node::new() };
            node.at(0, BATTERY);
            assert!(node.switches.expel);
            node.at(1, None);
            assert_eq!((node.switches, node.weight), (switches, None));
        }
    }

    #[test]
    fn a_later_expel_of_somebody_else_stays() {
        let mut node = Node::new();
        node.at(0, USED);
        node.switches.expel = true;
        assert_eq!(node.at(100, USED), []);
        assert_eq!(node.at(101, None), [RestoreWeight(50)]);
    }

    #[test]
    fn a_cleared_switch_is_set_again() {
        let mut node = Node::new();
        node.at(0, BATTERY);
        node.switches = Switches::default();
        assert_eq!(node.at(1, BATTERY), [Block, Expel]);
    }

    #[test]
    fn the_latest_weight_is_restored() {
        let mut node = Node::new();
        node.at(0, USED);
        node.weight = Some(20);
        assert_eq!(node.at(1, USED), [Yield]);
        assert_eq!(node.at(2, None), [Unblock, RestoreWeight(20)]);
        node.at(3, USED);
        node.weight = Some(30);
        assert_eq!(node.at(4, None), [Unblock]);
    }
}
