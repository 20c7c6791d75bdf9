//! Copies the positions of consumer groups.
//!
//! A position past the end of the copy is lowered to that end until the copy reaches it. A consumer that
//! moves too early then repeats records. With no position, or one out of range, it could skip them.
//!
//! A position that a group has committed here is never replaced. Neither cluster can tell whether the group
//! has moved or was only tried out, so a command that promises the source's positions needs the user's word.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use quorate_api::proto::quorate as pb;
use quorate_client::Client;
use quorate_kafka::Code;
use quorate_kafka::messages::{list_groups, metadata, offset_fetch};

use super::{Follower, Mode, Options};
use crate::failure::{Failure, Result, check, of_call};
use crate::report::{GroupLag, Key, Report};
use crate::topic::is_named;

const GROUPS_AT_ONCE: usize = 16;

/// So many offsets fit into a request even with the longest metadata.
const OFFSETS_PER_REQUEST: usize = 200;

/// Committed offsets with their metadata.
type Positions = BTreeMap<Key, (i64, String)>;

#[derive(Default)]
pub(super) struct Group {
    source: Positions,
    /// `source` differs from that of the previous round.
    is_moving: bool,
    /// The cluster's last answer for each partition.
    here: BTreeMap<Key, pb::CurrentOffset>,
}

impl Follower {
    pub(super) async fn read_groups(&mut self, metadata: &metadata::Response, report: &mut Report) {
        let offsets = metadata.topics.iter().filter(|it| it.name.as_deref() == Some("__consumer_offsets"));
        if offsets.flat_map(|it| &it.partitions).any(|it| it.leader_id < 0) {
            report.failures.insert(Failure::transient("some groups of the source have no coordinator"));
        }
        let listed =
            join_all(self.source.addresses.keys().map(|broker| self.groups_of(*broker, report))).await;
        let mut before = std::mem::take(&mut self.groups);
        let mut stable = BTreeSet::new();
        for groups in listed {
            report.failures.extend(groups.as_ref().err().map(|it| it.clone().about("consumer groups")));
            for (name, positions) in groups.unwrap_or_default() {
                let Ok(source) = positions else {
                    report.failures.extend(positions.err().map(|it| it.about(format!("group {name}"))));
                    continue;
                };
                if stable.insert(name.clone()) && !source.is_empty() {
                    let Group { source: old, mut here, .. } = before.remove(&name).unwrap_or_default();
                    let is_moving = !old.is_empty() && old != source;
                    if is_moving {
                        report.moving_group = Some(name.clone());
                    }
                    here.retain(|key, _| source.contains_key(key));
                    self.groups.insert(name, Group { source, is_moving, here });
                }
            }
        }
        if self.options.mode == Mode::Once {
            self.stable_groups = stable;
        }
    }

    /// Returns the groups that a broker coordinates, with their positions in the topics of `report`.
    async fn groups_of(&self, broker: i32, report: &Report) -> Result<Vec<(String, Result<Positions>)>> {
        let listed = self.source.call(broker, 4, &list_groups::Request::default()).await?;
        check(listed.error)?;
        let mut groups = Vec::new();
        for list_groups::ResponseGroup { group, .. } in listed.groups {
            let require_stable =
                self.options.mode != Mode::Continuous && !self.stable_groups.contains(&group);
            let request = offset_fetch::Request { group, require_stable, ..Default::default() };
            let answer = self.source.call(broker, 7, &request).await?;
            groups.push((request.group, positions(answer, report)));
        }
        Ok(groups)
    }

    pub(super) async fn write_groups(&mut self, is_refresh: bool, report: &mut Report) {
        let client = &self.client;
        let known = &*report;
        let writes = self.groups.iter_mut().map(|(name, group)| async move {
            let result = group.write(client, name, is_refresh, known).await;
            (name.clone(), result.map(|()| group.lag(known)))
        });
        let results: Vec<_> = stream::iter(writes).buffer_unordered(GROUPS_AT_ONCE).collect().await;
        for (name, result) in results {
            match result.and_then(|lag| self.check_copied(&name, &lag).map(|()| lag)) {
                Ok(lag) => _ = report.groups.insert(name, lag),
                Err(failure) => _ = report.failures.insert(failure.about(format!("group {name}"))),
            }
        }
    }

    fn check_copied(&self, name: &str, lag: &GroupLag) -> Result<()> {
        let Options { mode, moved_groups, .. } = &self.options;
        if !lag.is_kept || *mode == Mode::Continuous || is_named(moved_groups, name) {
            return Ok(());
        }
        Err(Failure::permanent(
            "it has committed other positions here, so those of the source are not copied. If it has moved \
             here, name it with --moved. After a trial run, delete it here with `quorate topic groups --delete`",
        ))
    }
}

fn positions(answer: offset_fetch::Response, report: &Report) -> Result<Positions> {
    // The group has been deleted since it was listed, or is of a type without positions.
    if answer.error != Code::GROUP_ID_NOT_FOUND {
        check(answer.error)?;
    }
    let mut positions = Positions::new();
    for topic in answer.topics {
        let Some(copy) = report.topics.get(&topic.name) else { continue };
        for partition in topic.partitions.into_iter().filter(|it| (it.index as u32) < copy.partitions) {
            check(partition.error)?;
            if partition.committed_offset >= 0 {
                let position = (partition.committed_offset, partition.metadata.unwrap_or_default());
                positions.insert((copy.id, partition.index as u32), position);
            }
        }
    }
    Ok(positions)
}

impl Group {
    async fn write(&mut self, client: &Client, name: &str, is_refresh: bool, report: &Report) -> Result<()> {
        let mut offsets = Vec::new();
        for (key, (position, metadata)) in &self.source {
            let Some(end) = report.copied_ends.get(key) else { continue };
            let offset = *position.min(end);
            let here = self.here.get(key);
            if is_refresh || here.is_none_or(|it| !it.is_local && it.offset != offset) {
                // Another follower may have copied further, so only the source's own position lowers one.
                let previous_offset = here.filter(|it| it.offset > *position).map_or(-1, |it| it.offset);
                let metadata = metadata.clone();
                offsets.push(pb::CopiedOffset {
                    topic_id: key.0,
                    partition: key.1,
                    offset,
                    metadata,
                    previous_offset,
                });
            }
        }
        for offsets in offsets.chunks(OFFSETS_PER_REQUEST) {
            let request = pb::ConsumerGroupCopyRequest { name: name.into(), offsets: offsets.into() };
            let current = client.read(&request).await.map_err(of_call)?.offsets;
            self.here.extend(offsets.iter().map(|it| (it.topic_id, it.partition)).zip(current));
        }
        Ok(())
    }

    fn lag(&self, report: &Report) -> GroupLag {
        let mut sum = GroupLag::default();
        for (key, (position, _)) in &self.source {
            let position = *position.min(report.source_ends.get(key).unwrap_or(position));
            let pb::CurrentOffset { offset, is_local } = self.here.get(key).copied().unwrap_or_default();
            sum.lag = sum.lag.saturating_add(position.saturating_sub(offset).max(0) as u64);
            sum.is_local |= is_local;
            sum.is_kept |= is_local && offset != position;
            // If the group is moving, another follower may just have read it later.
            sum.is_pending |= !self.is_moving && !is_local && offset > position;
        }
        sum
    }
}
