//! The clients' side of a sharded cache: Redis Cluster's protocol, and the proxy.
//!
//! ```text
//!                     ┌─▶ lane ─▶ Connection ─▶ leader of shard 1
//!  client ◀─▶ Router ─┤
//!               ▲     └─▶ lane ─▶ Connection ─▶ leader of shard 2
//!           Topology
//! ```
//!
//! A [`Router`] serves one client. It works in *rounds*: it turns the requests that have gathered into
//! *jobs*, each with a *part* for every shard or slot concerned, queues the parts in one *lane* for each
//! shard, and merges their replies. A request that blocks, changes the session or covers many shards has a
//! round to itself.
//!
//! Invariants:
//! 1. Replies leave in the order of the requests. A pushed message never overtakes a reply of its shard.
//! 2. All unanswered parts of a slot are in one lane, in order. A round is planned with one topology, and
//!    they move to another lane only together, while none of them is in a call.
//! 3. A part that may write is sent again only if it has certainly had no effect.
//! 4. The topology only routes. A shard declines what it does not serve, so an old topology costs only time.
//! 5. A node answers for a part of the keys only if the client can have no other map than the node's.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod cursor;
mod describe;
mod frames;
mod info;
mod lane;
mod merge;
mod output;
mod published;
mod round;
mod router;
mod rules;
mod topology;

pub use published::{MapId, Published};
pub use router::{Host, Router, Status};
pub use topology::{Layout, Node, Shard, ShardId, Topology};
