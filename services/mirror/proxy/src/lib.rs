//! The host of a [`quorate_mirror::Mirror`]: it moves the bytes about which that value decides.
//!
//! | module | what it is |
//! |---|---|
//! | `settings`, `proxy` | the flags' values; starting and stopping |
//! | `front` | the ports: downloads, the store, status and metrics, uploads to peers |
//! | `node` | steps the mirror, and carries out its effects |
//! | `origin`, `source` | requests to origins; ranges of one version of a file |
//! | `peers` | the secret, seeds, datagrams, and pulls of pieces |
//! | `disk`, `pieces` | the cache's folder; the bytes and checksums of its files |
//! | `audit` | the digests of files that are read in ranges |
//! | `web` | all that is parsed or decided about HTTP, without I/O |
//!
//! Invariants:
//! 1. No byte of an origin's file reaches a client before the origin has allowed that client's own range.
//! 2. A client's headers and query go to the origin only: never to a peer, the disk or the log.
//! 3. An answer that cannot be completed with the right bytes is cut before its last byte.
//! 4. A request or transfer holds a few chunks in memory, never a whole piece.
#![forbid(unsafe_code)]

mod audit;
mod counters;
mod crc;
mod disk;
mod front;
mod net;
mod node;
mod origin;
mod peers;
mod pieces;
mod proxy;
mod settings;
mod source;
#[cfg(test)]
mod tests;
mod web;

pub use front::purge::{mirror_in, purge};
pub use front::status::fetch_status;
pub use proxy::Proxy;
pub use settings::{OriginPort, Settings, StartError, StorePort};
#[doc(hidden)]
pub use web::fuzzing;
