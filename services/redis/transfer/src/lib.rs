//! Moves data into and out of caches, as a client of the cluster.
#![forbid(unsafe_code)]

pub mod backup;
mod follow;
pub mod fuzzing;
mod import;
mod load;
mod progress;
mod quiet;
mod replay;
mod replica;
mod replies;
mod scan;
mod slots;
mod source;
mod switch;
mod target;
mod topology;

pub use follow::follow;
pub use load::Load;
pub use quorate_table::SlotSet;
pub use slots::{Layout, slot_set};
pub use source::Source;
