//! Starts and stops a member.
//!
//! A start has these steps:
//!
//! 1. The configuration is checked.
//! 2. [`bootstrap`] finds the member's identity.
//! 3. [`ports`] binds the ports.
//! 4. [`data_dir`] opens the log and each group's checkpoint.
//! 5. [`assembly`] puts everything together and starts the threads.
//! 6. While the member runs, [`replica_manager`] starts and stops the replicas of all groups but the first.
//!
//! The steps that can refuse the start come before the member's replicas run and before it accepts
//! connections from peers.

mod assembly;
mod bootstrap;
pub mod data_dir;
mod decisions;
pub mod error;
mod files_dir;
mod force_new;
mod groups;
mod leaders;
mod leftovers;
mod measurement;
pub mod moved;
mod one_time_flags;
mod ports;
mod private;
mod protocols;
mod replica_manager;
pub mod restore;
pub mod running;
pub mod services;
mod survivors;
mod tls;
mod unread;
mod waiting;

#[cfg(test)]
mod tests;
