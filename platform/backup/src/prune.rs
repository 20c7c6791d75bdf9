//! `quorate backup prune DIR`: deletes old runs, and then every file in the pool that the remaining runs do
//! not need.
//!
//! To know what is still needed, the command must read the manifest of every run, and the files of all
//! remaining runs. It also verifies the files in the pool that these runs need, so that no sound run gives
//! way to a damaged one. If any of these cannot be read, nothing is deleted.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_api::proto::quorate as pb;
use quorate_cli::{bytes, counted, now_ms};
use quorate_client::ClientError;
use serde_json::json;

use super::clusters::{Origin, origins};
use super::folder::Folder;
use super::pool::{Name, Pool};
use super::session::{Session, in_parallel};
use super::{Group, Location, Result};

const DAY_MS: u64 = 24 * 3600 * 1000;

/// The approximate limit on the number of file names in memory. A pool with more files is swept in several
/// passes over the backups' record files.
const NAMES_PER_PASS: u64 = 1_500_000;

/// Delete old runs (backups), and the objects that no remaining run needs
///
/// A run is kept if --keep or --keep-days selects it. For each cluster backed up in the folder, the newest
/// complete run and all later runs are always kept. Pruning waits for other commands that use the folder. It
/// reads every byte of the runs that are kept, and deletes nothing if one is damaged.
#[derive(Debug, Clone, clap::Args)]
#[command(group = clap::ArgGroup::new("kept").required(true).multiple(true))]
pub struct Prune {
    dir: PathBuf,
    /// Keep the newest NUMBER complete runs, and any incomplete runs between or after them
    #[arg(long, value_name = "NUMBER", group = "kept")]
    keep: Option<usize>,
    /// Keep the runs of the last DAYS days
    #[arg(long, value_name = "DAYS", group = "kept")]
    keep_days: Option<u64>,
}

impl Prune {
    /// Returns the indexes in `runs` of the backups that are to be deleted. The limits apply to each cluster
    /// separately, so that the runs of a newly founded cluster do not displace the backups of a lost one.
    /// Likewise, the runs with the same `--only` are a series of their own.
    fn choose(&self, runs: &[pb::BackupManifest], now_ms: u64) -> BTreeSet<usize> {
        let mut series: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (at, (run, origin)) in runs.iter().zip(origins(runs)).enumerate() {
            let key = (origin, BTreeSet::from_iter(&run.only));
            series.entry(key).or_default().push(at);
        }
        let expired = |positions: Vec<usize>| {
            let count = self.expired(&Vec::from_iter(positions.iter().map(|at| &runs[*at])), now_ms);
            positions.into_iter().take(count)
        };
        series.into_values().flat_map(expired).collect()
    }

    /// Returns how many of a cluster's runs, oldest first, are to be deleted.
    fn expired(&self, runs: &[&pb::BackupManifest], now_ms: u64) -> usize {
        let is_complete = |at: &usize| runs[*at].entries.iter().all(|entry| entry.failure.is_empty());
        let first_kept =
            (0..runs.len()).rev().filter(is_complete).nth(self.keep.unwrap_or(1).saturating_sub(1));
        let is_old = |run: &&&pb::BackupManifest| {
            self.keep_days
                .is_none_or(|days| now_ms.saturating_sub(run.begun_ms) >= days.saturating_mul(DAY_MS))
        };
        runs[..first_kept.unwrap_or(0)].iter().take_while(is_old).count()
    }

