//! Directed tests of a few nodes in memory. Random faults are the simulator's part.

mod files;
#[path = "../../../../../fuzz/src/mirror_messages.rs"]
mod fuzzing;
mod messages;
mod ring;
mod room;
mod store;
