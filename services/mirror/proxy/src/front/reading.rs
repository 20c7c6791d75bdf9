//! Sends a range of a file to a client: piece by piece as the node directs, or else in one stream.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use quorate_mirror::{Digest, Effect, Event, Failure, File, Outcome, PIECE_BYTES, Piece};
use sha2::{Digest as _, Sha256};

use super::reply::{Refusal, Reply};
use super::suspects::Fault;
use super::trickle::{HELD_BYTES, Trickle};
use crate::node::{Node, Session};
use crate::pieces::Checked;
use crate::source::Source;
use crate::web::bypass::Bypass;
use crate::web::range;

/// The longest that a client hears nothing while it waits for a piece.
const MAX_SILENCE: Duration = Duration::from_secs(2);
/// A relay is given up after this many consecutive failures of the origin.
const ATTEMPTS: u32 = 4;
const RETRY_MS: u64 = 250;
const MAX_RETRY_MS: u64 = 30_000;

pub enum Stop {
    /// The origin does not serve the rest of the file in ranges.
    Failed(Failure),
    Refused(Refusal),
}

pub struct Reading<'a> {
    node: &'a Arc<Node>,
    session: Session,
    source: Arc<Source>,
    file: File,
    unsent: Range<u64>,
    digest: Option<Digest>,
    /// The hash of the bytes that were sent, if there is a digest.
    hash: Option<Sha256>,
}

impl<'a> Reading<'a> {
    pub fn new(
        node: &'a Arc<Node>,
        source: Arc<Source>,
        file: File,
        range: Range<u64>,
        digest: Option<Digest>,
    ) -> Self {
        let session = node.begin(Some(source.clone()));
        Reading { node, session, source, file, unsent: range, digest, hash: digest.map(|_| Sha256::new()) }
    }

    pub async fn run(mut self, piece_ms: u64, reply: &mut Reply) -> Result<(), Stop> {
        let request = self.session.id;
        let pieces = range::pieces(&self.unsent);
        self.node.step(Event::Read { request, file: self.file, pieces, verify: self.digest.is_some() });
        self.node.step(Event::Probed { request, piece_ms });
        let mut verified = None;
        let reason = loop {
            let Ok(effect) = tokio::time::timeout(MAX_SILENCE, self.session.effects.recv()).await else {
                self.keep_alive(reply).await;
                continue;
            };
            match effect {
                Some(Effect::Verify { piece, .. }) => {
                    verified = self.check(piece).await;
                    if let Some((_, hash)) = &verified {
                        self.verify(hash)?;
                    }
                }
                Some(Effect::Deliver { piece, .. }) => {
                    let checked = if verified.is_some() { verified.take() } else { self.check(piece).await };
                    let Some((checked, hash)) = checked else { continue };
                    reply.send_piece(&checked, &self.unsent).await.map_err(Stop::Refused)?;
                    self.unsent.start = self.unsent.end.min((u64::from(piece.index) + 1) * PIECE_BYTES);
                    self.hash = hash;
                    self.node.step(Event::Delivered(request));
                }
                Some(Effect::End { outcome, .. }) => match outcome {
                    Outcome::Complete => return Ok(()),
                    Outcome::Failed(failure @ Failure::Throttled { retry_after_ms: Some(_) }) => {
                        return Err(Stop::Failed(failure));
                    }
                    Outcome::WrongDigest if reply.sent().is_some() => {
                        return Err(Stop::Refused(Fault::WrongDigest.refusal()));
                    }
                    // Relay: an origin that refuses concurrent requests may still serve a single one.
                    Outcome::Failed(_) => break Bypass::PiecesFailed,
                    _ => break Bypass::CacheUnusable,
                },
                _ => return Err(Stop::Refused(Refusal::stopping())),
            }
        };
        self.node.counters.count_relay(reason, &reply.path_hash);
        self.relay(reply).await
    }

    async fn keep_alive(&self, reply: &mut Reply) {
        // The probe has brought only the start of the file.
        let Range { start, end } = reply.range;
        if start > 0 && reply.pushed_bytes == 0 && self.unsent.start == start {
            let first = self.source.read_all(start..end.min(start + HELD_BYTES as u64));
            if let Ok(Some(bytes)) = tokio::time::timeout(MAX_SILENCE, first).await {
                reply.trickle = Trickle::expecting(bytes);
            }
        }
        reply.keep_alive().await;
    }

    /// Opens a cached piece and verifies its checksum. Returns it with the file's running hash, extended by
    /// this piece. On failure, reports the error to the node and returns `None`.
    async fn check(&self, piece: Piece) -> Option<(Checked, Option<Sha256>)> {
        let mut hash = self.hash.clone();
        let checked =
            Checked::open(&self.node.disk, piece, self.file.piece_bytes(piece.index), &mut hash).await;
        Some((
            checked.inspect_err(|error| self.node.report_damage(piece, Some(self.session.id), error)).ok()?,
            hash,
        ))
    }

    fn verify(&self, hash: &Option<Sha256>) -> Result<(), Stop> {
        let Some((hash, digest)) = hash.clone().zip(self.digest) else { return Ok(()) };
        let matches = hash.finalize()[..] == digest.0;
        self.node.step(Event::Verified { request: self.session.id, matches });
        if matches { Ok(()) } else { Err(Stop::Refused(Fault::WrongDigest.refusal())) }
    }

    async fn relay(&mut self, reply: &mut Reply) -> Result<(), Stop> {
        let mut failures = 0;
        while !self.unsent.is_empty() {
            let start = self.unsent.start;
            let Some(failure) = self.relay_once(reply).await? else { break };
            failures = if self.unsent.start > start { 1 } else { failures + 1 };
            let pause_ms = match failure {
                _ if failures == ATTEMPTS => return Err(Stop::Failed(failure)),
                Failure::Throttled { retry_after_ms: Some(pause_ms) } => pause_ms.min(MAX_RETRY_MS),
                Failure::Throttled { .. } | Failure::Broken => RETRY_MS << failures,
                // Retry even a refusal: the origin may still count cancelled fetches as running, or another
                // of its servers may have the expected ETag.
                _ => RETRY_MS,
            };
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        Ok(())
    }

    /// Makes one attempt to relay the unsent bytes. Returns the origin's failure if it has not sent them all.
    async fn relay_once(&mut self, reply: &mut Reply) -> Result<Option<Failure>, Stop> {
        let mut part = match self.source.read_skipping(self.unsent.clone()).await {
            Ok(part) => part,
            Err(failure) => return Ok(Some(failure)),
        };
        loop {
            let chunk = match part.chunk().await {
                Ok(Some(chunk)) => chunk,
                end => return Ok(end.err()),
            };
            self.unsent.start += chunk.len() as u64;
            if let Some(hash) = &mut self.hash {
                hash.update(&chunk);
            }
            if self.unsent.is_empty() {
                self.verify(&self.hash)?;
            }
            reply.send(chunk).await;
            reply.check_prefix().map_err(Stop::Refused)?;
        }
    }
}
