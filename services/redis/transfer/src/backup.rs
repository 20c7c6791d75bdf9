//! Saves a cache, and restores it. All of this blocks, and the caller makes the calls to the cluster.
//!
//! The saved form is the cache's journal, or an [`archive`] of its shards' journals. Each is loaded into a
//! table in this process, which is then written as an RDB file (`rdb`), or sent to a new cache (`restore`).

pub mod archive;
mod rdb;
mod restore;

use quorate_client::ClientError;
use quorate_resp::{Frame, encode_request};
use quorate_table::{Malformed, Table};

use crate::replies::{Info, failure, text};
pub use quorate_rdb::Dialect;
pub use rdb::{RdbFile, has_expiring_fields, write_rdb, write_rdb_in};
pub use restore::{CacheRestore, Restore, needs_login, seal_if_unused};

type Result<T> = std::result::Result<T, ClientError>;

/// Runs encoded requests on an operator's session, and returns the encoded replies. It may repeat them.
pub type Execute<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<u8>>;

pub type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<()>;

/// Builds a table from a cache's journal. `read` must pass the journal's bytes to the sink that it is given.
pub fn load_journal(read: &dyn Fn(Sink) -> Result<()>) -> Result<Table> {
    let mut loader = quorate_cache::Loader::default();
    read(&mut |bytes| loader.push(bytes).map_err(unreadable))?;
    loader.finish().map_err(unreadable)
}

/// Waits until the journal has all acknowledged writes, which it may lack under the durability `async`.
pub fn await_commit(execute: Execute) -> Result<()> {
    call(execute, &[&[b"TRANSFER", b"BARRIER"]]).map(drop)
}

/// A cache's `INFO` from before it is saved, used to detect whether its keys were replaced during the save.
pub struct Baseline(Info);

impl Baseline {
    /// Records the cache's current state. Returns `None` if an import into the cache is unfinished.
    pub fn take(execute: Execute) -> Result<Option<Baseline>> {
        let info = Info(call(execute, &[&[b"INFO", b"persistence"]])?.iter().map(text).collect());
        Ok((info.field("loading") == Some("0")).then_some(Baseline(info)))
    }

    /// Fails if an import has begun since, or if a cache that `was_scanned` has changed its leader.
    pub fn check(&self, execute: Execute, was_scanned: bool) -> Result<()> {
        let now = Baseline::take(execute)?;
        let differs = |name| now.as_ref().is_none_or(|now| now.0.field(name) != self.0.field(name));
        if differs("quorate_last_import") {
            return Err(failure("an import into the cache has begun while it was saved"));
        }
        if was_scanned && differs("quorate_epoch") {
            return Err(failure("the cache has lost its keys in a failover while it was saved"));
        }
        Ok(())
    }
}

/// Returns a reply for each request, or the first error.
fn call(execute: Execute, requests: &[&[&[u8]]]) -> Result<Vec<Frame>> {
    let mut encoded = Vec::new();
    requests.iter().for_each(|words| encode_request(words, &mut encoded));
    let mut rest = &execute(&encoded)?[..];
    let next = |_| match Frame::parse(rest).ok().flatten().ok_or_else(unexpected)? {
        (Frame::Error(text), _) => {
            Err(ClientError::Input(String::from_utf8_lossy(&text).trim_start_matches("ERR ").into()))
        }
        (frame, len) => {
            rest = &rest[len..];
            Ok(frame)
        }
    };
    requests.iter().map(next).collect()
}

fn unreadable(why: Malformed) -> ClientError {
    ClientError::Input(format!("the cache's data are damaged, or of a later release: {why}"))
}

fn unexpected() -> ClientError {
    ClientError::Input("the cache has sent an unexpected reply".into())
}
