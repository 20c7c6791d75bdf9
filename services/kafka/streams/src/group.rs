//! Consumer groups in Kafka's classic protocol, and the requests to the coordinator of all groups. The
//! variants for the [consumer protocol](crate::consumer) are sent only from its level on.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_consumers::{Description, GroupSetting, GroupSettings, Lookup, Progress};
use quorate_protocol::layout;

use crate::consumer::MemberRequest;
use crate::error::Error;
use crate::topic::{PartitionId, TopicId};
use crate::transaction::Ticket;

/// The position that a consumer group has committed in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offset {
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
}

/// The offsets of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupOffsets {
    pub committed: Vec<(PartitionId, Offset)>,
    /// The partitions for which an open transaction holds another offset. A consumer that must not repeat the
    /// work of that transaction waits for its end (KIP-447).
    pub pending: BTreeSet<PartitionId>,
}

/// Names a member of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The member id that the coordinator has given the consumer, or the empty string.
    pub id: String,
    /// The `group.instance.id` of a static member, which stays the same when the consumer restarts.
    pub instance: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub identity: Identity,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout_ms: u32,
    pub rebalance_timeout_ms: u32,
    /// The assignment protocols that the consumer supports, by preference, each with its opaque metadata.
    pub protocols: Vec<(String, Bytes)>,
    pub assignment: Bytes,
}

/// A consumer group as of its last complete rebalance. A new coordinator continues from this stored state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupRecord {
    pub generation: i32,
    /// `consumer`, `connect` or the like; empty for a group that only commits offsets.
    pub protocol_type: String,
    /// The assignment protocol that the consumers have agreed on; empty while the group has no members.
    pub protocol: String,
    /// The id of the consumer that assigns the partitions to the group's members.
    pub leader: String,
    pub members: Vec<Member>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupState {
    Empty,
    /// The coordinator waits for the consumers to join their group's next generation.
    PreparingRebalance,
    /// The coordinator waits until the leading consumer's assignment has arrived and is committed.
    CompletingRebalance,
    Stable,
    /// In the consumer protocol: the coordinator has yet to assign the partitions.
    Assigning,
    /// In the consumer protocol: some members do not have their partitions yet.
    Reconciling,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    pub member: Member,
    pub protocol_type: String,
    /// A random member id, which the consumer gets if it has none yet.
    pub new_id: String,
    /// A consumer with neither an instance id nor a member id is only told its new member id, and must join
    /// again (KIP-394).
    pub needs_known_id: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sync {
    pub identity: Identity,
    pub generation: i32,
    /// The protocol type and the protocol that the consumer believes its group uses, if the request names
    /// them.
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    /// The assignment of each consumer, by member id. Only the list from the group's leading consumer counts.
    pub assignments: Vec<(String, Bytes)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupCall {
    Join(Join),
    Sync(Sync),
    Heartbeat {
        identity: Identity,
        generation: i32,
    },
    Leave(Vec<Identity>),
    /// A negative `generation` means that the caller is not a member of the consumer group, which only an
    /// empty group allows.
    Commit {
        identity: Identity,
        generation: i32,
        offsets: Vec<(PartitionId, Offset)>,
    },
    /// Adds offsets to a transaction. Membership in the consumer group is checked only if a member or a
    /// generation is given.
    CommitInTransaction {
        identity: Identity,
        generation: i32,
        offsets: Vec<(PartitionId, Offset)>,
        ticket: Ticket,
    },
    /// Deletes offsets. Each partition comes with the name of its topic, which no member of the consumer
    /// group may subscribe to.
    DeleteOffsets(Vec<(String, PartitionId)>),
    Describe,
    Delete,
    /// Lists all consumer groups of the shard. The request's group name is ignored.
    List,
    /// See [`Streams::coordinate_member`](crate::Streams::coordinate_member).
    Member(Box<MemberRequest>),
    /// Checks that a member has this epoch, if its group uses the consumer protocol.
    CheckEpoch {
        id: String,
        epoch: i32,
    },
    /// Like `List`, with the answer [`GroupAnswer::Typed`].
    ListTyped,
    Settings,
    /// Changes settings of a group, or resets those that are `None`. The caller has checked the values.
    Configure(Vec<(GroupSetting, Option<u32>)>),
    /// Lists the settings of all groups of the shard.
    ListConfigured,
    /// Like `CommitInTransaction`, for a producer that keeps its epoch. It fails with
    /// [`Error::TransactionIsEnding`] if it may be a [delayed request](crate::transaction). Needs level 8.
    CommitOnConnection {
        connection: u64,
        /// True if the client has sent the request after it got an answer during the ticket's transaction.
        is_confirmed: bool,
        identity: Identity,
        generation: i32,
        offsets: Vec<(PartitionId, Offset)>,
        ticket: Ticket,
    },
    /// Like `Delete`, if the group has offsets only in these topics. Needs level 8.
    DeleteWithin(BTreeSet<TopicId>),
}

impl GroupOffsets {
    /// Returns the topics with a committed or a pending offset.
    pub(crate) fn topics(&self) -> BTreeSet<TopicId> {
        self.committed.iter().map(|(id, _)| id).chain(&self.pending).map(|id| id.topic).collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRequest {
    pub group: String,
    pub call: GroupCall,
}

/// The result of a rebalance for one member of the consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    pub id: String,
    /// The consumer group. Its members are listed only for the consumer that leads it.
    pub group: GroupRecord,
    /// True if a static member (one with an instance id) has rejoined a stable group, so the partitions need
    /// not be assigned again.
    pub keeps_assignment: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub name: String,
    pub protocol_type: String,
    pub state: GroupState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupAnswer {
    Done,
    /// A join or a sync has not finished within a second. The caller repeats it with this member id. This
    /// keeps calls between the cluster's nodes short, although a rebalance can take minutes.
    Pending(String),
    /// The consumer must join again with this member id.
    IdRequired(String),
    Joined(Joined),
    Synced {
        protocol_type: String,
        protocol: String,
        assignment: Bytes,
    },
    /// One entry for each item of the request: its error, or `None` if it succeeded.
    Each(Vec<Option<Error>>),
    Described {
        state: GroupState,
        group: GroupRecord,
    },
    Listed(Vec<Listed>),
    /// The caller repeats its [`MemberRequest`] with a resolution.
    Lookup(Lookup),
    Progress(Progress),
    /// Stands for `Described` if the group uses the consumer protocol.
    Consumers {
        state: GroupState,
        group: Description,
    },
    /// Beside each group is true if it uses the consumer protocol.
    Typed(Vec<(Listed, bool)>),
    Settings(GroupSettings),
    Configured(Vec<(String, GroupSettings)>),
}

impl Member {
    /// Returns the consumer's metadata for an assignment protocol, if it supports that protocol.
    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, metadata)| metadata)
    }

    /// Returns an estimate of the memory that this member of a consumer group takes.
    pub(crate) fn bytes(&self) -> usize {
        let texts = [&self.identity.id, &self.client_id, &self.client_host];
        let texts: usize = texts.into_iter().chain(&self.identity.instance).map(String::len).sum();
        let protocols: usize = self.protocols.iter().map(|(name, data)| 64 + name.len() + data.len()).sum();
        512 + 2 * texts + protocols + self.assignment.len()
    }
}

impl GroupState {
    /// Returns the name that Kafka's tools show.
    pub fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
            GroupState::Assigning => "Assigning",
            GroupState::Reconciling => "Reconciling",
        }
    }
}

