//! Answers queries from a bucket's state.

use alloc::vec::Vec;

use quorate_kv::{State, Storage};
use quorate_volumes::BlobId;

use super::blob_changes::BlobChanges;
use super::change::View;
use super::keys;
use crate::command::{Command, Operation};
use crate::error::Error;
use crate::limits::MAX_PAGE;
use crate::object::{Info, Object, Part, VersionId};
use crate::query::{Answer, Query};

/// A page of blobs ends once its blobs have at least this many blocks in total.
const PAGE_BLOCKS: u32 = 4096;

/// Answers a query from a bucket's state.
///
/// # Errors
/// Fails if, for example, the requested item does not exist.
pub fn query<S: Storage>(state: &State<S>, query: &Query) -> Result<Answer, Error> {
    let view = View::new(state, 0);
    let settings = view.settings()?;
    Ok(match query {
        Query::Object { .. }
        | Query::Objects(_)
        | Query::Versions(_)
        | Query::ListedObjects(_)
        | Query::ListedVersions(_)
            if view.is_restoring() =>
        {
            return Err(Error::Restoring);
        }
        Query::Info => Answer::Info(Info {
            created_ms: settings.created_ms,
            versioning: settings.versioning,
            epoch: settings.epoch,
            objects: view.count_present(&[keys::LATEST], &[keys::LATEST + 1]),
        }),
        Query::Object { key, version } => Answer::Object(view.object(key.as_bytes(), *version)?),
        Query::Objects(list) => Answer::Objects(View::of_listing(state, list.revision)?.objects(list)?),
        Query::Versions(list) => Answer::Versions(View::of_listing(state, list.revision)?.versions(list)?),
        Query::ListedObjects(list) => {
            Answer::Listed(View::of_listing(state, list.revision)?.listed_objects(list)?)
        }
        Query::ListedVersions(list) => {
            Answer::Listed(View::of_listing(state, list.revision)?.listed_versions(list)?)
        }
        Query::Uploads(list) => Answer::Uploads(View::of_listing(state, list.revision)?.uploads(list)?),
        Query::Parts { key, upload, after, limit } => view.parts(key.as_bytes(), *upload, *after, *limit)?,
        Query::Lifecycle => Answer::Lifecycle(view.rules()?),
        Query::Document(name) => Answer::Document(view.get(&keys::document(name))?),
        Query::Blobs { volumes, after } => Answer::Blobs(view.blobs(volumes, *after)),
        Query::Unlisted(blobs) => Answer::Unlisted { blobs: view.unlisted(blobs), epoch: settings.epoch },
        Query::Export { revision, from } => view.export(*revision, from)?,
        Query::WithBlobs { from, .. } => view.with_blobs(from)?,
        Query::Unrestored(blobs) => Answer::Unrestored(view.unrestored(blobs)),
        Query::Bytes => Answer::Bytes(view.bytes()?),
        Query::Changes => {
            Answer::Changes { changes: view.change_count(settings.epoch)?, epoch: settings.epoch }
        }
        Query::BlobChanges(asked) => Answer::BlobChanges(BlobChanges::default().page(state, asked)?),
        Query::Uncommitted(blobs) => Answer::Uncommitted(view.uncommitted(blobs)),
    })
}

/// Reads the objects that a command writes or deletes, so that the storage has them cached. The other keys of
/// most commands are few, or close together.
pub fn prefetch<S: Storage>(state: &State<S>, command: &Command) {
    let view = View::new(state, 0);
    let read = |name: &str| drop(view.value(&keys::latest(name.as_bytes())));
    command.deletes().into_iter().for_each(|delete| read(&delete.key));
    match command {
        Command::Change(operations)
        | Command::ChangeOnce { operations, .. }
        | Command::ChangeOnceTimed { operations, .. } => {
            for operation in operations {
                if let Operation::Put { key, .. } = operation {
                    read(key);
                }
            }
        }
        Command::Complete(completion) => read(&completion.key),
        Command::ExpireVersions { candidates, .. } => candidates.iter().for_each(|it| read(&it.key)),
        _ => {}
    }
}

impl View<'_> {
    /// Counts the changes other than sweeps. Every change adds one revision, and a sweep also adds one epoch.
    /// A backup's hold on a revision expires during a sweep, but counts too, because it can leave garbage.
    pub(super) fn change_count(&self, epoch: u32) -> Result<u64, Error> {
        let expired_holds: u64 = self.get(keys::EXPIRED_HOLDS)?.unwrap_or(0);
        Ok(self.revision.unsigned_abs().saturating_sub(epoch.into()) + expired_holds)
    }

    fn uncommitted(&self, blobs: &[BlobId]) -> Vec<BlobId> {
        let is_absent = |prefix: Vec<u8>| self.first(&prefix, &prefix).is_none();
        blobs.iter().copied().filter(|id| is_absent(keys::blob_prefix(*id))).collect()
    }

    fn object(&self, name: &[u8], version: Option<VersionId>) -> Result<Object, Error> {
        let key = match version {
            Some(version) => self.find(name, version)?.ok_or(Error::NoSuchVersion)?,
            None => match self.get(&keys::latest(name))? {
                Some(object) => return Ok(object),
                None => {
                    let prefix = keys::of_name(keys::NONCURRENT, name);
                    self.first(&prefix, &prefix).ok_or(Error::NoSuchKey)?
                }
            },
        };
        self.get(&key)?.ok_or(Error::Damaged)
    }

    fn parts(&self, name: &[u8], id: u64, after: u32, limit: u32) -> Result<Answer, Error> {
        let upload = self.get(&keys::upload(name, id))?.ok_or(Error::NoSuchUpload)?;
        let limit = limit.min(MAX_PAGE) as usize;
        let found = self.keys(&keys::after(&keys::part(id, after)), &keys::parts(id), limit + 1);
        let parts = found.iter().take(limit).map(|key| self.get::<Part>(key)?.ok_or(Error::Damaged));
        Ok(Answer::Parts { upload, parts: parts.collect::<Result<_, _>>()?, has_more: found.len() > limit })
    }

    fn unlisted(&self, blobs: &[BlobId]) -> Vec<BlobId> {
        let mut revisions = self.held();
        revisions.insert(0, self.revision);
        let is_listed = |id| revisions.iter().any(|&revision| View { revision, ..*self }.is_listed(id));
        blobs.iter().copied().filter(|id| !is_listed(*id)).collect()
    }

    fn blobs(&self, volumes: &[u32], after: Option<BlobId>) -> Vec<(BlobId, u32)> {
        let from = after.map(keys::blob_prefix).unwrap_or_default();
        let (mut page, mut blocks) = (Vec::new(), 0u32);
        for volume in volumes {
            if blocks >= PAGE_BLOCKS {
                break;
            }
            self.scan(&from, &keys::blobs_in(*volume), |key| {
                if let Some((id, count)) = keys::blob_in(key).filter(|(id, _)| Some(*id) != after) {
                    page.push((id, count));
                    blocks = blocks.saturating_add(count);
                }
                blocks < PAGE_BLOCKS
            });
        }
        page
    }
}
