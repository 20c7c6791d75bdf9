//! Runs random commands and listings against the bucket and against a simple model, which keeps a list of
//! versions for each key, and compares the results.

use std::collections::{BTreeMap, BTreeSet};

use quorate_files::{
    Answer, Command, Condition, Delete, Error, List, Operation, Outcome, Page, Query, VersionId, Versioning,
};
use quorate_protocol::Random;

use crate::common::{Bucket, blob, put};

#[derive(Clone, Debug, PartialEq)]
struct Version {
    id: VersionId,
    /// The nonce in the id of this object version's blob; `None` for a delete marker.
    nonce: Option<u64>,
}

#[derive(Clone, Default)]
struct Model {
    versioning: Versioning,
    /// The versions of each key, newest first and never empty.
    keys: BTreeMap<String, Vec<Version>>,
}

impl Model {
    fn latest(&self, key: &str) -> Option<u64> {
        self.keys.get(key)?[0].nonce
    }

    fn write(
        &mut self,
        key: &str,
        nonce: Option<u64>,
        condition: &Condition,
        sequence: u64,
    ) -> Result<(), Error> {
        match (condition, self.latest(key)) {
            (Condition::Absent, Some(_)) => return Err(Error::PreconditionFailed),
            (Condition::Exists | Condition::Matches(_), None) => return Err(Error::NoSuchKey),
            (Condition::Matches(etags), Some(old)) if !etags.contains(&old.to_string()) => {
                return Err(Error::PreconditionFailed);
            }
            _ => {}
        }
        let id = if self.versioning == Versioning::Enabled {
            VersionId::Number(sequence)
        } else {
            VersionId::Null
        };
        self.remove(key, id);
        if nonce.is_some() || self.versioning != Versioning::Off {
            self.keys.entry(key.into()).or_default().insert(0, Version { id, nonce });
        }
        Ok(())
    }

    fn remove(&mut self, key: &str, id: VersionId) {
        self.keys.get_mut(key).into_iter().for_each(|versions| versions.retain(|version| version.id != id));
        self.keys.retain(|_, versions| !versions.is_empty());
    }

    fn rename(&mut self, from: &str, to: &str, condition: &Condition, sequence: u64) -> Result<(), Error> {
        let nonce = self.latest(from).ok_or(Error::NoSuchKey)?;
        self.write(from, None, &Condition::Always, sequence)?;
        self.write(to, Some(nonce), condition, sequence)
    }

    fn operate(&mut self, operation: &Operation, sequence: u64) -> Result<(), Error> {
        match operation {
            Operation::Put { key, object, condition } => {
                self.write(key, object.etag.parse().ok(), condition, sequence)
            }
            Operation::Delete(Delete { key, version: None, condition }) => {
                self.write(key, None, condition, sequence)
            }
            Operation::Delete(Delete { key, version: Some(id), .. }) => {
                self.remove(key, *id);
                Ok(())
            }
            Operation::Rename { from, to, .. } if from == to => Err(Error::Overlap),
            Operation::Rename { from, to, condition, .. } => self.rename(from, to, condition, sequence),
            Operation::RenameFolder { from, to, .. } if from.starts_with(to) || to.starts_with(from) => {
                Err(Error::Overlap)
            }
            Operation::RenameFolder { from, to, must_be_new } => {
                let inside = |folder: &str| -> Vec<String> {
                    self.keys
                        .keys()
                        .filter(|key| key.starts_with(folder) && self.latest(key).is_some())
                        .cloned()
                        .collect()
                };
                match inside(from) {
                    keys if keys.is_empty() => Err(Error::NoSuchKey),
                    _ if *must_be_new && !inside(to).is_empty() => Err(Error::PreconditionFailed),
                    keys => keys.iter().try_for_each(|key| {
                        self.rename(key, &key.replacen(from, to, 1), &Condition::Always, sequence)
                    }),
                }
            }
            Operation::Check { key, condition } => self.clone().write(key, None, condition, sequence),
            _ => unreachable!("no other operation is drawn"),
        }
    }

    /// Returns a line for each folder, and for each object or each version.
    fn list(&self, list: &List, has_versions: bool) -> Vec<String> {
        let mut lines = Vec::new();
        for (key, versions) in self.keys.iter().filter(|(key, _)| has_versions || self.latest(key).is_some())
        {
            let Some(rest) = key.strip_prefix(&list.prefix) else { continue };
            match rest.split_once(&list.delimiter).filter(|_| !list.delimiter.is_empty()) {
                Some((name, _)) => {
                    let folder = format!("{}{name}{}", list.prefix, list.delimiter);
                    lines.extend((folder > list.after).then_some(folder));
                }
                None if *key > list.after => {
                    let shown = versions.iter().take(if has_versions { usize::MAX } else { 1 });
                    lines.extend(
                        shown.enumerate().map(|(at, version)| format!("{key} {version:?} {}", at == 0)),
                    );
                }
                None => {}
            }
        }
        lines.dedup();
        lines
    }
}

/// Returns a name from a small alphabet, so that keys collide. The alphabet includes the lowest and the
/// highest character.
fn name(random: &mut Random, least: u64, most: u64) -> String {
    (0..random.between(least, most))
        .map(|_| ['a', 'a', '/', '/', '\0', char::MAX][random.below(6) as usize])
        .collect()
}

