//! Cluster-wide maintenance state, which operators and members set: alarms, and a downgrade in progress.
//!
//! This state is replicated, so that all members report the same alarms. The store only keeps them: the
//! keyspace around it refuses the commands that an alarm forbids.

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
    /// Returns etcd's name for this kind of alarm.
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
    /// The member that the alarm concerns. The id is not checked, because etcd accepts any number.
    pub member: u64,
}

impl Alarm {
    /// Closes the target of `quorate follow` to all but that command. The id is "follow" in ASCII. Requires
    /// level 8.
    pub const FOLLOWING: Alarm = Alarm { kind: AlarmKind::Corrupt, member: 0x666f_6c6c_6f77 };

    /// Closes a keyspace to all but the load of a snapshot. Only a store that was never written takes it, and
    /// the command that finishes the load clears it. The id is "load" in ASCII. Requires level 8.
    pub const LOADING: Alarm = Alarm { kind: AlarmKind::Corrupt, member: 0x6c6f_6164 };
}

/// Raises or clears an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlarmChange {
    pub alarm: Alarm,
    /// True to raise the alarm, false to clear it.
    pub raise: bool,
    /// True if the member itself makes the change, not an operator. A member clears only alarms that it has
    /// raised itself.
    pub automatic: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Maintenance {
    /// The alarms, and whether each was raised automatically.
    pub alarms: BTreeMap<Alarm, bool>,
    /// The target version of the downgrade in progress, if there is one.
    pub downgrade: Option<String>,
}

impl Maintenance {
    pub fn is_empty(&self) -> bool {
        self.alarms.is_empty() && self.downgrade.is_none()
    }

    /// Raises or clears an alarm. Returns true if the alarm was active before.
    pub fn change_alarm(&mut self, change: &AlarmChange) -> bool {
        let AlarmChange { alarm, raise, automatic } = *change;
        let before = self.alarms.get(&alarm).copied();
        match (raise, before) {
            // An alarm that an operator has raised stays until an operator clears it.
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
