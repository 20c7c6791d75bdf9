//! Runs many groups on many members. The directory, in the first group's state, lists the groups and the
//! members that should hold their replicas.
//!
//! | step of a move | decided by | where |
//! |---|---|---|
//! | the directory assigns the group to other members | [`Balancer`], with [`placement`]; or an operator | the first group's leader |
//! | new members start empty replicas | [`Replicas`] | each member |
//! | they become learners, then voters; the old members stop voting | [`Orderer`](crate::Orderer) | the group's leader |
//! | the directory is told that the move has settled | [`Replicas`] | that leader |
//! | old members remove their replicas | [`Replicas`] | each member |

pub mod assessment;
mod balancer;
pub mod decision;
pub mod guards;
mod handovers;
pub mod links;
mod loads;
pub mod placement;
pub mod placement_status;
pub mod progress;
pub mod recovery;
pub mod refusals;
mod replicas;
pub mod report;
pub mod space;
pub mod voters;

pub use balancer::{Balancer, Cluster, Moves, Timing, election_priority};
pub use handovers::Handovers;
pub use replicas::{Action, DELETED, Origin, Replicas, Stored};
