//! What a member tells its peers about itself.

use alloc::collections::BTreeSet;

use quorate_protocol::{NodeId, layout};

use crate::GroupId;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// The peers from which the member receives. From this a peer learns of a link that is broken in one
    /// direction.
    pub heard: BTreeSet<NodeId>,
    /// The peers that the member reaches in both directions, except those that have dropped out.
    pub reached: BTreeSet<NodeId>,
    pub handicap: Handicap,
    pub dropout: Option<Dropout>,
    /// The groups from which the member has withdrawn for lack of space, or because its replica has failed.
    /// A dropout implies all groups.
    pub withdrawn: BTreeSet<GroupId>,
    /// The groups in which the member's data differ from the majority's.
    pub diverged: BTreeSet<GroupId>,
}

impl Condition {
    pub fn has_withdrawn(&self, group: GroupId) -> bool {
        self.dropout.is_some() || self.withdrawn.contains(&group)
    }

    /// Returns true if the member's replica takes no part in a group, and is unusable even with more space.
    pub fn has_failed(&self, group: GroupId) -> bool {
        self.withdrawn.contains(&group) && self.diverged.contains(&group)
    }

    pub fn is_fit_to_lead(&self, group: GroupId) -> bool {
        self.handicap.is_none() && !self.diverged.contains(&group)
    }

    /// Returns the key by which the candidates for a group's leadership are compared. The least is the best.
    pub(crate) fn rank(&self, group: GroupId) -> (bool, Handicap) {
        (self.diverged.contains(&group), self.handicap)
    }
}

/// The reasons why other members would be better leaders. The gravest comes first, and decides the order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Handicap {
    pub has_slow_disk: bool,
    pub has_broken_link: bool,
    pub is_low_on_space: bool,
}

impl Handicap {
    pub fn is_none(self) -> bool {
        self == Handicap::default()
    }
}

/// Why a running member takes no part in its groups and volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dropout {
    DiskStalled,
    DiskFull,
}

impl Dropout {
    pub const ALL: [Dropout; 2] = [Dropout::DiskStalled, Dropout::DiskFull];

    /// Returns the name in metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Dropout::DiskStalled => "disk-stalled",
            Dropout::DiskFull => "disk-full",
        }
    }
}

layout!(struct Condition { heard, reached, handicap, dropout, withdrawn, diverged });
layout!(struct Handicap { has_slow_disk, has_broken_link, is_low_on_space });
layout!(enum Dropout "dropout: unknown cause" { 1 => DiskStalled, 2 => DiskFull });
