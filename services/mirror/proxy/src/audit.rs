//! Checks the digest of a file that is read in ranges, once all its pieces are on this machine.
//!
//! No range can be checked by itself. Without an audit, a piece that the origin once sent wrong would be
//! served for as long as clients ask for it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_mirror::{ALL_PIECES, Digest, Event, File, FileId};
use sha2::{Digest as _, Sha256};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::net::Work;
use crate::node::Node;
use crate::pieces::Checked;

/// Ranges wait for the result until this long after an audit's start.
const WAIT: Duration = Duration::from_secs(2);
const MAX_REMEMBERED: usize = 4096;
const MAX_RUNNING: usize = 256;

#[derive(Clone)]
struct Audit {
    file: FileId,
    began: Instant,
    /// Closes when the audit has ended.
    running: watch::Receiver<()>,
}

pub struct Audits {
    /// The audits that run or have passed, oldest first.
    known: Mutex<VecDeque<Audit>>,
    slots: Arc<Semaphore>,
    /// All audits together hash one piece at a time, which leaves the other threads to clients.
    hashing: Semaphore,
}

impl Audits {
    pub fn new() -> Audits {
        Audits {
            known: Mutex::default(),
            slots: Arc::new(Semaphore::new(MAX_RUNNING)),
            hashing: Semaphore::new(1),
        }
    }

    pub fn forget(&self, file: FileId) {
        self.known.lock().retain(|audit| audit.file != file);
    }
}

/// Audits a file, if that is due, before a range is read and again when this is dropped.
pub struct Audited {
    node: Arc<Node>,
    file: File,
    digest: Digest,
}

impl Audited {
    pub async fn begin(node: &Arc<Node>, file: File, digest: Digest) -> Audited {
        let audited = Audited { node: node.clone(), file, digest };
        if let Some(mut audit) = audited.find_or_start() {
            _ = tokio::time::timeout_at(audit.began + WAIT, audit.running.changed()).await;
        }
        audited
    }

    fn find_or_start(&self) -> Option<Audit> {
        let Audited { file, digest, .. } = *self;
        if !self.node.has_pieces(file, &ALL_PIECES) {
            return None;
        }
        let mut known = self.node.audits.known.lock();
        if let Some(audit) = known.iter().find(|audit| audit.file == file.id) {
            return Some(audit.clone());
        }
        let runtime = tokio::runtime::Handle::try_current().ok()?;
        let slot = self.node.audits.slots.clone().try_acquire_owned().ok()?;
        let (sender, running) = watch::channel(());
        if known.len() == MAX_REMEMBERED {
            known.pop_front();
        }
        known.push_back(Audit { file: file.id, began: Instant::now(), running });
        let node = self.node.clone();
        runtime.spawn::<Work>(Box::pin(async move {
            run(&node, file, digest).await;
            drop((slot, sender));
        }));
        known.back().cloned()
    }
}

impl Drop for Audited {
    fn drop(&mut self) {
        self.find_or_start();
    }
}

async fn run(node: &Arc<Node>, file: File, digest: Digest) {
    let mut hash = Some(Sha256::new());
    for piece in file.pieces() {
        let _turn = node.audits.hashing.acquire().await;
        if let Err(error) = Checked::open(&node.disk, piece, file.piece_bytes(piece.index), &mut hash).await {
            node.report_damage(piece, None, &error);
            return node.audits.forget(file.id);
        }
    }
    if hash.is_some_and(|hash| hash.finalize()[..] != digest.0) {
        tracing::warn!("a file that was read in ranges does not match its digest, and is purged");
        node.counters.wrong_digests.add(1);
        node.step(Event::WrongDigest(file.id));
        node.purge(file.id, &[]).await;
    }
}
