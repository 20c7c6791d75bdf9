//! Saves a bucket: its records go to the bucket's file, and the bytes of its objects to the pool.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{mem, thread};

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_backup::pool::{Name, Sink};
use quorate_backup::session::{has_code, in_parallel};
use quorate_backup::{Location, Result, Run, sealed};
use quorate_cli::counted;
use quorate_client::Connection;
use tonic::Code;

/// The interval between two renewals of a *hold*, which keeps a revision of a bucket and its blobs from being
/// swept. Without a renewal, a hold lasts for about an hour.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// A blob, or the bytes of a small object, that must be copied to the pool unless it is already there.
struct Job {
    key: String,
    name: Name,
    content: pb::SavedContent,
}

/// Saves a bucket at one revision. Takes a *hold*, which keeps that revision and its blobs from being
/// swept. A thread renews the hold until the bucket is saved.
pub fn bucket(run: &Run<'_>, name: &str, path: &Location) -> Result<pb::BackupEntry> {
    let hold = |revision, release| {
        run.session.call(&pb::BucketHoldRequest { bucket: name.into(), revision, release })
    };
    let revision = hold(0, false)?.revision;
    let saved = thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(RENEWAL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // Ignore an error. If the hold on the revision expires as a result, reading the bucket
                // will fail and report it.
                _ = hold(revision, false);
            }
        });
        held_bucket(run, name, revision, path)
    });
    // Ignore an error: if the hold on the revision is not released, it expires by itself.
    _ = hold(revision, true);
    saved
}

fn held_bucket(run: &Run<'_>, bucket: &str, revision: i64, path: &Location) -> Result<pb::BackupEntry> {
    let unreadable = AtomicU64::new(0);
    let copy = |job: Job| match copy(run, bucket, &job) {
        Err(error) if has_code(&error, Code::DataLoss) => {
            run.session.warn(format_args!("bucket {bucket}: {:?}: {error}", job.key));
            unreadable.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }
        result => result,
    };
    let mut entry = in_parallel(|submit| records(run, bucket, revision, path, submit), copy)?;
    if let count @ 1.. = unreadable.into_inner() {
        entry.failure = format!("{} could not be read; the other objects are saved", counted(count, "blob"));
    }
    Ok(entry)
}

/// Writes the bucket's records as of `revision`, which the backup protects from compaction. Submits jobs
/// to copy the objects' data.
fn records(
    run: &Run<'_>,
    bucket: &str,
    revision: i64,
    path: &Location,
    submit: &mut dyn FnMut(Job) -> Result<()>,
) -> Result<pb::BackupEntry> {
    let mut file = sealed::Writer::create(path)?;
    let mut entry = pb::BackupEntry::default();
    let mut from = Some(Bytes::new());
    while let Some(position) = from {
        let answer =
            run.session.call(&pb::BucketSaveRequest { bucket: bucket.into(), revision, from: position })?;
        let mut page = answer.page.unwrap_or_default();
        for item in &mut page.items {
            entry.versions += u64::from(!item.key.is_empty());
            entry.bytes += item.record.len() as u64;
            run.count(&item.record);
            for content in &mut item.contents {
                let name = Name::new(bucket, content);
                let data = mem::take(&mut content.data);
                content.file = name.to_bytes();
                entry.bytes += content.size;
                submit(Job {
                    key: item.key.clone(),
                    name,
                    content: pb::SavedContent { data, ..content.clone() },
                })?;
            }
        }
        file.write_page(&page)?;
        from = Some(answer.next).filter(|next| !next.is_empty());
    }
    Ok(pb::BackupEntry { sha256: file.finish()?, ..entry })
}

fn copy(run: &Run<'_>, bucket: &str, Job { name, content, .. }: &Job) -> Result<()> {
    if content.blob.is_empty() {
        return run.pool.add(*name, content.size, |sink| {
            run.count(&content.data);
            sink(&content.data)
        });
    }
    let request = pb::BlobSaveRequest { bucket: bucket.into(), blob: content.blob.clone() };
    run.session.retry(|connection| {
        run.pool.add(*name, content.size, |sink| download(run, connection, &request, sink))
    })
}

fn download(
    run: &Run<'_>,
    connection: &Connection,
    request: &pb::BlobSaveRequest,
    sink: Sink<'_>,
) -> Result<()> {
    let mut parts = run.session.wait(connection, connection.receive(request))?;
    while let Some(pb::BlobSaveResponse { data }) = run.session.wait(connection, parts.next())? {
        sink(&data)?;
        run.count(&data);
    }
    Ok(())
}
