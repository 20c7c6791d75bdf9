//! Caches on a member: threads, sockets and clocks for `quorate-cache`, which makes all decisions.
//!
//! ```text
//!  frontend ─▶ client ─▶ session ──┬───────────────────────▶ runner ─▶ consensus ─▶ journal
//!                           ▲      └─▶ link to the leader ─▶  │  ▲                     │
//!                           └──── route ◀──── responses ──────┘  └────── events ───────┘
//! ```
//!
//! | module | there is one for each | it holds |
//! |---|---|---|
//! | `client`, `session` | connection | the socket; the `Connection` |
//! | `routed` | connection to a sharded cache | the `Router`, in place of a `session` |
//! | `route` | cache, also without a replica here | its leader, and this member's sessions |
//! | `runner`, `journal` | replica | the `Cache`; the group's state |
//! | `link` | other member and direction | a tunnel |
//! | `memcached` | cache with a Memcached port | its listeners, and its connections' adapters |
//! | `export` | journal that is being saved | a checkpoint |
//! | `resharding` | sharded cache whose first shard is led here | the `Resharder` |
//! | `shared` | member | threads, time, and the tables of routes and links |
//!
//! Invariants:
//! 1. A thread of consensus never runs a cache, and never waits for one.
//! 2. A thread that serves connections never waits for long work of a cache.
//! 3. Each call gets a response, or its session learns that it may have been lost.
#![forbid(unsafe_code)]

mod addresses;
mod audit;
mod buffers;
mod chains;
mod client;
mod endpoint;
mod environment;
mod export;
mod figures;
mod frontend;
mod health;
mod holders;
mod inbox;
mod journal;
mod link;
mod mailbox;
mod maps;
mod memcached;
mod meter;
mod metrics;
mod pushes;
mod reports;
mod resharding;
mod returns;
mod route;
mod routed;
mod runner;
mod service;
mod session;
mod shared;
mod threads;
mod time;
mod topology;
mod transit;
mod waiting;
mod warnings;

pub use audit::administrative_commands;
pub use holders::Holders;
pub use link::Message as LinkMessage;
pub use runner::is_running_cache;
pub use service::{RedisBuilder, RedisService, Unavailable};
