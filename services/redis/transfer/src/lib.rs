//! Moves data into and out of caches, as a client of the cluster.
#![forbid(unsafe_code)]

pub mod backup;
mod follow;
mod load;
mod progress;
mod replay;
mod replies;
mod scan;
mod source;
mod target;

pub use follow::follow;
pub use load::Load;
pub use source::Source;
