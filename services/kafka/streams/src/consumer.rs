//! Consumer groups in the consumer protocol (KIP-848): the requests of their members, and their settings.
//! `quorate-consumers` has the rules of the protocol.

use alloc::string::String;
use alloc::sync::Arc;

pub use quorate_consumers::{
    Assignment, Assignor, DescribedMember, Description, GroupSetting, GroupSettings, Heartbeat, JOIN_EPOCH,
    LEAVE_EPOCH, Partition, Policy, Progress, STATIC_LEAVE_EPOCH, classic,
};
use quorate_consumers::{Refusal, Resolution, State};
use quorate_protocol::layout;
use quorate_volumes::Task;

use crate::catalog::Catalog;
use crate::error::Error;
use crate::group::{GroupCall, GroupState, Identity, Join};
use crate::limits::MAX_MEMBERS;
use crate::settings::cluster::ClusterSettings;
use crate::settings::words;
use crate::topic::TopicId;

/// A call whose answer depends on the member's topics, if its group uses the consumer protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberCall {
    Heartbeat(Heartbeat),
    ClassicJoin(Join),
    ClassicHeartbeat { identity: Identity, generation: i32 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRequest {
    pub call: MemberCall,
    pub user: String,
    pub resolution: Option<Resolution>,
}

/// The topics as the sender of a [`MemberCall`] may see them.
pub trait Viewer: Sync {
    fn user(&self) -> &str;

    fn can_see(&self, topic: &str) -> bool;

    /// Returns the visible topics whose whole names match a regular expression.
    fn matching<'a>(
        &'a self,
        pattern: &'a str,
        catalog: &'a Arc<Catalog>,
    ) -> Task<'a, Result<Arc<[TopicId]>, Error>>;
}

impl MemberCall {
    /// Returns the call for a classic group, if there is one.
    pub(crate) fn into_classic(self) -> Option<GroupCall> {
        match self {
            MemberCall::Heartbeat(_) => None,
            MemberCall::ClassicJoin(join) => Some(GroupCall::Join(join)),
            MemberCall::ClassicHeartbeat { identity, generation } => {
                Some(GroupCall::Heartbeat { identity, generation })
            }
        }
    }
}

/// Returns the assignors that consumers may ask for. The first one is the default.
pub fn assignors(settings: &ClusterSettings) -> impl Iterator<Item = Assignor> {
    words(settings.get("group.consumer.assignors")).filter_map(Assignor::named)
}

/// Returns what applies to the groups that have no settings of their own.
pub fn policy(settings: &ClusterSettings) -> Policy {
    let number = |name: &str| u32::try_from(settings.number(name)).unwrap_or(u32::MAX);
    let migrates = |how: &str| settings.get("group.consumer.migration.policy").eq_ignore_ascii_case(how);
    Policy {
        session_timeout_ms: number("group.consumer.session.timeout.ms"),
        heartbeat_interval_ms: number("group.consumer.heartbeat.interval.ms"),
        assignment_interval_ms: number("group.consumer.assignment.interval.ms"),
        max_members: number("group.consumer.max.size").min(MAX_MEMBERS as u32),
        assignor: assignors(settings).next().unwrap_or_default(),
        can_upgrade: migrates("bidirectional") || migrates("upgrade"),
        can_downgrade: migrates("bidirectional") || migrates("downgrade"),
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::UnknownMember => Error::UnknownMember,
            Refusal::FencedEpoch => Error::FencedMemberEpoch,
            Refusal::StaleEpoch => Error::StaleMemberEpoch,
            Refusal::FencedInstance => Error::FencedInstance,
            Refusal::UnreleasedInstance => Error::UnreleasedInstance,
            Refusal::IllegalGeneration => Error::IllegalGeneration,
            Refusal::RebalanceInProgress => Error::RebalanceInProgress,
            Refusal::InconsistentProtocol => Error::InconsistentProtocol,
            Refusal::GroupTooLarge => Error::GroupTooLarge,
            Refusal::NotConvertible => Error::GroupNotConvertible,
        }
    }
}

impl From<State> for GroupState {
    fn from(state: State) -> Self {
        match state {
            State::Empty => GroupState::Empty,
            State::Assigning => GroupState::Assigning,
            State::Reconciling => GroupState::Reconciling,
            State::Stable => GroupState::Stable,
        }
    }
}

layout!(struct MemberRequest { call, user, resolution });
layout!(enum MemberCall "group: unknown call of a member" {
    1 => Heartbeat(heartbeat),
    2 => ClassicJoin(join),
    3 => ClassicHeartbeat { identity, generation },
});
