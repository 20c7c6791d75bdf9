//! Creates, describes, changes and deletes topics.

use quorate_api::proto::quorate as pb;
use quorate_kafka::Right;
use quorate_kv::GroupKind;
use quorate_streams::settings::{self, Edit, Setting, Settings};
use quorate_streams::{CatalogChange, NewTopic, PartitionId, Streams, check_new_topic_name};
use tonic::Status;

use super::{Call, invalid, only, partitions, status_of};

fn edits(settings: Vec<pb::TopicSetting>) -> Result<Vec<(String, Edit)>, Status> {
    let edit = |pb::TopicSetting { name, value, is_default }| {
        let edit = if is_default { Edit::Reset } else { Edit::Set(value) };
        edit.check(&name).map_err(invalid)?;
        Ok((name, edit))
    };
    settings.into_iter().map(edit).collect()
}

impl Call<'_> {
    pub async fn create(&self, request: pb::TopicCreateRequest) -> Result<pb::TopicCreateResponse, Status> {
        let pb::TopicCreateRequest { name, partitions, settings: asked } = request;
        self.check(Right::Create, &name)?;
        check_new_topic_name(&name).map_err(invalid)?;
        let mut settings = Settings::default();
        let edits = edits(asked)?;
        edits.iter().for_each(|(name, edit)| settings.edit(name, edit));
        let catalog = self.streams.catalog().await.map_err(status_of)?;
        catalog
            .topic_defaults()
            .check_edits(&edits, false, self.streams.replication_factor())
            .map_err(invalid)?;
        let partitions = if partitions == 0 { catalog.settings.default_partitions() } else { partitions };
        let topic = NewTopic { name, partitions, settings };
        // Check the topic early, although the catalog checks it again. Otherwise `create_topics` could create
        // the shards for a topic that is then refused.
        catalog.check_create(&topic).map_err(status_of)?;
        only(self.run(|streams| async move { streams.create_topics(vec![topic]).await }).await?)?;
        Ok(pb::TopicCreateResponse {})
    }

    pub async fn list(&self, request: pb::TopicListRequest) -> Result<pb::TopicListResponse, Status> {
        let (catalog, _) = self.streams.recent_catalog().await.map_err(status_of)?;
        let mut visible = Vec::new();
        for topic in catalog.topics() {
            visible.extend(self.has(Right::Describe, &topic.name)?.then_some(topic));
        }
        let asked = visible.iter().filter(|_| !request.without_offsets).flat_map(|topic| partitions(topic));
        let asked = Vec::from_iter(asked.map(|(shard, id)| (shard, (id, 0))));
        let counts = super::counts(&self.streams, asked).await;
        let topics = visible.into_iter().map(|topic| {
            let known = || partitions(topic).filter_map(|(_, id)| counts.get(&(id, 0)));
            pb::TopicSummary {
                name: topic.name.clone(),
                partitions: topic.partitions,
                silent_partitions: topic.partitions - known().count() as u32,
                records: known().map(|(_, records)| records).sum(),
                bytes: known().map(|(bounds, _)| bounds.bytes).sum(),
                is_followed: catalog.is_followed(topic.id),
            }
        });
        Ok(pb::TopicListResponse { topics: topics.collect() })
    }

    pub async fn get(&self, request: pb::TopicGetRequest) -> Result<pb::TopicGetResponse, Status> {
        let topic = self.topic(Right::Describe, &request.name).await?;
        let is_followed = self.streams.catalog().await.map_err(status_of)?.is_followed(topic.id);
        let asked = if request.without_offsets { Vec::new() } else { partitions(&topic).collect() };
        let bounds = super::bounds(&self.streams, asked).await;
        let directory = self.caller.cluster().directory();
        let describe = |(shard, id): (u8, PartitionId)| {
            let entry = directory.get(&GroupKind::Shard.name(&shard.to_string()));
            let known = bounds.get(&id).copied().unwrap_or_default();
            pb::TopicPartition {
                shard: shard.into(),
                replicas: entry.iter().flat_map(|entry| entry.contacts(|_| false)).collect(),
                answers: bounds.contains_key(&id),
                start_offset: known.start_offset,
                end_offset: known.end_offset,
                stable_offset: known.stable_offset,
                bytes: known.bytes,
            }
        };
        let setting = |Setting { name, .. }: &Setting| pb::TopicSetting {
            name: (*name).into(),
            value: topic.settings.reported(name, self.streams.replication_factor()),
            is_default: !topic.settings.is_set(name),
        };
        Ok(pb::TopicGetResponse {
            is_followed,
            partitions: partitions(&topic).map(describe).collect(),
            settings: settings::ALL.iter().map(setting).collect(),
        })
    }

    pub async fn set(&self, request: pb::TopicSetRequest) -> Result<pb::TopicSetResponse, Status> {
        let pb::TopicSetRequest { name, partitions, settings } = request;
        let topic = self.topic(Right::Manage, &name).await?;
        let edits = edits(settings)?;
        topic.settings.check_edits(&edits, false, self.streams.replication_factor()).map_err(invalid)?;
        self.streams.catalog().await.and_then(|it| it.check_not_followed(topic.id)).map_err(status_of)?;
        // Add partitions before changing settings. Only the first of these steps can be refused, so a refused
        // request changes nothing.
        let grow = (![0, topic.partitions].contains(&partitions))
            .then_some(CatalogChange::Grow { topic: topic.id, partitions });
        let configure = (!edits.is_empty()).then_some(CatalogChange::Configure {
            topic: topic.id,
            edits,
            is_replacing: false,
        });
        let change = |streams: Streams| async move {
            for change in [grow, configure].into_iter().flatten() {
                only(streams.change_catalog(vec![change]).await)?;
            }
            Ok(pb::TopicSetResponse {})
        };
        self.run(change).await?
    }

    pub async fn delete(&self, request: pb::TopicDeleteRequest) -> Result<pb::TopicDeleteResponse, Status> {
        self.check(Right::Manage, &request.name)?;
        let catalog = self.streams.catalog().await.map_err(status_of)?;
        // A partly restored topic can be deleted too, which abandons its restore.
        let id = match catalog.unfinished(&request.name) {
            Some(topic) => topic.id,
            None if !catalog.settings.can_delete_topics() => {
                return Err(Status::failed_precondition(
                    "quorate: the cluster has delete.topic.enable=false",
                ));
            }
            None => self.topic(Right::Manage, &request.name).await?.id,
        };
        only(self.run(|streams| async move { streams.delete_topics(&[id]).await }).await?)?;
        Ok(pb::TopicDeleteResponse {})
    }
}
