//! The simulated worlds whose nodes hold replicas of a log.
//!
//! The worlds in the table are built on a [`Cluster`](cluster::Cluster). It provides groups of replicas, a
//! simulated operator for each group, and the faults that involve a disk or an operator. The worlds differ in
//! their load and in what is checked at the end.
//!
//! | world | file |
//! |---|---|
//! | one group that serves a key-value store, optionally with further keyspaces on the same nodes | `consensus` |
//! | several groups or single processes that commit transactions together | `commit` |
//! | keyspaces under an operator's random commands | `operations` |
//!
//! The world of files (the object store) is built on a cluster too, in `quorate-sim-files`. The nodes of
//! [`crate::chord`] have a world of their own, and [`placement`] runs the balancer on a model of the members.

pub mod cluster;
pub mod commit;
pub mod consensus;
mod disks;
mod files;
mod keyspaces;
pub mod operations;
mod operator;
pub mod placement;
mod recovery;
mod sickness;
pub mod sizing;
