//! Saves topics. The committed offsets of all topics are read before any records, so no saved offset is past
//! the saved end of its partition. This order also protects an application that reads one topic and writes to
//! another: if the saved offset says that a record was consumed, the backup has the resulting output too.
//!
//! The topic's file has a page for each range of records, in order within each partition. The batches are in
//! the pool. A segment's file is named after its blob, so later runs reuse the file and do not read the
//! segment again. The newest records of a partition are not in a segment yet. Each run reads them, and stores
//! them if they have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_backup::pool::Name;
use quorate_backup::session::{has_code, in_parallel, locked};
use quorate_backup::{Location, NO_MAJORITY, Result, Run, sealed};
use quorate_cli::{counted, hex, incomplete};
use quorate_client::ClientError;
use tonic::Code;

use super::TopicBackup;

/// The pages of committed offsets, keyed by (topic id, shard number).
pub(super) type Offsets = BTreeMap<(Bytes, u32), Vec<Vec<pb::SavedOffset>>>;

/// The default of `delete.retention.ms`.
const TOMBSTONE_RETENTION_MS: u64 = 24 * 60 * 60 * 1000;

/// How often a compacted partition is read before its backup fails.
const MAX_PASSES: usize = 10;

/// One attempt to save a topic.
struct Attempt<'a> {
    run: &'a Run<'a>,
    state: &'a TopicBackup,
    name: &'a str,
    topic: &'a pb::SavedTopic,
    output: Mutex<Output>,
}

struct Output {
    file: sealed::Writer,
    bytes: u64,
    /// The number of the topic's segments that no member could deliver.
    unreadable: u64,
}

impl TopicBackup {
    /// Saves a topic, except for its data in `lost_shards`. If more shards lose their majority during the
    /// attempt, adds them to `lost_shards` and starts again.
    pub(super) fn topic(
        &self,
        run: &Run<'_>,
        name: &str,
        topic: &pb::SavedTopic,
        path: &Location,
    ) -> Result<pb::BackupEntry> {
        loop {
            let lost = locked(&self.lost_shards).clone();
            let output = Mutex::new(Output { file: sealed::Writer::create(path)?, bytes: 0, unreadable: 0 });
            let attempt = Attempt { run, state: self, name, topic, output };
            match self.read_offsets_once(run, &lost).and_then(|()| attempt.save(&lost)) {
                Err(error)
                    if has_code(&error, Code::Unavailable) && self.give_up_shards(run) == Some(true) => {}
                result => return result,
            }
        }
    }

    pub(super) fn read_offsets_once(&self, run: &Run<'_>, lost_shards: &BTreeSet<u32>) -> Result<()> {
        if self.offsets.get().is_none() {
            let shards = (0..self.catalog().shards).filter(|shard| !lost_shards.contains(shard));
            let all =
                all_offsets(shards, &self.catalog().topics, |topic, shard| offsets_of(run, topic, shard))?;
            self.offsets.get_or_init(|| all);
        }
        Ok(())
    }

    /// Adds the shards that have no majority now to `lost_shards`, so that the rest of the run skips them.
    /// Returns whether the set has grown, or `None` if the cluster's status is not available.
    pub(super) fn give_up_shards(&self, run: &Run<'_>) -> Option<bool> {
        let stuck = run.stuck_groups()?;
        let numbers =
            stuck.iter().filter(|(kind, _)| kind == "shard").filter_map(|(_, name)| name.parse().ok());
        let mut lost = locked(&self.lost_shards);
        let before = lost.len();
        lost.extend(numbers.collect::<Vec<u32>>());
        Some(lost.len() > before)
    }
}

fn offsets_of(run: &Run<'_>, topic: &pb::SavedTopic, shard: u32) -> Result<Vec<Vec<pb::SavedOffset>>> {
    let mut pages = Vec::new();
    let mut next = Some(Bytes::new());
    while let Some(from) = next {
        let mut page =
            run.session.call(&pb::OffsetsSaveRequest { topic_id: topic.id.clone(), shard, from })?;
        // Partitions that were added after this backup run began are not saved.
        page.offsets.retain(|offset| (offset.partition as usize) < topic.shards.len());
        pages.extend(Some(page.offsets).filter(|offsets| !offsets.is_empty()));
        next = Some(page.next).filter(|next| !next.is_empty());
    }
    Ok(pages)
}

