//! The ring's list of the URLs that an origin has answered more than once, with the file that each last had.
//!
//! An entry is an empty value of the store, with the file's id in the place of its digest. So mirrors of
//! every release keep, copy and evict it. It grants no access, and its loss costs only bytes from the origin.
//!
//! A fleet often asks for a new URL at the same moment, before any entry exists. Without credentials, those
//! requests are all alike, so the URL is repeatable or already spent. The keepers tell all machines but the
//! first.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use http::HeaderMap;
use quorate_mirror::{Digest, Effect, Event, FileId, Name};
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use super::download::Downloads;
use super::probe;
use crate::net::{Work, within};
use crate::node::Node;
use crate::origin::Question;
use crate::web::{headers, target};

/// The entry of a URL whose origin ignores the probe's range.
pub const NO_FILE: FileId = FileId([0; 32]);
/// A download waits no longer for the keepers of its entry.
pub const TIMEOUT: Duration = Duration::from_millis(700);

/// A token in a header may work only once, too. So each way to authenticate has its own entry.
///
/// No client of the store can use this name, since theirs are the hashes of texts that begin with a slash.
fn name(asked: &Question) -> Name {
    let url = asked.url.to_string();
    let mut text = if target::is_presigned(&url) { target::unsigned(&url) } else { url };
    let scheme = headers::text(&asked.headers, "authorization").and_then(|it| Some(it.split_once(' ')?.0));
    for word in headers::credentials(&asked.headers).into_iter().map(|(name, _)| name).chain(scheme) {
        text.extend([" ", word]);
    }
    let name = Name(Sha256::digest(text).into());
    if headers::credentials(&asked.headers).is_empty() { name.watched() } else { name }
}

pub async fn find(node: &Arc<Node>, asked: &Question) -> Option<FileId> {
    let mut session = node.begin(None);
    node.step(Event::Get { request: session.id, name: name(asked), pieces: 0..0 });
    let Effect::Found { record, .. } = session.effects.recv().await? else { return None };
    Some(FileId(record.digest.0))
}

/// Also adds the entry for requests without credentials, in which a purge looks.
pub fn add(node: &Arc<Node>, asked: &Question, file: FileId) {
    put(node, name(asked), file);
    if file != NO_FILE && !headers::credentials(&asked.headers).is_empty() {
        put(node, name(&Question::new(asked.url.clone(), HeaderMap::new())), file);
    }
}

/// Probes in the background, and adds the entry if that succeeds.
pub fn add_if_probed(port: &Downloads, asked: Question) {
    static RUNNING: Semaphore = Semaphore::const_new(64);
    let Ok(permit) = RUNNING.try_acquire() else { return };
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
    let node = port.node.clone();
    let origins = port.origins.clone();
    let origin = port.origin.clone();
    runtime.spawn::<Work>(Box::pin(async move {
        if let Ok(file) = within(probe::TIMEOUT, probe::current_file(&origins, &origin, &asked)).await {
            add(&node, &asked, file);
        }
        drop(permit);
    }));
}

fn put(node: &Arc<Node>, name: Name, file: FileId) {
    let mut session = node.begin(None);
    let time_us = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
    node.step(Event::Put { request: session.id, name, digest: Digest(file.0), size: 0, time_us });
    tokio::spawn::<Work>(Box::pin(async move {
        session.effects.recv().await;
        drop(session);
    }));
}
