//! Spaces out the attempts to hand a group's leadership over.
//!
//! A group takes no writes during an attempt, and one that fails lasts an election timeout. So the group
//! serves for ten times as long before the next one, and for twice as long again after each further failure.

use alloc::collections::BTreeMap;

use crate::GroupId;

const FIRST_PAUSE_ELECTIONS: u64 = 10;
const LONGEST_PAUSE_ELECTIONS: u64 = 320;

#[derive(Clone, Copy, Debug)]
struct Attempt {
    at: u64,
    pause_elections: u64,
}

/// The last attempt for each group that no other member has led since. Times are in ticks.
#[derive(Debug, Default)]
pub struct Handovers(BTreeMap<GroupId, Attempt>);

impl Handovers {
    pub fn can_begin(&self, group: GroupId, now: u64, election_ticks: u64) -> bool {
        self.0.get(&group).is_none_or(|last| now >= last.at + (1 + last.pause_elections) * election_ticks)
    }

    pub fn begin(&mut self, group: GroupId, now: u64) {
        let longer = |last: &Attempt| (2 * last.pause_elections).min(LONGEST_PAUSE_ELECTIONS);
        let pause_elections = self.0.get(&group).map_or(FIRST_PAUSE_ELECTIONS, longer);
        self.0.insert(group, Attempt { at: now, pause_elections });
    }

    /// Forgets the attempts for the groups that another member leads, or that are no longer here.
    pub fn forget(&mut self, has_left: impl Fn(GroupId) -> bool) {
        self.0.retain(|group, _| !has_left(*group));
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn the_pause_grows_while_attempts_fail_and_ends_with_a_success() {
        let mut handovers = Handovers::default();
        let attempts = (0..1_000).filter(|now| {
            let can_begin = handovers.can_begin(7, *now, 1);
            if can_begin {
                handovers.begin(7, *now);
            }
            can_begin
        });
        assert_eq!(Vec::from_iter(attempts), [0, 11, 32, 73, 154, 315, 636, 957]);
        assert!(handovers.can_begin(8, 1_000, 1));
        handovers.forget(|group| group == 7);
        assert!(handovers.can_begin(7, 1_000, 1));
    }
}