    pub(super) fn run(self, session: &Session) -> Result<()> {
        let folder = Folder::open_alone(session, &self.dir)?;
        let runs = folder.runs()?;
        // A folder `runs` that is missing or not mounted does not show that no run needs the pool.
        if runs.is_empty() {
            return Err(ClientError::Input(format!(
                "{} has no finished run: nothing is deleted",
                folder.path
            )));
        }
        let unreadable = |run: &str, error| unreadable(&folder, run, error);
        let manifests = runs.iter().map(|run| folder.manifest(run).map_err(|error| unreadable(run, error)));
        let manifests: Vec<pb::BackupManifest> = manifests.collect::<Result<_>>()?;
        let expired = self.choose(&manifests, now_ms());
        if let count @ 2.. = origins(&manifests).iter().filter(|it| matches!(it, Origin::Unknown(_))).count()
        {
            session.warn(format_args!(
                "{count} runs from below level 8 do not say which cluster they are of, and stay until you remove \
                 their folders in `runs`"
            ));
        }
        let mut deleted = Vec::new();
        let mut kept = Vec::new();
        let mut records = Vec::new();
        for (at, (run, manifest)) in runs.iter().zip(&manifests).enumerate() {
            if expired.contains(&at) {
                deleted.push(run.clone());
                continue;
            }
            kept.push(run);
            session.begin(format!("reading run {run}"), None);
            records.extend(
                checked_records(session, &folder, run, manifest).map_err(|error| unreadable(run, error))?,
            );
        }
        let passes = count_passes(&Pool::of(&folder))?;
        verify_pool(session, &folder, &records, passes)?;
        folder.delete_runs(&deleted)?;
        session.begin("deleting objects".into(), None);
        let freed = sweep(session, &Pool::of(&folder), &records, passes)?;
        session.clear();
        let count = counted(deleted.len() as u64, "run");
        let text = format!("Deleted {count} and {} of objects; {} kept\n", bytes(freed), kept.len());
        session.output.show(&json!({ "deleted": deleted, "kept": kept, "freed_bytes": freed }), text)
    }
}

fn unreadable(folder: &Folder, run: &str, error: ClientError) -> ClientError {
    let remedy = format!("nothing is deleted; if you can do without it, remove {}", folder.run_dir(run));
    ClientError::Explained(Box::new(error), remedy)
}

/// The file of a group in a run that stays.
struct Records<'a> {
    run: &'a str,
    group: Group<'a>,
    file: Location,
    is_saved_whole: bool,
}

/// Verifies the checksums of a backup run's files, and returns them.
fn checked_records<'a>(
    session: &'a Session,
    folder: &Folder,
    run: &'a str,
    manifest: &'a pb::BackupManifest,
) -> Result<Vec<Records<'a>>> {
    let mut records = Vec::new();
    for entry in manifest.entries.iter().filter(|entry| !entry.sha256.is_empty()) {
        let group = session.group(entry.group.as_ref())?;
        let file = group.file(&folder.run_dir(run));
        group.kind.verify(&file, entry, &mut |size| session.advance(size))?;
        records.push(Records { run, group, file, is_saved_whole: entry.failure.is_empty() });
    }
    Ok(records)
}

fn count_passes(pool: &Pool) -> Result<u64> {
    let mut files: u64 = 0;
    pool.for_each(0..=u8::MAX, |_| {
        files += 1;
        Ok(())
    })?;
    Ok(files.div_ceil(NAMES_PER_PASS).clamp(1, 256))
}

