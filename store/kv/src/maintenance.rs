//! Declarations of operators and members about the whole cluster: alarms, and a downgrade in progress.
//!
//! It is replicated, so that every member reports the same. It changes nothing in this state machine: what an alarm
//! forbids, hosts refuse before they propose it.

use alloc::collections::BTreeMap;
use alloc::string::String;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    /// The member's store has reached its quota.
    NoSpace,
    /// The member's data differ from those of the others.
    Corrupt,
}

impl AlarmKind {
    /// etcd's name.
    pub fn name(self) -> &'static str {
        match self {
            AlarmKind::NoSpace => "NOSPACE",
            AlarmKind::Corrupt => "CORRUPT",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    pub kind: AlarmKind,
    /// The member it concerns. Not checked: etcd takes any number.
    pub member: u64,
}

/// Raises or clears an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlarmChange {
    pub alarm: Alarm,
    /// Raise it; otherwise clear it.
    pub raise: bool,
    /// The member itself does it, and not an operator: it clears only what it has raised itself.
    pub automatic: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Maintenance {
    /// The alarms, and whether each was raised automatically.
    pub alarms: BTreeMap<Alarm, bool>,
    /// The version of a downgrade in progress.
    pub downgrade: Option<String>,
}

impl Maintenance {
    pub fn is_empty(&self) -> bool {
        self.alarms.is_empty() && self.downgrade.is_none()
    }

    /// Returns true if the alarm was there before.
    pub fn change_alarm(&mut self, change: &AlarmChange) -> bool {
        let AlarmChange { alarm, raise, automatic } = *change;
        let before = self.alarms.get(&alarm).copied();
        match (raise, before) {
            // What an operator has raised stays until an operator clears it.
            (true, _) => drop(self.alarms.insert(alarm, automatic && before != Some(false))),
            (false, Some(false)) if automatic => {}
            (false, _) => drop(self.alarms.remove(&alarm)),
        }
        before.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_clear_only_what_they_have_raised_themselves() {
        let mut state = Maintenance::default();
        let alarm = Alarm { kind: AlarmKind::NoSpace, member: 7 };
        let mut change = |raise, automatic| {
            (state.change_alarm(&AlarmChange { alarm, raise, automatic }), state.alarms.len())
        };
        assert_eq!(change(false, false), (false, 0));
        assert_eq!(change(true, true), (false, 1));
        assert_eq!(change(false, true), (true, 0));
        assert_eq!(change(true, true), (false, 1));
        assert_eq!(change(true, false), (true, 1), "now it is an operator's");
        assert_eq!(change(true, true), (true, 1));
        assert_eq!(change(false, true), (true, 1), "so it stays");
        assert_eq!(change(false, false), (true, 0));
        assert!(state.is_empty());
    }
}