/// Returns the topics that `members` subscribe to, if their metadata is that of the `consumer` protocol.
pub(crate) fn subscriptions<'a>(
    protocol_type: &str,
    members: impl Iterator<Item = &'a Member>,
) -> Option<BTreeSet<&'a [u8]>> {
    let mut topics = BTreeSet::new();
    for (_, metadata) in members.flat_map(|member| &member.protocols) {
        // A consumer's metadata always begins with a two-byte version, followed by the list of topics.
        let list = metadata.get(2..).filter(|_| protocol_type == "consumer")?;
        let (count, mut rest) = list.split_first_chunk()?;
        for _ in 0..u32::from_be_bytes(*count) {
            let (length, after) = rest.split_first_chunk()?;
            let (name, after) = after.split_at_checked(u16::from_be_bytes(*length).into())?;
            topics.insert(name);
            rest = after;
        }
    }
    Some(topics)
}

layout!(struct Offset { offset, leader_epoch, metadata });
layout!(struct GroupOffsets { committed, pending });
layout!(struct Identity { id, instance });
layout!(struct Member { identity, client_id, client_host, session_timeout_ms, rebalance_timeout_ms, protocols, assignment });
layout!(struct GroupRecord { generation, protocol_type, protocol, leader, members });
layout!(struct Join { member, protocol_type, new_id, needs_known_id });
layout!(struct Sync { identity, generation, protocol_type, protocol, assignments });
layout!(struct GroupRequest { group, call });
layout!(struct Joined { id, group, keeps_assignment });
layout!(struct Listed { name, protocol_type, state });
layout!(enum GroupState "group: unknown state" {
    1 => Empty,
    2 => PreparingRebalance,
    3 => CompletingRebalance,
    4 => Stable,
    50 => Assigning,
    51 => Reconciling,
});
layout!(enum GroupCall "group: unknown call" {
    1 => Join(join),
    2 => Sync(sync),
    3 => Heartbeat { identity, generation },
    4 => Leave(members),
    5 => Commit { identity, generation, offsets },
    6 => DeleteOffsets(partitions),
    7 => Describe,
    8 => Delete,
    9 => List,
    10 => CommitInTransaction { identity, generation, offsets, ticket },
    50 => Member(request),
    51 => CheckEpoch { id, epoch },
    52 => ListTyped,
    53 => Settings,
    54 => Configure(edits),
    55 => ListConfigured,
    100 => CommitOnConnection { connection, is_confirmed, identity, generation, offsets, ticket },
    101 => DeleteWithin(topics),
});
layout!(enum GroupAnswer "group: unknown answer" {
    1 => Done,
    2 => Pending(id),
    3 => IdRequired(id),
    4 => Joined(joined),
    5 => Synced { protocol_type, protocol, assignment },
    6 => Each(errors),
    7 => Described { state, group },
    8 => Listed(groups),
    50 => Lookup(lookup),
    51 => Progress(progress),
    52 => Consumers { state, group },
    53 => Typed(groups),
    54 => Settings(settings),
    55 => Configured(groups),
});