/// Reads the committed offsets of all topics that still exist. Fails if any read fails: repeating that read
/// later could give offsets that are newer than the records saved in the meantime.
fn all_offsets(
    shards: impl Iterator<Item = u32>,
    topics: &[pb::SavedTopic],
    read: impl Fn(&pb::SavedTopic, u32) -> Result<Vec<Vec<pb::SavedOffset>>>,
) -> Result<Offsets> {
    let mut all = Offsets::new();
    for shard in shards {
        for topic in topics {
            match read(topic, shard) {
                Err(error) if has_code(&error, Code::NotFound) => {}
                pages => drop(all.insert((topic.id.clone(), shard), pages?)),
            }
        }
    }
    Ok(all)
}

/// Reads a compacted partition so that it lacks no tombstone of a record that it has. Compaction can remove
/// one during a pass that takes longer than `retention`. Such a pass counts only if the next finds the same
/// segments. Later passes are quicker, because the pool has most segments by then.
fn with_all_tombstones(
    retention: Duration,
    mut pass: impl FnMut() -> Result<Vec<pb::SavedItem>>,
) -> Result<Vec<pb::SavedItem>> {
    let is_segment = |item: &pb::SavedItem| item.contents.iter().any(|it| !it.blob.is_empty());
    let mut earlier: Option<Vec<pb::SavedItem>> = None;
    for _ in 0..MAX_PASSES {
        // Unlike `Instant`, this clock also counts a suspension of the machine.
        let began = SystemTime::now();
        let items = pass()?;
        if began.elapsed().is_ok_and(|elapsed| elapsed < retention) {
            return Ok(items);
        }
        if let Some(earlier) = earlier {
            let count = earlier.iter().rposition(is_segment).map_or(0, |last| last + 1);
            if items.starts_with(&earlier[..count]) {
                return Ok(earlier);
            }
        }
        earlier = Some(items);
    }
    Err(ClientError::Input(
        "compaction may remove tombstones before they are read: raise its delete.retention.ms".into(),
    ))
}

