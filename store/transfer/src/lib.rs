//! Moves data into and out of caches, as a client of the cluster.
#![forbid(unsafe_code)]

pub mod backup;
mod expiry;
mod follow;
mod load;
mod pieces;
mod progress;
mod replay;
mod replies;
mod scan;
mod source;
mod target;

pub use follow::follow;
pub use load::load;
pub use source::Source;
pub use target::is_unfinished;
