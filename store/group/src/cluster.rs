//! Many groups on many nodes. The directory, in the first group's state, lists the groups and the members that ought to have their
//! replicas.
//!
//! | step of a move | decided by | where |
//! |---|---|---|
//! | the directory names other members | [`Balancer`], with [`placement`]; or an operator | the first group's leader |
//! | new members start empty replicas | [`Replicas`] | each node |
//! | they learn, then vote; the old ones cease to | [`Orderer`](crate::Orderer) | the group's leader |
//! | the directory is told that the move has settled | [`Replicas`] | that leader's node |
//! | old members remove their replicas | [`Replicas`] | each node |

mod balancer;
pub mod placement;
mod replicas;

pub use balancer::{Balancer, Cluster, Moves, Timing, election_priority};
pub use replicas::{Action, DELETED, Origin, Replicas, Stored};
