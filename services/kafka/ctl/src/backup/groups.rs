//! The consumer groups of applications in backups. Offsets are saved with their topics, so an application
//! alone would lack those in the topics of others. They go into one more file, `APPLICATION*`, with its
//! groups' settings.
//!
//! Each item has a [`pb::SavedTopic`] as its record. That has either the id of the topic that the item's key
//! names, or settings.

use std::collections::BTreeMap;

use prost::Message;
use quorate_api::proto::etcdserverpb::StatusRequest;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind as Saved;
use quorate_api::proto::quorate::topic_restore_request::Step;
use quorate_backup::session::{Session, locked};
use quorate_backup::{Group, Kind, Location, NO_MAJORITY, Result, Run, Task, Unavailable, sealed};
use quorate_client::ClientError;

use super::TopicBackup;

/// Below this level a cluster can go back to release 0.5, which restores no run with such a file.
const LEVEL: u32 = 8;

/// How often a restore asks for the cluster's consumer groups while a shard does not answer.
const LISTINGS: usize = 5;

/// The saved offsets of one consumer group, by topic and partition.
type Offsets = BTreeMap<(String, u32), i64>;

/// It must follow the given kind in the table: it saves the offsets that were read before any records.
pub struct GroupBackup(pub TopicBackup);

fn owner_of(name: &str) -> &str {
    name.trim_end_matches('*')
}

/// Returns the cluster's consumer groups, or `None` if a shard does not answer.
fn present_groups(session: &Session) -> Result<Option<Vec<pb::ConsumerGroup>>> {
    let mut groups = Vec::new();
    let mut position = Some(String::new());
    while let Some(after) = position {
        let page = match session.call(&pb::ConsumerGroupListRequest { topic: String::new(), after }) {
            Ok(page) if page.silent_shards.is_empty() => page,
            Err(error @ ClientError::Unreachable(_)) => return Err(error),
            _ => return Ok(None),
        };
        groups.extend(page.groups);
        position = Some(page.next).filter(|next| !next.is_empty());
    }
    Ok(Some(groups))
}

/// Returns true if a group has only offsets that a restore has set, or has lowered to its partition's end.
fn is_restored(group: &pb::ConsumerGroup, saved: &Offsets) -> bool {
    group.offsets.iter().all(|it| {
        let saved = saved.get(&(it.topic.clone(), it.partition));
        saved.is_some_and(|&saved| it.offset == saved || it.offset == saved.min(it.end_offset))
    })
}

impl GroupBackup {
    fn items(&self, owner: &str) -> Vec<pb::SavedItem> {
        let catalog = self.0.catalog();
        // An application owns the same names of groups as of topics.
        let owns = |name: &str| self.0.is_owned_by(owner, name);
        let mut items = Vec::new();
        let topics = catalog.names.iter().zip(&catalog.topics);
        for (name, topic) in topics.filter(|(name, _)| !owns(name)) {
            let shards = (topic.id.clone(), 0)..=(topic.id.clone(), u32::MAX);
            let of_shards = self.0.offsets.get().map(|all| all.range(shards)).into_iter().flatten();
            for page in of_shards.flat_map(|(_, pages)| pages) {
                let offsets = Vec::from_iter(page.iter().filter(|it| owns(&it.group)).cloned());
                if !offsets.is_empty() {
                    let record =
                        pb::SavedTopic { id: topic.id.clone(), ..Default::default() }.encode_to_vec().into();
                    items.push(pb::SavedItem { key: name.clone(), record, offsets, ..Default::default() });
                }
            }
        }
        let is_owned =
            |it: &&pb::SavedTopicSetting| it.name.split_once('@').is_some_and(|(_, group)| owns(group));
        items.extend(catalog.broker_settings.iter().filter(is_owned).map(|setting| {
            let record = pb::SavedTopic { settings: vec![setting.clone()], ..Default::default() };
            pb::SavedItem { record: record.encode_to_vec().into(), ..Default::default() }
        }));
        items
    }
}

