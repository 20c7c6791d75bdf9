//! Restores a bucket in two passes over its saved records. The first pass uploads the missing blobs in
//! parallel. The second pass sends the pages of records in order.

use std::collections::HashSet;

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::bucket_restore_request::Step;
use quorate_backup::session::in_parallel;
use quorate_backup::{Result, Task, explain, is_damage, sealed};
use quorate_cli::incomplete;
use quorate_client::Connection;

pub(super) fn bucket(task: &Task<'_>) -> Result<()> {
    let begun = step(task, Step::Begin, 0, None)?;
    if begun.finished {
        return task.restored_before();
    }
    let upload = |(key, content): (String, pb::SavedContent)| {
        match task.session.retry(|connection| upload(task, connection, &content)) {
            // Skip the blob. The second pass finds it missing, and leaves out the object version that
            // uses it.
            Err(error) if is_damage(&error) && task.skip_damaged => Ok(()),
            Err(error) if is_damage(&error) => Err(explain(error, &key)),
            result => result,
        }
    };
    in_parallel(|submit| submit_missing(task, begun.pages, submit), upload)?;
    let pages = sealed::for_each_page(&task.file, |number, page| {
        if number >= begun.pages {
            step(task, Step::Page, number, Some(prepare(task, page)?))?;
        }
        Ok(())
    })?;
    while !step(task, Step::Finish, pages, None)?.finished {}
    Ok(())
}

fn step(
    task: &Task<'_>,
    step: Step,
    pages: u64,
    page: Option<pb::SavedPage>,
) -> Result<pb::BucketRestoreResponse> {
    task.session.call(&pb::BucketRestoreRequest {
        bucket: task.name.into(),
        origin: task.entry.sha256.clone(),
        step: step.into(),
        pages,
        page,
        saved: task.entry.group.clone(),
    })
}

/// Returns the blobs that `page` refers to and that are missing from the bucket.
fn missing(task: &Task<'_>, page: &pb::SavedPage) -> Result<HashSet<Bytes>> {
    let contents = page.items.iter().flat_map(|item| &item.contents);
    let blobs: Vec<Bytes> =
        contents.map(|content| content.blob.clone()).filter(|blob| !blob.is_empty()).collect();
    if blobs.is_empty() {
        return Ok(HashSet::new());
    }
    let missing = task.session.call(&pb::BlobsMissingRequest { bucket: task.name.into(), blobs })?;
    Ok(missing.blobs.into_iter().collect())
}

/// Submits an upload job for each blob that the bucket lacks, starting at page `first`. A job includes
/// the key of an object that uses the blob, for error messages.
fn submit_missing(
    task: &Task<'_>,
    first: u64,
    submit: &mut dyn FnMut((String, pb::SavedContent)) -> Result<()>,
) -> Result<u64> {
    sealed::for_each_page(&task.file, |number, page| {
        let mut missing = if number < first { HashSet::new() } else { missing(task, &page)? };
        for item in page.items {
            for content in item.contents {
                if missing.remove(&content.blob) {
                    submit((item.key.clone(), content))?;
                } else if number < first || !content.blob.is_empty() {
                    task.session.advance(content.size);
                }
            }
        }
        Ok(())
    })
}

fn upload(task: &Task<'_>, connection: &Connection, content: &pb::SavedContent) -> Result<()> {
    let session = task.session;
    let mut file = task.open(content)?;
    let first = pb::BlobRestoreRequest {
        bucket: task.name.into(),
        origin: task.entry.sha256.clone(),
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
fn prepare(task: &Task<'_>, page: pb::SavedPage) -> Result<pb::SavedPage> {
    let missing = if task.skip_damaged { missing(task, &page)? } else { HashSet::new() };
    let mut items = Vec::new();
    for pb::SavedItem { record, key, contents, .. } in page.items {
        let lost = contents.iter().any(|content| missing.contains(&content.blob));
        let mut item = pb::SavedItem { record, lost, ..Default::default() };
        for content in contents.iter().filter(|content| content.blob.is_empty()) {
            match task.read(content) {
                Ok(data) => item.contents.push(pb::SavedContent { data, ..Default::default() }),
                Err(error) if !is_damage(&error) => return Err(error),
                Err(_) if task.skip_damaged => item.lost = true,
                Err(error) => return Err(explain(error, &key)),
            }
            task.session.advance(content.size);
        }
        if item.lost {
            task.session.warn(format_args!("{}: a version of {key:?} is left out", task.group));
        }
        task.session.advance(item.record.len() as u64);
        items.push(item);
    }
    Ok(pb::SavedPage { items })
}