fn operation(random: &mut Random, model: &Model) -> Operation {
    let key = name(random, 1, 3);
    let condition = match random.below(12) {
        0 => Condition::Absent,
        1 => Condition::Exists,
        2 => Condition::Matches(vec![model.latest(&key).unwrap_or(0).to_string()]),
        3 => Condition::Matches(vec!["other".into()]),
        _ => Condition::Always,
    };
    let versions = model.keys.get(&key).cloned().unwrap_or_default();
    match random.below(12) {
        0 | 1 => Operation::Delete(Delete { key, version: None, condition }),
        2..=4 => {
            let drawn = versions.get(random.below(3) as usize).map_or(VersionId::Null, |version| version.id);
            Operation::Delete(Delete { key, version: Some(drawn), condition: Condition::Always })
        }
        5 => Operation::Rename { from: key, to: name(random, 1, 3), source: Condition::Always, condition },
        6 => Operation::RenameFolder {
            from: name(random, 1, 2),
            to: name(random, 1, 2),
            must_be_new: random.percent(30),
        },
        7 => Operation::Check { key, condition },
        // There are few blobs, so several objects may share one, as they do after a copy.
        _ => put(&key, blob(random.below(60), 0), condition),
    }
}

/// Returns a page as lines, with the position of the next page.
fn page(bucket: &Bucket, list: &List, has_versions: bool) -> Page<String> {
    let query = if has_versions { Query::Versions(list.clone()) } else { Query::Objects(list.clone()) };
    let (entries, folders, next, revision): (Vec<_>, _, _, _) = match bucket.query(query) {
        Ok(Answer::Objects(Page { entries, folders, next, revision })) => (
            entries.into_iter().map(|(key, summary)| (key, summary, true)).collect(),
            folders,
            next,
            revision,
        ),
        Ok(Answer::Versions(Page { entries, folders, next, revision })) => {
            let entries = entries.into_iter().map(|(key, entry)| (key, entry.summary, entry.is_latest));
            (entries.collect(), folders, next, revision)
        }
        other => panic!("{other:?}"),
    };
    let lines = entries.into_iter().map(|(key, summary, is_latest)| {
        let line = format!(
            "{key} {:?} {is_latest}",
            Version { id: summary.version(), nonce: summary.etag.parse().ok() }
        );
        (key, line)
    });
    Page { entries: lines.collect(), folders, next, revision }
}

fn write(random: &mut Random, bucket: &mut Bucket, model: &mut Model) {
    if random.percent(3) {
        model.versioning = if random.percent(50) { Versioning::Enabled } else { Versioning::Suspended };
        assert_eq!(bucket.apply(Command::SetVersioning(model.versioning)), Ok(Outcome::Done));
    }
    // Build the indexes at a random time, so that some seeds have them from the start, some get them late,
    // and some never.
    if random.percent(3) {
        assert_eq!(bucket.apply(Command::BuildIndexes), Ok(Outcome::Done));
    }
    let operations: Vec<_> = (0..random.between(1, 3)).map(|_| operation(random, model)).collect();
    let (mut changed, first) = (model.clone(), bucket.0.revision() as u64 * 1000);
    let expected =
        operations.iter().zip(first..).try_for_each(|(operation, at)| changed.operate(operation, at));
    assert_eq!(bucket.apply(Command::Change(operations.clone())).map(drop), expected, "{operations:?}");
    if expected.is_ok() {
        *model = changed;
    }
}

#[test]
fn a_bucket_is_like_its_model_and_a_listing_shows_one_moment() {
    for seed in 0..150 {
        let (random, mut bucket, mut model) = (&mut Random::new(seed), Bucket::new(), Model::default());
        for _ in 0..40 {
            write(random, &mut bucket, &mut model);
            let (prefix, delimiter, after) = (name(random, 0, 1), name(random, 0, 1), name(random, 0, 1));
            let mut list =
                List { prefix, delimiter, after, limit: random.between(1, 4) as u32, ..List::default() };
            let has_versions = random.percent(50);
            let (expected, mut lines) = (model.list(&list, has_versions), Vec::new());
            loop {
                let Page { mut entries, folders, next, revision } = page(&bucket, &list, has_versions);
                entries.extend(folders.into_iter().map(|folder| (folder.clone(), folder)));
                entries.sort_by(|a, b| a.0.cmp(&b.0));
                assert!(entries.len() == list.limit as usize || next.is_none(), "seed {seed}: a short page");
                lines.extend(entries.into_iter().map(|(_, line)| line));
                let Some((after, after_version)) = next else { break };
                list = List { after, after_version, revision, ..list };
                write(random, &mut bucket, &mut model);
            }
            assert_eq!(lines, expected, "seed {seed}: {list:?}");

            let named: BTreeSet<u64> =
                model.keys.values().flatten().filter_map(|version| version.nonce).collect();
            assert_eq!(bucket.blobs(), Vec::from_iter(named), "seed {seed}");
            if let Ok(Answer::Bytes(Some(bytes))) = bucket.query(Query::Bytes) {
                let versions = model.keys.values().flatten().filter(|version| version.nonce.is_some());
                assert_eq!(bytes, versions.count() as u64 * blob(0, 0).size, "seed {seed}");
            }
            for (key, versions) in &model.keys {
                let read = bucket.query(Query::Object { key: key.clone(), version: None });
                let is_latest =
                    matches!(&read, Ok(Answer::Object(object)) if object.summary.version() == versions[0].id);
                assert!(is_latest, "seed {seed}: {read:?}");
                let null = bucket.query(Query::Object { key: key.clone(), version: Some(VersionId::Null) });
                let has_null = versions.iter().any(|version| version.id == VersionId::Null);
                assert_eq!(null.is_ok(), has_null, "seed {seed}: {null:?}");
            }
        }
    }
}
