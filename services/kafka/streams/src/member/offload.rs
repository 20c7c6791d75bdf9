//! Moves the oldest batches of tails into segments. The leader of each shard does this.
//!
//! The blob is written first, and then a command lists it as a segment in the shard's state. If the leader
//! fails in between, or the tail has changed, the blob is never listed, and the volumes remove it as garbage.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_volumes::{Blob, Hints, Severity};

use super::admission::kept_bytes;
use super::derivation::{concat, source_of};
use super::pacing::Backlog;
use super::routing::Shard;
use super::{Streams, join_all};
use crate::command::{Command, Offload};
use crate::error::Error;
use crate::query::{Answer, Query, Tail};

/// The number of segments that one shard writes at a time.
const SEGMENTS_AT_ONCE: u32 = 4;

/// The pause before a shard looks for tails again. It doubles from the minimum to the maximum while none is
/// due.
const MIN_PAUSE_MS: u64 = 10;
const MAX_PAUSE_MS: u64 = 1_000;

impl Streams {
    pub(super) async fn run_offloads(self) {
        self.for_each_shard(|number| self.run_offloads_of(number)).await;
    }

    async fn run_offloads_of(&self, number: u8) {
        let host = self.volumes.host();
        let backlog = &self.backlogs[usize::from(number)];
        let mut pause_ms = MIN_PAUSE_MS;
        let mut last_failure = None;
        loop {
            let result = match self.shard(number) {
                Ok(shard) if host.leads(shard.id) => shard.offload(backlog).await,
                _ => Ok(0),
            };
            // A stale offload is not a failure: retention has trimmed the tail, or another member leads by
            // now.
            let failure =
                result.err().filter(|error| ![Error::StaleOffload, Error::NoSuchTopic].contains(error));
            if let Some(error) = failure.filter(|_| failure != last_failure) {
                let message = format_args!("shard {number} cannot move records to the volumes: {error}");
                host.log(Severity::Warning, message);
            }
            last_failure = failure;
            if result.is_ok_and(|segments| segments > 0) {
                pause_ms = MIN_PAUSE_MS;
            } else {
                backlog.set(None);
                host.next_period(pause_ms).await;
                pause_ms = MAX_PAUSE_MS.min(2 * pause_ms);
            }
        }
    }
}

impl Shard {
    /// Offloads some of the tails that are due. Returns the number of new segments. A full round shows a
    /// backlog, unless its segments are short ones of slow partitions.
    async fn offload(&self, backlog: &Backlog) -> Result<usize, Error> {
        let options = &self.streams.options;
        let kept_bytes = self.allowance().map_or(u64::MAX, kept_bytes);
        let due = Query::Tails {
            count: SEGMENTS_AT_ONCE,
            segment_bytes: options.segment_bytes,
            total_bytes: options.tails_bytes.min(kept_bytes),
        };
        let tails = self.tails(&due)?;
        let bytes: usize = tails.iter().flat_map(|tail| &tail.batches).map(Bytes::len).sum();
        let has_backlog =
            tails.len() == SEGMENTS_AT_ONCE as usize && bytes as u64 >= 2 * options.segment_bytes;
        backlog.set(has_backlog.then(|| tails[0].partition));
        self.offload_all(tails).await
    }

    /// Offloads the tails that a query returns. Returns the number of new segments.
    pub(super) async fn offload_tails(&self, due: &Query) -> Result<usize, Error> {
        self.offload_all(self.tails(due)?).await
    }

    fn tails(&self, due: &Query) -> Result<Vec<Tail>, Error> {
        match self.streams.host.query_local(self.id, due)? {
            Answer::Tails(tails) => Ok(tails),
            _ => Err(Error::Internal),
        }
    }

    async fn offload_all(&self, tails: Vec<Tail>) -> Result<usize, Error> {
        let written = join_all(tails, |tail| self.write_segment(tail)).await;
        let mut failure = written.iter().find_map(|result| result.as_ref().err().copied());
        let (offloads, hints): (Vec<Offload>, Vec<Hints>) = written.into_iter().flatten().unzip();
        if !offloads.is_empty() {
            let errors = self.execute_each(Command::Offload(offloads)).await;
            let is_in_doubt = errors == Err(Error::OutcomeUnknown);
            hints.iter().for_each(|hints| self.streams.volumes.send_hints(self.id, hints, is_in_doubt));
            failure = failure.or(errors?.into_iter().flatten().next());
        }
        failure.map_or(Ok(hints.len()), Err)
    }

    async fn write_segment(&self, tail: Tail) -> Result<(Offload, Hints), Error> {
        let Tail { partition, base_offset, end_offset, ref batches } = tail;
        let data = concat(batches);
        let mut writer = self.streams.volumes.writer(self.clone(), data.len() as u64);
        writer.derive_from(source_of(&tail), self.entry().iter().flat_map(|it| it.serving()).collect());
        writer.write(&data).await?;
        let (_, blob, hints) = writer.finish().await?;
        self.streams.cache(self.id, blob.id, &data);
        Ok((Offload { partition, base_offset, end_offset, blob }, hints))
    }

    pub(super) async fn write_blob(&self, data: &Bytes) -> Result<(Blob, Hints), Error> {
        let mut writer = self.streams.volumes.writer(self.clone(), data.len() as u64);
        writer.write(data).await?;
        let (_, blob, hints) = writer.finish().await?;
        Ok((blob, hints))
    }
}
