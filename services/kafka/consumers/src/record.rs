//! What is stored of a group. Each member and each distinct subscription is a record of its own, so that a
//! step of one member does not rewrite a large group.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;

use crate::assignor::Assignor;

/// A topic's id, and the index of one of its partitions.
pub type Partition = (u64, u32);

/// Topics by their ids.
pub type Topics = BTreeMap<u64, Topic>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    /// The lower half of the topic's UUID.
    pub id: u64,
    /// The upper half of the topic's UUID.
    pub prefix: u64,
    pub name: String,
    pub partitions: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subscription {
    /// The subscription includes only the topics that this user may see.
    pub user: String,
    /// A regular expression for further names, or the empty string.
    pub pattern: String,
    pub names: BTreeSet<String>,
}

/// A subscription with the topics that it currently includes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resolved {
    pub subscription: Subscription,
    pub topics: Topics,
}

/// What a consumer has said about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// Only a classic member chooses this. The others get it from the settings.
    pub session_timeout_ms: u32,
    pub rebalance_timeout_ms: u32,
    pub assignor: Option<Assignor>,
    /// The assignment protocols of a classic member, with their metadata. Other members have none.
    pub protocols: Vec<(String, Bytes)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub profile: Profile,
    /// The number of the member's subscription within its group.
    pub subscription: u64,
    pub epoch: i32,
    /// The epoch that the consumer still has if the answers since then were lost.
    pub previous_epoch: i32,
    /// The member was taken over from a classic group, and has not joined since.
    pub needs_join: bool,
    pub target: BTreeSet<Partition>,
    /// The member's partitions, each with the epoch in which the member got it.
    pub assigned: BTreeMap<Partition, i32>,
    /// Likewise, the partitions that the member must give up and may still be consuming.
    pub revoking: BTreeMap<Partition, i32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Head {
    pub epoch: i32,
    pub assignment_epoch: i32,
    /// The assignor that has computed the targets.
    pub assignor: Assignor,
}

/// Records that must be stored atomically, and after all earlier changes. `None` removes a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub head: Head,
    pub members: Vec<(String, Option<Member>)>,
    pub subscriptions: Vec<(u64, Option<Resolved>)>,
}

/// Returns a hash (FNV-1a) that tells whether the topics of a subscription have changed.
pub fn digest(topics: &Topics) -> u64 {
    let bytes = topics.values().flat_map(|topic| {
        let numbers = [topic.id, topic.prefix, topic.partitions.into()];
        numbers.into_iter().flat_map(u64::to_be_bytes).chain(topic.name.bytes())
    });
    bytes
        .fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

impl Topic {
    pub fn uuid(&self) -> u128 {
        u128::from(self.prefix) << 64 | u128::from(self.id)
    }
}

impl Profile {
    pub fn is_classic(&self) -> bool {
        !self.protocols.is_empty()
    }

    pub(crate) fn has_protocol(&self, name: &str) -> bool {
        self.protocols.iter().any(|(own, _)| own == name)
    }
}

impl Member {
    /// Returns the partitions that the consumer may be consuming.
    pub(crate) fn held(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    pub(crate) fn held_since(&self, partition: &Partition) -> Option<i32> {
        self.assigned.get(partition).or(self.revoking.get(partition)).copied()
    }
}

layout!(struct Topic { id, prefix, name, partitions });
layout!(struct Subscription { user, pattern, names });
layout!(struct Resolved { subscription, topics });
layout!(struct Profile {
    instance, rack, client_id, client_host, session_timeout_ms, rebalance_timeout_ms, assignor, protocols
});
layout!(struct Member {
    profile, subscription, epoch, previous_epoch, needs_join, target, assigned, revoking
});
layout!(struct Head { epoch, assignment_epoch, assignor });
layout!(struct Changes { head, members, subscriptions });