impl Attempt<'_> {
    fn save(self, lost_shards: &BTreeSet<u32>) -> Result<pb::BackupEntry> {
        let group_shards = self.state.catalog().shards;
        for shard in (0..group_shards).filter(|shard| !lost_shards.contains(shard)) {
            self.offsets(shard)?;
        }
        let partitions = || (0u32..).zip(self.topic.shards.iter().copied());
        let mut readable = partitions().filter(|(_, shard)| !lost_shards.contains(shard));
        in_parallel(|submit| readable.try_for_each(submit), |(index, shard)| self.partition(index, shard))?;
        let Output { file, bytes, unreadable } =
            self.output.into_inner().unwrap_or_else(|it| it.into_inner());
        let describe = |lost: &u32| {
            let count = partitions().filter(|(_, shard)| shard == lost).count() as u64;
            if *lost >= group_shards {
                let partitions = counted(count, "partition");
                return (count > 0).then(|| format!("shard {lost} has {partitions}, but {NO_MAJORITY}"));
            }
            let partitions =
                if count > 0 { format!("{} and ", counted(count, "partition")) } else { String::new() };
            Some(format!(
                "shard {lost} has {partitions}the offsets of some consumer groups, but {NO_MAJORITY}"
            ))
        };
        let mut failures: Vec<String> = lost_shards.iter().filter_map(describe).collect();
        failures.extend(
            (unreadable > 0).then(|| format!("{} could not be read", counted(unreadable, "segment"))),
        );
        if !failures.is_empty() {
            failures.push("the rest is saved".into());
        }
        Ok(pb::BackupEntry {
            sha256: file.finish()?,
            bytes,
            failure: failures.join("; "),
            ..Default::default()
        })
    }

    fn write(&self, item: pb::SavedItem) -> Result<()> {
        let mut output = locked(&self.output);
        output.bytes += item.contents.iter().map(|content| content.size).sum::<u64>();
        output.unreadable += u64::from(item.lost);
        output.file.write_page(&pb::SavedPage { items: vec![item] })
    }

    fn offsets(&self, shard: u32) -> Result<()> {
        let known = self.state.offsets.get().and_then(|all| all.get(&(self.topic.id.clone(), shard)));
        // Only a deleted topic is missing from the offsets that were read in advance. Reading its offsets
        // again returns the error that says so.
        let pages =
            known.map_or_else(|| offsets_of(self.run, self.topic, shard), |pages| Ok(pages.clone()))?;
        pages.into_iter().try_for_each(|offsets| self.write(pb::SavedItem { offsets, ..Default::default() }))
    }

    fn partition(&self, partition: u32, shard: u32) -> Result<()> {
        let setting = |name: &str| self.topic.settings.iter().find(|it| it.name == name).map(|it| &it.value);
        if !setting("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
            return self.ranges(partition, shard, false, |item| self.write(item));
        }
        let retention_ms = setting("delete.retention.ms").and_then(|ms| ms.trim().parse().ok());
        let retention = Duration::from_millis(retention_ms.unwrap_or(TOMBSTONE_RETENTION_MS));
        let items = with_all_tombstones(retention, || {
            let mut items = Vec::new();
            self.ranges(partition, shard, true, |item| {
                items.push(item);
                Ok(())
            })?;
            Ok(items)
        })?;
        items.into_iter().try_for_each(|item| self.write(item))
    }

    /// Copies a partition at least up to its current end offset. For a compacted topic, that goal is updated
    /// whenever a segment is read. Compaction may have dropped records from the segment, and the backup must
    /// then include the newer records that supersede them.
    fn ranges(
        &self,
        partition: u32,
        shard: u32,
        is_compacted: bool,
        mut visit: impl FnMut(pb::SavedItem) -> Result<()>,
    ) -> Result<()> {
        let mut request = pb::RangeSaveRequest { topic_id: self.topic.id.clone(), partition, offset: 0 };
        let mut goal = None;
        while goal.is_none_or(|goal| request.offset < goal) {
            let pb::RangeSaveResponse { range, content, partition_end } = self.run.session.call(&request)?;
            let range = range.ok_or_else(|| incomplete("range"))?;
            if goal.is_none() || is_compacted && content.as_ref().is_some_and(|it| !it.blob.is_empty()) {
                goal = Some(partition_end);
            }
            if range.end_offset <= request.offset {
                break;
            }
            let key =
                format!("partition {partition}, offsets {} to {}", range.first_offset, range.end_offset - 1);
            let mut item = pb::SavedItem { key, range: Some(range), ..Default::default() };
            let blob = content.as_ref().map(|it| it.blob.clone());
            match content.map(|content| self.copy(shard, content)).transpose() {
                Ok(content) => item.contents.extend(content),
                Err(error) if has_code(&error, Code::DataLoss) => {
                    // Retention or compaction may have removed the segment in the meantime. Then nothing is
                    // lost.
                    let now = self.run.session.call(&request)?;
                    if now.range != item.range || now.content.map(|it| it.blob) != blob {
                        continue;
                    }
                    self.run.session.warn(format_args!("topic {}, {}: {error}", self.name, item.key));
                    item.lost = true;
                }
                Err(error) => return Err(error),
            }
            visit(item)?;
            request.offset = range.end_offset;
        }
        Ok(())
    }

    /// Copies record batches to the pool, unless the pool has them already. Returns a reference to the pool
    /// file, to be stored in the topic's file.
    fn copy(&self, shard: u32, mut content: pb::SavedContent) -> Result<pb::SavedContent> {
        // No bucket has a slash in its name, so the files of topics and buckets never share a name.
        let name = Name::new(&format!("topic/{}/{shard}", hex(&self.topic.id)), &content);
        let mut data = mem::take(&mut content.data);
        self.run.pool.add(name, content.size, |sink| {
            if !content.blob.is_empty() {
                data = self
                    .run
                    .session
                    .call(&pb::SegmentSaveRequest { shard, blob: content.blob.clone() })?
                    .data;
            }
            self.run.count(&data);
            sink(&data)
        })?;
        Ok(pb::SavedContent { file: name.to_bytes(), ..content })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_pass_over_a_compacted_partition_counts_only_if_its_segments_have_stayed() {
        let segment = |blob: u8| pb::SavedItem {
            contents: vec![pb::SavedContent { blob: vec![blob].into(), ..Default::default() }],
            ..Default::default()
        };
        let saved = |retention, passes: &[[u8; 2]]| {
            let mut passes = passes.iter().cycle();
            with_all_tombstones(retention, || Ok(passes.next().expect("a cycle").map(segment).into())).ok()
        };
        let compacted_once = [[1, 4], [3, 4], [3, 4]];
        assert_eq!(saved(Duration::MAX, &compacted_once), Some([1, 4].map(segment).into()));
        assert_eq!(saved(Duration::ZERO, &compacted_once), Some([3, 4].map(segment).into()));
        assert_eq!(saved(Duration::ZERO, &[[1, 2], [3, 4]]), None);
    }

    #[test]
    fn no_offsets_are_kept_unless_all_were_read() {
        let topics = ["input", "output"].map(|id| pb::SavedTopic { id: id.into(), ..Default::default() });
        let read =
            |_: &pb::SavedTopic, shard| if shard < 2 { Ok(Vec::new()) } else { Err(incomplete("page")) };
        assert_eq!(all_offsets(0..2, &topics, read).expect("two shards answer").len(), 4);
        assert!(all_offsets(0..3, &topics, read).is_err());
    }
}
