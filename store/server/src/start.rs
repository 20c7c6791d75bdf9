//! Starts and stops a member.
//!
//! A start has these steps: the configuration is checked; [`bootstrap`] finds the member's identity;
//! [`ports`] are bound; [`data_dir`] opens the log and the states; [`assembly`] puts everything together and
//! starts the threads; [`replica_manager`] starts and stops the other groups while the member runs. The steps
//! that can refuse the start come before the member's replicas run and before it accepts connections from
//! peers.

mod assembly;
mod bootstrap;
pub mod data_dir;
pub mod error;
mod files_dir;
mod force_new;
mod groups;
mod leftovers;
pub mod moved;
mod ports;
mod private;
mod protocols;
mod replica_manager;
pub mod restore;
pub mod running;
pub mod services;
mod survivors;
mod tls;
mod waiting;

#[cfg(test)]
mod tests;
