//! The level: one version number for everything that nodes exchange and store.
//!
//! Messages, commands, snapshots, the log and the state have no versions of their own. Instead, a release
//! that adds anything to them defines a new level. A release reads and writes a range of levels: its newest
//! one, and at least the one before. So nodes can be upgraded one by one, in any order: the cluster stays at
//! the old level until all nodes support the next level. Then the cluster's leader raises the level by one,
//! through a log entry. A release without the new level cannot read that entry, so from then on no member can
//! run such a release. The level never falls.
//!
//! A new cluster starts at the lowest level, since its first members may run different releases. It then
//! rises level by level, as in an upgrade.
//!
//! Once a level exists, its encodings never change. Each addition gets a tag of its own, so a decoder need
//! not know the level. An encoder is given the level, and refuses anything above it.

/// The range of levels (versions of the wire and disk formats) that a release can read and write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Levels {
    pub min: u32,
    pub max: u32,
}

impl Levels {
    /// The levels of this release.
    pub const OWN: Levels = Levels { min: 3, max: 8 };

    /// The levels assumed for a release that does not report which levels it supports.
    pub const UNSAID: Levels = Levels { min: 3, max: 3 };

    pub fn have(self, level: u32) -> bool {
        (self.min..=self.max).contains(&level)
    }

    /// Returns true if the two ranges have a level in common, so that their nodes can be in one cluster.
    pub fn meet(self, other: Levels) -> bool {
        self.min <= other.max && other.min <= self.max
    }
}

/// Returns the first release that supports a level.
pub fn release(level: u32) -> &'static str {
    match level {
        ..=3 => "0.1",
        4 => "0.2",
        5 => "0.3",
        6 => "0.4",
        7 => "0.5",
        8 => "0.6",
        _ => "a later one",
    }
}

crate::layout!(struct Levels { min, max });

/// Returns the level to which the cluster can be raised now, if any.
///
/// `members` has the levels that each member supports, learners included. It has `None` for a member that
/// does not answer, and so may be running any release.
pub fn next(level: u32, members: impl IntoIterator<Item = Option<Levels>>) -> Option<u32> {
    let next = level + 1;
    let can = |levels: Option<Levels>| levels.is_some_and(|levels| levels.have(next));
    members.into_iter().all(can).then_some(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_rises_once_all_can_do_the_next() {
        let (old, new) = (Some(Levels { min: 3, max: 4 }), Some(Levels { min: 4, max: 5 }));
        assert_eq!(next(4, [new, new, new]), Some(5));
        assert_eq!(next(4, [new, old, new]), None, "one cannot");
        assert_eq!(next(4, [new, None, new]), None, "one does not answer");
        assert_eq!(next(3, [old, old]), Some(4));
        assert_eq!(next(5, [new, new]), None, "there is no next");
    }

    #[test]
    fn the_level_rises_one_step_at_a_time() {
        let (own, previous) = (Some(Levels::OWN), Some(Levels { min: 3, max: 4 }));
        let steps = [3, 4, 5, 6, 7, 8].map(|level| next(level, [own, own]));
        assert_eq!(steps, [Some(4), Some(5), Some(6), Some(7), Some(8), None]);
        assert_eq!([3, 4].map(|level| next(level, [own, previous])), [Some(4), None]);
        assert_eq!(next(3, [own, Some(Levels::UNSAID)]), None);
    }

    #[test]
    fn neighbours_meet() {
        let levels = |min, max| Levels { min, max };
        assert!(levels(3, 4).meet(levels(4, 5)) && levels(4, 5).meet(levels(3, 4)));
        assert!(!levels(3, 4).meet(levels(5, 6)) && !levels(5, 6).meet(levels(3, 4)));
    }
}
