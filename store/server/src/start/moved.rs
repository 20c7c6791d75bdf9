//! Changes the peer URLs of a cluster whose members get new addresses while all of them are stopped.
//!
//! No quorum could commit a change of the table of members, because the members cannot reach each other at
//! their old addresses. So each member writes the new URLs into its own table. All members must be given the
//! same URLs.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use quorate_kv::{Member, Members, Storage};
use quorate_storage::{StorageError, Store};

use super::bootstrap::identity_in;
use super::error::StartError;
use quorate_config::{Protocol, Url};

/// Returns the id of the member that owns this data directory, or `None` if the member has not run yet.
///
/// # Errors
/// Fails if the directory was written under another consensus protocol, or is in use.
pub fn member_in(directory: &Path, protocol: Protocol) -> Result<Option<u64>, StartError> {
    Ok(identity_in(directory, protocol.name())?.map(|identity| identity.member))
}

/// Changes the peer URLs of these members in a stored state.
///
/// # Errors
/// Fails if the state cannot be written to the disk.
pub fn enter(urls: &BTreeMap<u64, Vec<Url>>, store: &mut Store) -> Result<(), StorageError> {
    let mut meta = store.meta().clone();
    let moved = |member: &Member| match urls.get(&member.id) {
        Some(urls) => Member { peer_urls: urls.iter().map(Url::to_string).collect(), ..member.clone() },
        None => member.clone(),
    };
    let list = meta.members.iter().map(moved).collect();
    let members = Members::from_parts(list, meta.members.removed().clone())
        .and_then(|members| members.with_voting(meta.members.voting().clone()))
        .expect("the same ids");
    if members == *meta.members {
        return Ok(());
    }
    meta.members = Arc::new(members);
    store.set_meta(&meta);
    store.checkpoint(true)
}
