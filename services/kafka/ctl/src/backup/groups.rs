//! The consumer groups of applications in backups. Offsets are saved with their topics, so an application
//! alone would lack those in the topics of others. They go into one more file, `APPLICATION*`, with its
//! groups' settings.
//!
//! Each item has a [`pb::SavedTopic`] as its record. That has either the id of the topic that the item's key
//! names, or settings.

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

/// It must follow the given kind in the table: it saves the offsets that were read before any records.
pub struct GroupBackup(pub TopicBackup);

fn owner_of(name: &str) -> &str {
    name.trim_end_matches('*')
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
