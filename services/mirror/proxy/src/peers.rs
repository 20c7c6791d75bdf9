//! How a node finds the other members of its ring, and talks to them.

pub mod link;
pub mod secret;
pub mod seeds;
