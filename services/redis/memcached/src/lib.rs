//! Memcached's text and meta protocols, as of its release 1.6.45, on the database of a cache.
//!
//! On the client's member, an [`Adapter`] wraps each request into the internal command `MEMCACHED` of Redis's
//! protocol, so that it shares routing, failover and flow control with all other requests. The leader
//! [parses](Request::parse) it again, and its [`Store`] executes it.
//!
//! | internal request, since level 7 | goes to | reply |
//! |---|---|---|
//! | `MEMCACHED READ key trust line data` | the key's shard, again after a failover | Memcached's reply |
//! | `MEMCACHED WRITE key trust line data` | the key's shard, at most once | the same |
//! | `MEMCACHED FLUSH trust line` | the first shard, which the others follow | `OK` |
//! | `MEMCACHED STATS trust line` | all shards | integers, which are summed |
//!
//! `trust` is [`TRUSTED`] if the client's certificate admits it. The tests need an engine, so they are those
//! of `quorate-commands`.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod adapter;
mod cas;
mod flags;
mod flush;
mod item;
mod request;
mod stats;
mod store;
mod words;

pub use adapter::{Adapter, TRUSTED};
pub use cas::CAS_KEY;
pub use flush::{FLUSH_KEY, SWEEP_KEYS};
pub use request::{Command, Request};
pub use stats::{Process, Report};
pub use store::Store;
