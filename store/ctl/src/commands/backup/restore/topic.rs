//! Restores a topic in two passes over its file. The first pass sends the ranges of records that the
//! partitions do not have yet. The second pass sends the consumers' committed offsets, which the members
//! check against the end offsets of the restored partitions.

use bytes::Bytes;
use prost::Message;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::topic_restore_request::Step;
use quorate_client::{ClientError, Connection};
use sha2::{Digest, Sha256};

use super::{Task, explain};
use crate::commands::backup::pool::PART_BYTES;
use crate::commands::backup::{Result, sealed};
use crate::commands::incomplete;

impl Task<'_> {
    pub(super) fn topic(&self, saved: &pb::SavedTopic) -> Result<()> {
        let failure = &self.entry.failure;
        if !failure.is_empty() {
            if !self.options.skip_damaged {
                return Err(ClientError::Input(format!(
                    "this run lacks a part of it, so name another with --run, or go on with --skip-damaged: \
                     {failure}"
                )));
            }
            self.session.warn(format_args!("{} was not saved whole: {failure}", self.group));
        }
        // The hash of the manifest entry identifies the saved content, because the entry has the topic's id,
        // its settings and the checksum of its file.
        let origin = Bytes::copy_from_slice(&Sha256::digest(self.entry.encode_to_vec()));
        let step = |step: Step, offsets| {
            self.session.call(&pb::TopicRestoreRequest {
                topic: self.name.into(),
                origin: origin.clone(),
                step: step.into(),
                saved: (step == Step::Begin).then(|| saved.clone()),
                offsets,
            })
        };
        let begun = step(Step::Begin, Vec::new())?;
        if begun.finished {
            return self.restored_before();
        }
        self.for_each_item(|item| {
            let Some(range) = item.range else { return Ok(()) };
            if begun.ends.get(range.partition as usize).is_none_or(|end| *end < range.end_offset) {
                let batches = self.batches(&item)?;
                self.session.retry(|connection| self.upload_range(connection, &origin, range, &batches))?;
            }
            self.session.advance(item.contents.iter().map(|content| content.size).sum());
            Ok(())
        })?;
        self.for_each_item(|item| match item.offsets {
            offsets if offsets.is_empty() => Ok(()),
            offsets => step(Step::Offsets, offsets).map(drop),
        })?;
        step(Step::Finish, Vec::new()).map(drop)
    }

    fn for_each_item(&self, mut visit: impl FnMut(pb::SavedItem) -> Result<()>) -> Result<()> {
        sealed::for_each_page(&self.file, |_, page| page.items.into_iter().try_for_each(&mut visit)).map(drop)
    }

    /// Reads the record batches of an offset range from the pool. The result is empty if the range has no
    /// batches, or is skipped as lost or damaged.
    fn batches(&self, item: &pb::SavedItem) -> Result<Bytes> {
        match item.contents.first().map(|content| self.read(content)) {
            Some(Ok(batches)) => return Ok(batches),
            Some(Err(error)) if !self.options.skip_damaged => return Err(explain(error, &item.key)),
            None if !item.lost => {}
            _ => self.session.warn(format_args!("{}: the records of {} are left out", self.group, item.key)),
        }
        Ok(Bytes::new())
    }

    fn upload_range(
        &self,
        connection: &Connection,
        origin: &Bytes,
        range: pb::SavedRange,
        batches: &Bytes,
    ) -> Result<()> {
        let session = self.session;
        let mut parts = batches.chunks(PART_BYTES as usize).map(|part| batches.slice_ref(part));
        let first = pb::RangeRestoreRequest {
            topic: self.name.into(),
            origin: origin.clone(),
            range: Some(range),
            size: batches.len() as u64,
            data: parts.next().unwrap_or_default(),
        };
        let mut call = session.wait(connection, connection.converse(&first))?;
        for data in parts {
            let part = pb::RangeRestoreRequest { data, ..Default::default() };
            // If the member has ended the call, stop sending: the response below has the reason.
            if !session.wait(connection, async { Ok(call.send(&part).await) })? {
                break;
            }
        }
        call.end_requests();
        session.wait(connection, call.next())?.ok_or_else(|| incomplete("confirmation"))?;
        // Read to the end. Dropping the call would reset its stream, and members limit such resets.
        session.wait(connection, call.next()).map(drop)
    }
}
