//! One consumer group in Kafka's consumer protocol (KIP-848), without storage and without the wire protocol.
//!
//! | term | meaning |
//! |---|---|
//! | group epoch | rises whenever members, subscriptions or the subscribed topics change |
//! | target | the partitions that the [`Assignor`] has chosen for a member |
//! | assignment epoch | the group epoch for which the targets were computed |
//! | reconciliation | a member revokes what is not in its target, and then gets the rest as others release it |
//! | member epoch | the latest assignment epoch for which a member has had nothing left to revoke |
//! | classic member | a member that uses `JoinGroup` and `SyncGroup`, while its group changes protocols |
//!
//! Invariant: a partition is assigned to a member only while no other member has it or is revoking it. This
//! survives a change of coordinator if no member is answered before the group's [`Changes`] are stored.
//!
//! A group knows neither the topics nor the users' rights. So a request takes two steps: the group answers
//! with a [`Lookup`], and the caller repeats the request with a [`Resolution`].
//!
//! The tests are in `quorate-streams`, which has the coordinator.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod assignor;
pub mod classic;
mod group;
mod record;
mod request;

pub use assignor::{Assignor, Subscriber};
pub use group::{ClassicMember, Group, Now, State, Update};
pub use record::{Changes, Head, Member, Partition, Profile, Resolved, Subscription, Topic, Topics, digest};
pub use request::{
    Assignment, DescribedMember, Description, GroupSetting, GroupSettings, Heartbeat, JOIN_EPOCH,
    LEAVE_EPOCH, Lookup, Policy, Progress, Refusal, Resolution, STATIC_LEAVE_EPOCH,
};