impl Kind for GroupBackup {
    fn noun(&self) -> &'static str {
        "group"
    }

    fn is_kind_of(&self, group: &pb::SavedGroup) -> bool {
        matches!(group.kind, Some(Saved::ConsumerGroups(_)))
    }

    fn file_name(&self, group: &pb::SavedGroup) -> String {
        format!("groups-{}.offsets", owner_of(&group.name))
    }

    fn is_owned_by(&self, application: &str, name: &str) -> bool {
        owner_of(name) == application
    }

    /// An application may own the groups that have offsets in the run. Such a group can exist already, after
    /// an interrupted restore or that of another's topic. If it has other offsets, another client uses it.
    fn further_parts(
        &self,
        session: &Session,
        applications: &[&str],
        files: &[(Group<'_>, Location)],
        may_adopt: bool,
    ) -> Result<Vec<(String, String)>> {
        let owner = |name: &str| applications.iter().find(|it| self.0.is_owned_by(it, name));
        let mut groups: BTreeMap<String, Offsets> = BTreeMap::new();
        for (group, file) in files {
            let is_topic = self.0.is_kind_of(group.saved);
            if is_topic || self.is_kind_of(group.saved) {
                // The restore of the file reports its damage.
                _ = sealed::for_each_item(file, |item| {
                    let topic = if is_topic { group.name } else { &item.key };
                    for it in item.offsets.into_iter().filter(|it| owner(&it.group).is_some()) {
                        groups.entry(it.group).or_default().insert((topic.into(), it.partition), it.offset);
                    }
                    Ok(())
                });
            }
        }
        if groups.is_empty() && !may_adopt {
            return Ok(Vec::new());
        }
        let Some(present) = (0..LISTINGS).find_map(|_| present_groups(session).transpose()).transpose()?
        else {
            session.warn("the consumer groups cannot be listed, so no application that has one is restored");
            return Ok(Vec::new());
        };
        for group in present {
            if may_adopt {
                groups.entry(group.name).or_default();
            } else if groups.get(&group.name).is_some_and(|saved| !is_restored(&group, saved)) {
                groups.remove(&group.name);
            }
        }
        let part = |name: String| Some((String::from(*owner(&name)?), format!("{}/{name}", self.noun())));
        Ok(groups.into_keys().filter_map(part).collect())
    }

    fn list(&self, session: &Session) -> Result<Vec<pb::BackupEntry>> {
        let catalog = self.0.catalog();
        if catalog.topics.is_empty() && catalog.broker_settings.is_empty()
            || session.call(&StatusRequest {})?.level < LEVEL
        {
            return Ok(Vec::new());
        }
        let applications = session.call(&pb::ApplicationListRequest {})?.applications;
        let entry = |it: pb::Application| {
            let kind = Some(Saved::ConsumerGroups(pb::SavedConsumerGroups {}));
            pb::BackupEntry {
                group: Some(pb::SavedGroup { name: format!("{}*", it.name), kind }),
                ..Default::default()
            }
        };
        Ok(applications.into_iter().map(entry).collect())
    }

    fn is_blocked(&self, name: &str, unavailable: &Unavailable) -> bool {
        self.0.is_blocked(name, unavailable)
    }

    fn skip_unavailable(&self, run: &Run<'_>) -> bool {
        self.0.skip_unavailable(run)
    }

    fn save(&self, run: &Run<'_>, group: Group<'_>, file: &Location) -> Result<Option<pb::BackupEntry>> {
        let lost = locked(&self.0.lost_shards).clone();
        self.0.read_offsets_once(run, &lost)?;
        let items = self.items(owner_of(group.name));
        let silent = lost.range(..self.0.catalog().shards).next();
        let failure = silent
            .map(|shard| format!("shard {shard} has the offsets of some consumer groups, but {NO_MAJORITY}"));
        if items.is_empty() && failure.is_none() {
            return Ok(None);
        }
        let mut writer = sealed::Writer::create(file)?;
        items.into_iter().try_for_each(|item| writer.write_page(&pb::SavedPage { items: vec![item] }))?;
        Ok(Some(pb::BackupEntry {
            sha256: writer.finish()?,
            failure: failure.unwrap_or_default(),
            ..Default::default()
        }))
    }

    fn restore(&self, task: &Task<'_>) -> Result<()> {
        if task.name != task.group.name {
            return Err(ClientError::Input("--as cannot rename consumer groups".into()));
        }
        super::restore::check_whole(task)?;
        let damaged = || ClientError::Input("its file has a record that cannot be read".into());
        let mut missing = String::new();
        sealed::for_each_item(&task.file, |pb::SavedItem { key: topic, record, offsets, .. }| {
            let saved = Some(pb::SavedTopic::decode(record).map_err(|_| damaged())?);
            let step = if topic.is_empty() { Step::BrokerSettings } else { Step::GroupOffsets };
            let request =
                pb::TopicRestoreRequest { topic, step: step.into(), saved, offsets, ..Default::default() };
            if !task.session.call(&request)?.finished && missing != request.topic {
                missing = request.topic;
                task.session.warn(format_args!(
                    "{}: its offsets in {missing} are left out, because the cluster lacks that topic or has \
                     another one of its name; they come back when the topic is restored",
                    task.group
                ));
            }
            Ok(())
        })
    }
}
