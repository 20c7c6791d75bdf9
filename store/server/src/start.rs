//! Starts and stops a member.
//!
//! In this order: the configuration is checked; [`bootstrap`] finds the member's identity; [`ports`] are
//! bound; [`data_dir`] opens the log and the states; [`assembly`] puts everything together and starts the
//! threads; [`keyspace_manager`] starts and stops the groups of keyspaces while the member runs. Every step
//! that can fail comes before a thread runs or a peer has heard of the member.

mod assembly;
mod bootstrap;
pub mod data_dir;
pub mod error;
mod files_dir;
mod force_new;
mod groups;
mod keyspace_manager;
mod kinds;
mod leftovers;
pub mod moved;
mod ports;
mod private;
mod protocols;
mod publish;
pub mod restore;
pub mod running;
mod tls;
mod waiting;

#[cfg(test)]
mod tests;
