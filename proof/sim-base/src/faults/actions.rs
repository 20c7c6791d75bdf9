//! Numbers the actions of the nemesis (the fault injector), so that a run can be repeated without some of
//! them.
//!
//! Periodic actions, `a1`, `a2` and so on, happen at random times. Triggered actions, `s1`, `s2` and so on,
//! follow an event at a node, such as its election or a promise that has become durable.
//!
//! # Invariant
//!
//! Each action has its own source of randomness, which depends only on the seed and on the action's number.
//! The action's random choices come from this source, and so does the time of a periodic action. So leaving
//! out an action affects other actions only through the changed behaviour of the nodes.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use quorate_protocol::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ActionId {
    Periodic(u64),
    Triggered(u64),
}

impl fmt::Display for ActionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ActionId::Periodic(number) => write!(f, "a{number}"),
            ActionId::Triggered(number) => write!(f, "s{number}"),
        }
    }
}

impl FromStr for ActionId {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let number = |digits: &str| digits.parse::<u64>().map_err(|_| ());
        match text.split_at_checked(1) {
            Some(("a", digits)) => number(digits).map(ActionId::Periodic),
            Some(("s", digits)) => number(digits).map(ActionId::Triggered),
            _ => Err(()),
        }
    }
}

/// Numbers the actions that the nemesis (the fault injector) takes in a run.
pub struct Actions {
    base: u64,
    periodic: u64,
    triggered: u64,
    /// If set, only these actions of the fault injector happen.
    enabled: Option<BTreeSet<ActionId>>,
}

impl Actions {
    pub fn new(mut random: Random, enabled: Option<BTreeSet<ActionId>>) -> Self {
        Actions { base: random.next_u64(), periodic: 0, triggered: 0, enabled }
    }

    pub fn next_periodic(&mut self) -> ActionId {
        self.periodic += 1;
        ActionId::Periodic(self.periodic)
    }

    pub fn next_triggered(&mut self) -> ActionId {
        self.triggered += 1;
        ActionId::Triggered(self.triggered)
    }

    pub fn is_enabled(&self, id: ActionId) -> bool {
        self.enabled.as_ref().is_none_or(|enabled| enabled.contains(&id))
    }

    /// Returns the source of randomness for the choices within one action of the fault injector.
    pub fn random(&self, id: ActionId) -> Random {
        let stream = match id {
            ActionId::Periodic(number) => number << 2,
            ActionId::Triggered(number) => number << 2 | 1,
        };
        Random::new(self.base ^ Random::new(stream).next_u64())
    }

    /// Returns the source of randomness for the time until the fault injector's next periodic action.
    pub fn delay_random(&self) -> Random {
        Random::new(self.base ^ Random::new(self.periodic << 2 | 2).next_u64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_parsed_and_printed() {
        for id in [ActionId::Periodic(1), ActionId::Triggered(712)] {
            assert_eq!(id.to_string().parse(), Ok(id));
        }
        for text in ["", "a", "b1", "1", "a-1", "sx", "ä1"] {
            assert!(text.parse::<ActionId>().is_err(), "{text}");
        }
    }

    #[test]
    fn actions_do_not_share_randomness() {
        let actions = Actions::new(Random::new(1), None);
        let ids =
            [ActionId::Periodic(1), ActionId::Periodic(2), ActionId::Triggered(1), ActionId::Triggered(2)];
        let drawn: BTreeSet<u64> = ids.iter().map(|id| actions.random(*id).next_u64()).collect();
        assert_eq!(drawn.len(), ids.len());
    }
}
