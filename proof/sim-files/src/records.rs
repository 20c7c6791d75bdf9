//! The records of a bucket, as queries return them. Each record is paired with the time of its write by the
//! simulator's own clock. This is the *true* time, whereas a member's clock may be wrong.

use std::collections::BTreeMap;

use quorate_files::bucket::query;
use quorate_files::{Answer, Blob, List, MAX_PAGE, Query, Retention, Summary};
use quorate_kv::{MemoryStorage, State};

#[derive(Clone, Debug)]
pub struct Version {
    pub summary: Summary,
    pub tags: Vec<(String, String)>,
    pub retention: Option<Retention>,
    pub is_held: bool,
    /// The true time of the write. The time in `summary` comes from a member's clock, which may be wrong.
    pub written_ms: u64,
}

#[derive(Clone, Debug)]
pub struct Upload {
    pub key: String,
    /// When the multipart upload began, by the simulator's clock rather than a member's.
    pub began_ms: u64,
    /// The start time in the upload's record.
    pub recorded_ms: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Records {
    /// The versions of each key, the newest first.
    pub versions: BTreeMap<String, Vec<Version>>,
    pub uploads: BTreeMap<u64, Upload>,
    /// The blobs of all object versions, and of all parts of multipart uploads.
    pub blobs: Vec<Blob>,
}

impl Records {
    /// Reads a bucket's records of objects and uploads from `state`, the state after a command; `self` holds
    /// the records before it. New records get the write time `proposed_ms`, the true time at which the
    /// command was proposed.
    pub fn after(&self, state: &State<MemoryStorage>, proposed_ms: u64) -> Records {
        let (all, mut records) = (List { limit: MAX_PAGE, ..List::default() }, Records::default());
        if let Ok(Answer::Versions(page)) = query(state, &Query::Versions(all.clone())) {
            for (key, entry) in page.entries {
                let object = Query::Object { key: key.clone(), version: Some(entry.summary.version()) };
                let Ok(Answer::Object(object)) = query(state, &object) else { continue };
                records.blobs.extend(object.content.blobs());
                let known = self.version(&key, entry.summary.sequence);
                let written_ms = known.map_or(proposed_ms, |known| known.written_ms);
                let version = Version {
                    summary: entry.summary,
                    retention: object.attributes.retention(),
                    is_held: object.attributes.legal_hold() == Some(true),
                    tags: object.attributes.tags,
                    written_ms,
                };
                records.versions.entry(key).or_default().push(version);
            }
        }
        if let Ok(Answer::Uploads(page)) = query(state, &Query::Uploads(all)) {
            for (key, upload) in page.entries {
                let parts = Query::Parts { key: key.clone(), upload: upload.id, after: 0, limit: MAX_PAGE };
                if let Ok(Answer::Parts { parts, .. }) = query(state, &parts) {
                    records.blobs.extend(parts.iter().map(|part| part.blob));
                }
                let began_ms = self.uploads.get(&upload.id).map_or(proposed_ms, |known| known.began_ms);
                records.uploads.insert(upload.id, Upload { key, began_ms, recorded_ms: upload.began_ms });
            }
        }
        records
    }

    pub fn all_versions(&self) -> impl Iterator<Item = (&String, &Version)> {
        self.versions.iter().flat_map(|(key, versions)| versions.iter().map(move |version| (key, version)))
    }

    pub fn of(&self, key: &str) -> &[Version] {
        self.versions.get(key).map_or(&[], Vec::as_slice)
    }

    pub fn version(&self, key: &str, sequence: u64) -> Option<&Version> {
        self.of(key).iter().find(|version| version.summary.sequence == sequence)
    }

    /// Returns the ETag of the object that a client finds under a key.
    pub fn current(&self, key: &str) -> Option<&str> {
        let latest = &self.of(key).first()?.summary;
        (!latest.is_delete_marker).then_some(&latest.etag)
    }
}
