//! What the mirror serves to clients and to peers.

pub mod download;
pub mod peers;
pub mod port;
mod reading;
mod reply;
pub mod status;
mod store;
mod suspects;
mod trickle;
