//! What the mirror serves to clients and to peers.

mod density;
pub mod download;
pub mod peers;
pub mod port;
mod probe;
pub mod purge;
mod reading;
mod repeatable;
mod reply;
pub mod status;
mod store;
mod suspects;
mod trickle;
