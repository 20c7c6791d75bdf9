//! Handlers for the backup of a bucket's records. Some take and release *holds*. A hold keeps sweeps from
//! removing the blobs that the bucket used at a given revision. Other handlers read pages of records, run the
//! steps of a restore, and list the objects whose blocks are lost.

use std::sync::Arc;

use quorate_admin::transfer::decode;
use quorate_api::proto::quorate as pb;
use quorate_files::{Command, Content, Error, Import, Imported, Saved};
use quorate_protocol::codec::Writer;
use quorate_s3_encryption::Envelope;
use quorate_s3_host::S3Service;
use tonic::Status;

use crate::files::{check_bucket_name, status_of};

/// In a backup, an object of up to this size is stored in its record, which every run saves anew. A larger
/// object gets a file in the pool, which later runs share.
const MAX_IN_RECORD_BYTES: usize = 1 << 10;

pub async fn hold(
    store: Arc<S3Service>,
    pb::BucketHoldRequest { bucket, revision, release }: pb::BucketHoldRequest,
) -> Result<pb::BucketHoldResponse, Status> {
    let mut bucket = store.files.bucket(&bucket).await.map_err(status_of)?;
    let held = match release {
        true => bucket.execute(Command::ReleaseHold(revision)).await.map(|_| revision),
        false if revision == 0 => bucket.hold().await,
        false => bucket.execute(Command::RenewHold(revision)).await.map(|_| revision),
    };
    Ok(pb::BucketHoldResponse { revision: held.map_err(status_of)? })
}

pub async fn save(
    store: Arc<S3Service>,
    pb::BucketSaveRequest { bucket, revision, from }: pb::BucketSaveRequest,
) -> Result<pb::BucketSaveResponse, Status> {
    let mut bucket = store.files.bucket(&bucket).await.map_err(status_of)?;
    let (items, next) = bucket.export(revision, from).await.map_err(status_of)?;
    let page = pb::SavedPage { items: items.into_iter().map(to_message).collect() };
    Ok(pb::BucketSaveResponse { page: Some(page), next: next.unwrap_or_default() })
}

pub async fn losses(
    store: Arc<S3Service>,
    pb::BucketLossesRequest { bucket, from, replica, given_up }: pb::BucketLossesRequest,
) -> Result<pb::BucketLossesResponse, Status> {
    let mut bucket = store.files.bucket(&bucket).await.map_err(status_of)?;
    let losses =
        bucket.losses(from, (replica != 0).then_some(replica), &given_up).await.map_err(status_of)?;
    let versions = losses.versions.into_iter().map(|(key, summary)| pb::LostVersion {
        key,
        version_id: quorate_s3::version_text(summary.version()),
        size: summary.size,
    });
    Ok(pb::BucketLossesResponse { versions: versions.collect(), next: losses.next.unwrap_or_default() })
}

fn to_message(mut item: Saved) -> pb::SavedItem {
    let mut message = pb::SavedItem::default();
    if let Saved::Version { key, object, .. } = &mut item {
        message.key.clone_from(key);
        message.contents = match &mut object.content {
            Content::Inline(bytes) if bytes.len() > MAX_IN_RECORD_BYTES => {
                let size = bytes.len() as u64;
                vec![pb::SavedContent { size, data: std::mem::take(bytes), ..Default::default() }]
            }
            content => {
                let blobs = content.blobs().iter().filter(|blob| blob.size > 0);
                blobs
                    .map(|blob| pb::SavedContent {
                        blob: Writer::whole(blob),
                        size: blob.size,
                        ..Default::default()
                    })
                    .collect()
            }
        };
    }
    pb::SavedItem { record: Writer::whole(&item), ..message }
}

/// Reverses [`to_message`], for a bucket that was saved as `old_name` and is restored as `name`.
fn from_message(message: pb::SavedItem, old_name: &str, name: &str) -> Result<Saved, Status> {
    Ok(match decode(message.record)? {
        Saved::Version { key, object, .. } if message.lost => Saved::Lost { key, summary: object.summary },
        Saved::Version { key, mut object, is_current } => {
            if let (Content::Inline(bytes), [content]) = (&mut object.content, &message.contents[..]) {
                bytes.clone_from(&content.data);
            }
            Saved::Version { key, object, is_current }
        }
        Saved::Document { name: document, text } if old_name != name => {
            let text = quorate_s3::document_for(&document, text, old_name, name).map_err(|why| {
                Status::invalid_argument(format!("quorate: the {document} does not fit the new name: {why}"))
            })?;
            Saved::Document { name: document, text }
        }
        other => other,
    })
}

pub async fn restore(
    store: Arc<S3Service>,
    request: pb::BucketRestoreRequest,
) -> Result<pb::BucketRestoreResponse, Status> {
    use pb::bucket_restore_request::Step;
    let pb::BucketRestoreRequest { bucket: name, origin, step, pages, page, saved } = request;
    let saved = saved.unwrap_or_default();
    // The internal bucket of access keys may only be restored as itself; other names must be valid in S3.
    if name != saved.name || name != quorate_s3::KEYS_BUCKET {
        check_bucket_name(&name)?;
        check_bucket_name(&saved.name)?;
    }
    let replicas =
        if let Some(pb::saved_group::Kind::Bucket(bucket)) = saved.kind { bucket.replicas } else { 0 };
    let step = match Step::try_from(step).map_err(|_| Status::invalid_argument("quorate: unknown step"))? {
        Step::Begin => match store.files.create_bucket_with(&name, replicas).await {
            Ok(()) | Err(Error::BucketExists) => Import::Begin,
            Err(error) => return Err(status_of(error)),
        },
        Step::Page => {
            let items = page.unwrap_or_default().items.into_iter();
            let items = items.map(|item| from_message(item, &saved.name, &name)).collect::<Result<_, _>>()?;
            Import::Page { number: pages, items }
        }
        Step::Finish => Import::Finish { pages },
    };
    let envelope = match &step {
        Import::Page { items, .. } => items.iter().find_map(Envelope::of_saved),
        _ => None,
    };
    let imported = async { store.files.bucket(&name).await?.import(origin, step).await }.await;
    if let Some(envelope) = envelope {
        // This page restores the bucket's encryption settings. Members may still have cached that the new,
        // empty bucket does not encrypt. Wait for those caches to expire before the bucket opens to clients.
        store.s3.encryption().await_default(envelope.default).await;
    }
    match imported {
        Ok(Imported { pages, is_finished }) => Ok(pb::BucketRestoreResponse { pages, finished: is_finished }),
        Err(Error::BucketExists) => Err(Status::already_exists(
            "quorate: the bucket has objects or settings that are not of this backup",
        )),
        Err(error) => Err(status_of(error)),
    }
}