/// Reads each file in the pool that these records refer to, once. A group whose backup failed is left out,
/// since it may lack files. That is safe, because an incomplete run does not count towards `--keep`.
fn verify_pool(session: &Session, folder: &Folder, records: &[Records<'_>], passes: u64) -> Result<()> {
    let pool = Pool::of(folder);
    session.begin("verifying the objects".into(), None);
    for pass in 0..passes {
        let mut seen = HashSet::new();
        for Records { run, group, file, .. } in records.iter().filter(|it| it.is_saved_whole) {
            let list = |submit: &mut dyn FnMut((Name, u64)) -> Result<()>| {
                group.kind.for_each_content(file, &mut |_, content| {
                    let name = Name::of(&content)?;
                    let is_due = u64::from(name.shard()) % passes == pass && seen.insert(name);
                    if is_due { submit((name, content.size)) } else { Ok(()) }
                })
            };
            in_parallel(list, |(name, size)| pool.verify(name, size, |read| session.advance(read)))
                .map_err(|error| unreadable(folder, run, error))?;
        }
    }
    Ok(())
}

/// Deletes every file in the pool that these files do not refer to. Returns the number of bytes freed.
fn sweep(session: &Session, pool: &Pool, records: &[Records<'_>], passes: u64) -> Result<u64> {
    let freed = AtomicU64::new(0);
    let delete = |name| {
        let size = pool.size(name)?;
        pool.path(name).remove()?;
        freed.fetch_add(size, Ordering::Relaxed);
        session.advance(size);
        Ok(())
    };
    for pass in 0..passes {
        let is_in_pass = |shard: &u8| u64::from(*shard) % passes == pass;
        let mut needed = HashSet::new();
        for Records { group, file, .. } in records {
            group.kind.for_each_content(file, &mut |_, content| {
                needed.extend(Some(Name::of(&content)?).filter(|name| is_in_pass(&name.shard())));
                Ok(())
            })?;
        }
        let shards = (0..=u8::MAX).filter(is_in_pass);
        in_parallel(
            |submit| pool.for_each(shards, |name| if needed.contains(&name) { Ok(()) } else { submit(name) }),
            delete,
        )?;
    }
    Ok(freed.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_cluster(cluster: u64, store_id: u64) -> pb::BackupManifest {
        let settings = Some(pb::SavedSettings { cluster, store_id, ..Default::default() });
        pb::BackupManifest { settings, ..Default::default() }
    }

    /// Returns how many backup runs would be pruned. `runs` has one letter per daily run, ending with
    /// today's: `c` stands for a complete run, and any other letter for an incomplete one.
    fn expired(runs: &str, keep: Option<usize>, keep_days: Option<u64>) -> usize {
        let run = |(letter, day): (char, u64)| {
            let failure = if letter == 'c' { "" } else { "no quorum" }.into();
            let entries = vec![pb::BackupEntry { failure, ..Default::default() }];
            pb::BackupManifest { begun_ms: day * DAY_MS, entries, ..of_cluster(1, 0) }
        };
        let manifests: Vec<_> = runs.chars().zip(1..).map(run).collect();
        Prune { dir: PathBuf::new(), keep, keep_days }.choose(&manifests, runs.len() as u64 * DAY_MS).len()
    }

    #[test]
    fn the_runs_of_a_new_cluster_do_not_displace_those_of_the_old_one() {
        let prune = Prune { dir: PathBuf::new(), keep: Some(1), keep_days: None };
        let chosen = |ids: &[(u64, u64)]| {
            let runs = Vec::from_iter(ids.iter().map(|&(cluster, store)| of_cluster(cluster, store)));
            Vec::from_iter(prune.choose(&runs, DAY_MS))
        };
        assert_eq!(chosen(&[(1, 0), (1, 7), (2, 0), (2, 0)]), [0, 2]);
        assert_eq!(chosen(&[(0, 0), (0, 0), (0, 7), (0, 7), (0, 9), (1, 9)]), [2, 4]);
    }

    #[test]
    fn a_partial_run_displaces_only_runs_of_the_same_parts() {
        let runs = ["", "a b", "a", "b a"].map(|only| pb::BackupManifest {
            only: only.split_whitespace().map(String::from).collect(),
            ..of_cluster(1, 0)
        });
        let prune = Prune { dir: PathBuf::new(), keep: Some(1), keep_days: None };
        assert_eq!(prune.choose(&runs, DAY_MS), BTreeSet::from([1]));
    }

    #[test]
    fn either_flag_keeps_a_run_and_the_newest_complete_one_always_stays() {
        assert_eq!(expired("ccccc", Some(2), None), 3);
        assert_eq!(expired("ccccc", Some(9), None), 0);
        assert_eq!(expired("ccccc", None, Some(3)), 2);
        assert_eq!(expired("ccccc", Some(4), Some(1)), 1);
        assert_eq!(expired("ccccc", Some(0), Some(0)), 4);
        assert_eq!(expired("cicii", Some(2), None), 0);
        assert_eq!(expired("cciii", None, Some(1)), 1);
        assert_eq!(expired("iii", Some(1), Some(0)), 0);
        assert_eq!(expired("", Some(1), None), 0);
    }
}
