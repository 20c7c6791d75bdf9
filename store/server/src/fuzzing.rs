//! Fuzz targets for the decoders of untrusted input. Each target is a function that takes the input bytes.
//!
//! This module is compiled in only two cases: for this crate's tests, which replay every input that ever
//! found a bug; and with the feature `fuzzing`, for the fuzzer in `fuzz/`. `docs/develop/checking.md` says
//! how to run the fuzzer and how to add a target.
//!
//! The format of an input is as close as possible to the bytes that a real sender would send. Where a
//! checksum or a signature guards a decoder, the target computes the checksum or signature, since a fuzzer
//! cannot guess it.
//!
//! There are no targets for the files of the log and of checkpoints. The simulator and the tests of
//! `platform/wal` and `platform/storage` already damage these files in every way. Besides, redb, the database
//! library that stores checkpoints, may panic on a damaged file. `platform/storage` catches such a panic and
//! reports it as damage.

mod batches;
mod client;
mod commands;
mod cores;
mod files;
mod image;
mod json;
mod kafka;
mod links;
mod lua;
mod memcached;
mod mutations;
mod peer;
mod rdb;
mod requests;
mod resp;
mod router;
mod scram;
mod sessions;
mod shard;
mod snapshot;
mod stripes;
#[cfg(test)]
mod tests;
mod tls;
mod tokens;

/// A decoder to be fuzzed.
pub struct Target {
    pub name: &'static str,
    /// Runs the fuzz target. Panics if the decoder panics or violates a guarantee. A small input takes far
    /// less than a second.
    pub run: fn(&[u8]),
    /// Valid inputs, from which the fuzzer starts.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

pub const TARGETS: [Target; 24] = [
    Target { name: "batches", run: batches::run, seeds: batches::seeds },
    Target { name: "client", run: client::run, seeds: client::seeds },
    Target { name: "commands", run: commands::run, seeds: commands::seeds },
    Target { name: "cores", run: cores::run, seeds: cores::seeds },
    Target { name: "files", run: files::run, seeds: files::seeds },
    Target { name: "image", run: image::run, seeds: image::seeds },
    Target { name: "json", run: json::run, seeds: json::seeds },
    Target { name: "kafka", run: kafka::run, seeds: kafka::seeds },
    Target { name: "links", run: links::run, seeds: links::seeds },
    Target { name: "lua", run: lua::run, seeds: lua::seeds },
    Target { name: "memcached", run: memcached::run, seeds: memcached::seeds },
    Target { name: "mutations", run: mutations::run, seeds: mutations::seeds },
    Target { name: "peer", run: peer::run, seeds: peer::seeds },
    Target { name: "rdb", run: rdb::run, seeds: rdb::seeds },
    Target { name: "requests", run: requests::run, seeds: requests::seeds },
    Target { name: "resp", run: resp::run, seeds: resp::seeds },
    Target { name: "router", run: router::run, seeds: router::seeds },
    Target { name: "scram", run: scram::run, seeds: scram::seeds },
    Target { name: "sessions", run: sessions::run, seeds: sessions::seeds },
    Target { name: "shard", run: shard::run, seeds: shard::seeds },
    Target { name: "snapshot", run: snapshot::run, seeds: snapshot::seeds },
    Target { name: "stripes", run: stripes::run, seeds: stripes::seeds },
    Target { name: "tls", run: tls::run, seeds: tls::seeds },
    Target { name: "tokens", run: tokens::run, seeds: tokens::seeds },
];
