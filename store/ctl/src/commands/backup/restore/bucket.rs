//! Restores a bucket in two passes over its saved records. The first pass uploads the missing blobs in
//! parallel. The second pass sends the pages of records in order.

use std::collections::HashSet;

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::bucket_restore_request::Step;
use quorate_client::{ClientError, Connection};

use super::{Task, explain};
use crate::commands::backup::pool::{Name, Reader};
use crate::commands::backup::session::in_parallel;
use crate::commands::backup::{Result, sealed};
use crate::commands::incomplete;

/// Returns true if the error comes from reading the backup's files, and not from the cluster.
fn is_local(error: &ClientError) -> bool {
    matches!(error, ClientError::Io { .. })
        || matches!(error, ClientError::Input(text) if text.ends_with("is damaged"))
}

impl Task<'_> {
    pub(super) fn bucket(&self) -> Result<()> {
        let begun = self.step(Step::Begin, 0, None)?;
        if begun.finished {
            return self.restored_before();
        }
        let upload = |(key, content): (String, pb::SavedContent)| {
            match self.session.retry(|connection| self.upload(connection, &content)) {
                // Skip the blob. The second pass finds it missing, and leaves out the object version that
                // uses it.
                Err(error) if is_local(&error) && self.options.skip_damaged => Ok(()),
                Err(error) if is_local(&error) => Err(explain(error, &key)),
                result => result,
            }
        };
        in_parallel(|submit| self.submit_missing(begun.pages, submit), upload)?;
        let pages = sealed::for_each_page(&self.file, |number, page| {
            if number >= begun.pages {
                self.step(Step::Page, number, Some(self.prepare(page)?))?;
            }
            Ok(())
        })?;
        while !self.step(Step::Finish, pages, None)?.finished {}
        Ok(())
    }

    fn step(&self, step: Step, pages: u64, page: Option<pb::SavedPage>) -> Result<pb::BucketRestoreResponse> {
        self.session.call(&pb::BucketRestoreRequest {
            bucket: self.name.into(),
            origin: self.entry.sha256.clone(),
            step: step.into(),
            pages,
            page,
            saved: self.entry.group.clone(),
        })
    }

    /// Returns the blobs that `page` refers to and that are missing from the bucket.
    fn missing(&self, page: &pb::SavedPage) -> Result<HashSet<Bytes>> {
        let contents = page.items.iter().flat_map(|item| &item.contents);
        let blobs: Vec<Bytes> =
            contents.map(|content| content.blob.clone()).filter(|blob| !blob.is_empty()).collect();
        if blobs.is_empty() {
            return Ok(HashSet::new());
        }
        let missing = self.session.call(&pb::BlobsMissingRequest { bucket: self.name.into(), blobs })?;
        Ok(missing.blobs.into_iter().collect())
    }

    /// Submits an upload job for each blob that the bucket lacks, starting at page `first`. A job includes
    /// the key of an object that uses the blob, for error messages.
    fn submit_missing(
        &self,
        first: u64,
        submit: &mut dyn FnMut((String, pb::SavedContent)) -> Result<()>,
    ) -> Result<u64> {
        sealed::for_each_page(&self.file, |number, page| {
            let mut missing = if number < first { HashSet::new() } else { self.missing(&page)? };
            for item in page.items {
                for content in item.contents {
                    if missing.remove(&content.blob) {
                        submit((item.key.clone(), content))?;
                    } else if number < first || !content.blob.is_empty() {
                        self.session.advance(content.size);
                    }
                }
            }
            Ok(())
        })
    }

    fn open(&self, content: &pb::SavedContent) -> Result<Reader> {
        self.pool.open(Name::of(content)?, content.size)
    }

    fn upload(&self, connection: &Connection, content: &pb::SavedContent) -> Result<()> {
        let session = self.session;
        let mut file = self.open(content)?;
        let first = pb::BlobRestoreRequest {
            bucket: self.name.into(),
            origin: self.entry.sha256.clone(),
            blob: content.blob.clone(),
            data: file.read_part()?.unwrap_or_default(),
        };
        let mut call = session.wait(connection, connection.converse(&first))?;
        session.advance(first.data.len() as u64);
        while let Some(data) = file.read_part()? {
            let part = pb::BlobRestoreRequest { data, ..Default::default() };
            // If the member has ended the call, stop sending: the response below has the reason.
            if !session.wait(connection, async { Ok(call.send(&part).await) })? {
                break;
            }
            session.advance(part.data.len() as u64);
        }
        call.end_requests();
        session.wait(connection, call.next())?.ok_or_else(|| incomplete("confirmation"))?;
        // Read to the end. Dropping the call would reset its stream, and members limit such resets.
        session.wait(connection, call.next()).map(drop)
    }

    /// Converts a saved page for sending: reads the bytes of small objects from the pool, and drops the
    /// fields that only the backup folder needs.
    fn prepare(&self, page: pb::SavedPage) -> Result<pb::SavedPage> {
        let missing = if self.options.skip_damaged { self.missing(&page)? } else { HashSet::new() };
        let mut items = Vec::new();
        for pb::SavedItem { record, key, contents, .. } in page.items {
            let lost = contents.iter().any(|content| missing.contains(&content.blob));
            let mut item = pb::SavedItem { record, lost, ..Default::default() };
            for content in contents.iter().filter(|content| content.blob.is_empty()) {
                match self.read(content) {
                    Ok(data) => item.contents.push(pb::SavedContent { data, ..Default::default() }),
                    Err(_) if self.options.skip_damaged => item.lost = true,
                    Err(error) => return Err(explain(error, &key)),
                }
                self.session.advance(content.size);
            }
            if item.lost {
                self.session.warn(format_args!("{}: a version of {key:?} is left out", self.group));
            }
            self.session.advance(item.record.len() as u64);
            items.push(item);
        }
        Ok(pb::SavedPage { items })
    }

    pub(super) fn read(&self, content: &pb::SavedContent) -> Result<Bytes> {
        let mut file = self.open(content)?;
        let mut data = Vec::new();
        while let Some(part) = file.read_part()? {
            data.extend_from_slice(&part);
        }
        Ok(data.into())
    }
}
