//! The requests to a group, their answers, and the settings that apply to them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use quorate_protocol::layout;

use crate::assignor::Assignor;
use crate::record::{Head, Partition, Profile, Subscription, Topic, Topics};

pub const JOIN_EPOCH: i32 = 0;
pub const LEAVE_EPOCH: i32 = -1;

/// A static member that leaves with this epoch keeps its partitions until its session times out.
pub const STATIC_LEAVE_EPOCH: i32 = -2;

/// Topics, each with some indexes of its partitions.
pub type Assignment = Vec<(Topic, Vec<u32>)>;

/// A `ConsumerGroupHeartbeat`. A field that is `None` has not changed since the previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heartbeat {
    pub id: String,
    pub epoch: i32,
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: Option<u32>,
    pub names: Option<BTreeSet<String>>,
    pub pattern: Option<String>,
    pub assignor: Option<Assignor>,
    pub owned: Option<BTreeSet<Partition>>,
}

/// The state of a member after its request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub epoch: i32,
    pub heartbeat_interval_ms: u32,
    /// `None` if the consumer is known to have its assignment.
    pub assignment: Option<Assignment>,
}

/// What a group must know before it can serve a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lookup {
    /// The request is refused if another one of its member is served after this [stamp](crate::Now::stamp).
    /// Otherwise a delayed request could release partitions that the consumer has got in the meantime.
    pub stamp: u64,
    pub subscription: Subscription,
    /// The [digest](crate::digest) of the topics that the group has for the subscription, if it has any.
    pub digest: Option<u64>,
    /// If the request converts a classic group: the topics that its members subscribe to or own.
    pub classic_names: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolution {
    pub lookup: Lookup,
    /// The topics of the subscription, or `None` to keep those that the group has.
    pub topics: Option<Topics>,
    pub classic_topics: Topics,
}

/// The values of the settings `group.consumer.*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    pub session_timeout_ms: u32,
    pub heartbeat_interval_ms: u32,
    /// The minimum time between two computations of the targets.
    pub assignment_interval_ms: u32,
    pub max_members: u32,
    /// The assignor of groups whose members ask for none.
    pub assignor: Assignor,
    /// Whether a group with members may change to the consumer protocol, and back to the classic one.
    pub can_upgrade: bool,
    pub can_downgrade: bool,
}

/// A part of the [`Policy`] that can be set for one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupSetting {
    AssignmentInterval,
    HeartbeatInterval,
    SessionTimeout,
}

/// The settings that a group overrides, in milliseconds.
pub type GroupSettings = BTreeMap<GroupSetting, u32>;

impl GroupSetting {
    pub const ALL: [Self; 3] = [Self::AssignmentInterval, Self::HeartbeatInterval, Self::SessionTimeout];

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::AssignmentInterval => "consumer.assignment.interval.ms",
            Self::HeartbeatInterval => "consumer.heartbeat.interval.ms",
            Self::SessionTimeout => "consumer.session.timeout.ms",
        }
    }
}

impl Policy {
    pub fn get(&self, setting: GroupSetting) -> u32 {
        match setting {
            GroupSetting::AssignmentInterval => self.assignment_interval_ms,
            GroupSetting::HeartbeatInterval => self.heartbeat_interval_ms,
            GroupSetting::SessionTimeout => self.session_timeout_ms,
        }
    }

    pub fn with(self, settings: &GroupSettings) -> Self {
        let get = |setting| settings.get(&setting).copied().unwrap_or(self.get(setting));
        Policy {
            assignment_interval_ms: get(GroupSetting::AssignmentInterval),
            heartbeat_interval_ms: get(GroupSetting::HeartbeatInterval),
            session_timeout_ms: get(GroupSetting::SessionTimeout),
            ..self
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub head: Head,
    pub members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    pub id: String,
    pub epoch: i32,
    pub profile: Profile,
    pub subscription: Subscription,
    pub assigned: Assignment,
    pub target: Assignment,
}

/// Why a group has refused a request. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    UnknownMember,
    FencedEpoch,
    StaleEpoch,
    FencedInstance,
    UnreleasedInstance,
    IllegalGeneration,
    RebalanceInProgress,
    InconsistentProtocol,
    GroupTooLarge,
    NotConvertible,
}

layout!(struct Heartbeat {
    id, epoch, instance, rack, client_id, client_host, rebalance_timeout_ms, names, pattern, assignor, owned
});
layout!(struct Progress { epoch, heartbeat_interval_ms, assignment });
layout!(struct Lookup { stamp, subscription, digest, classic_names });
layout!(struct Resolution { lookup, topics, classic_topics });
layout!(struct Description { head, members });
layout!(struct DescribedMember { id, epoch, profile, subscription, assigned, target });
layout!(enum GroupSetting "consumers: unknown setting" {
    1 => AssignmentInterval,
    2 => HeartbeatInterval,
    3 => SessionTimeout,
});
