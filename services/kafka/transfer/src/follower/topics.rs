//! Matches the source's topics with their copies, creates the missing ones, and updates partitions and
//! settings. A topic that the source deletes stays here.

use std::collections::BTreeMap;

use quorate_api::proto::quorate as pb;
use quorate_kafka::messages::describe_configs;
use quorate_kafka::messages::metadata::{Response as Metadata, ResponseTopic};
use quorate_streams::settings::{self, true_value, words};

use super::{Follower, Task};
use crate::failure::{Failure, Result, check, of_call};
use crate::partition::{Cursor, Partition};
use crate::report::{Report, TopicLag};
use crate::topic::{NEEDS_IDS, check_identity, identity, is_selected, settings};

const TOPICS_PER_REQUEST: usize = 500;
const TOPIC_RESOURCE: i8 = 2;

type Copies = BTreeMap<String, pb::FollowedTopic>;
type Settings = BTreeMap<String, String>;

impl Follower {
    /// Returns the partitions of all topics that can be copied.
    pub(super) async fn prepare(
        &mut self,
        metadata: &Metadata,
        is_refresh: bool,
        report: &mut Report,
    ) -> Result<Vec<Task>> {
        let cluster = metadata.cluster_id.as_deref().unwrap_or_default();
        let topics = self.select(metadata, report);
        let mut copies = self.copies(&Vec::from_iter(topics.keys().copied())).await?;
        let mut failures = BTreeMap::new();
        let mut due = Vec::new();
        for (&name, topic) in &topics {
            let is_stale = is_refresh || !self.settings.contains_key(name);
            let is_due = |it: &pb::FollowedTopic| {
                it.is_followed && (is_stale || it.partitions.len() < topic.partitions.len())
            };
            match check_topic(cluster, topic, copies.get(name)) {
                Ok(()) => due.extend(copies.get(name).is_none_or(is_due).then_some(name)),
                Err(failure) => _ = failures.insert(name, failure),
            }
        }
        for names in due.chunks(TOPICS_PER_REQUEST) {
            let described = self.describe(names).await?;
            for &name in names {
                let found = described.results.iter().find(|it| it.resource_name == name);
                match self.declare(cluster, topics[name], copies.get(name), found).await {
                    Ok(omitted) => report.warnings.extend(
                        omitted.iter().map(|why| format!("topic {name}: a setting is not copied: {why}")),
                    ),
                    Err(failure) => _ = failures.insert(name, failure),
                }
            }
            copies.extend(self.copies(names).await?);
        }
        self.settings.retain(|name, _| topics.contains_key(name.as_str()));
        let mut tasks = Vec::new();
        for (name, topic) in topics {
            let copy = copies.get(name).ok_or_else(|| Failure::transient("it has been deleted here"));
            let checked =
                failures.remove(name).map_or_else(|| check_topic(cluster, topic, copies.get(name)), Err);
            let settings = self.settings.get(name);
            match checked.and(copy).and_then(|copy| Ok((copy.id, self.tasks(topic, copy, settings)?))) {
                Ok((id, more)) => {
                    let lag =
                        TopicLag { id, partitions: more.len() as u32, lag: Some(0), is_unstable: false };
                    report.topics.insert(name.into(), lag);
                    tasks.extend(more);
                }
                Err(failure) => _ = report.failures.insert(failure.about(format!("topic {name}"))),
            }
        }
        Ok(tasks)
    }

    fn select<'m>(
        &self,
        metadata: &'m Metadata,
        report: &mut Report,
    ) -> BTreeMap<&'m str, &'m ResponseTopic> {
        let patterns = &self.options.patterns;
        let all = metadata
            .topics
            .iter()
            .filter(|it| !it.is_internal)
            .filter_map(|it| Some((it.name.as_deref()?, it)));
        let topics = BTreeMap::from_iter(all.filter(|(name, _)| is_selected(patterns, name)));
        for name in patterns.iter().filter(|it| !it.ends_with('*') && !topics.contains_key(it.as_str())) {
            report
                .failures
                .insert(Failure::permanent(format!("the source has no topic {name}, or hides it")));
        }
        if topics.is_empty() && report.failures.is_empty() {
            report.failures.insert(Failure::permanent("the source has no such topics, or hides them"));
        }
        for name in self.settings.keys().filter(|name| !topics.contains_key(name.as_str())) {
            report
                .warnings
                .push(format!("topic {name} is gone from the source: delete or unfollow its copy"));
        }
        topics
    }

    async fn copies(&self, names: &[&str]) -> Result<Copies> {
        let mut copies = Copies::new();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            let request =
                pb::TopicFollowStatusRequest { names: names.iter().map(|it| (*it).into()).collect() };
            copies.extend(
                self.client
                    .read(&request)
                    .await
                    .map_err(of_call)?
                    .topics
                    .into_iter()
                    .map(|it| (it.name.clone(), it)),
            );
        }
        Ok(copies)
    }

    async fn describe(&self, names: &[&str]) -> Result<describe_configs::Response> {
        let resource = |name: &&str| describe_configs::RequestResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (*name).into(),
            configuration_keys: None,
        };
        let request = describe_configs::Request {
            resources: names.iter().map(resource).collect(),
            ..Default::default()
        };
        self.source.call_at(&self.source.contact, 4, &request).await
    }

    /// Creates or updates a copy, unless it is up to date. Returns why settings were left out.
    async fn declare(
        &mut self,
        cluster: &str,
        topic: &ResponseTopic,
        copy: Option<&pb::FollowedTopic>,
        described: Option<&describe_configs::ResponseResult>,
    ) -> Result<Vec<String>> {
        let described =
            described.ok_or_else(|| Failure::transient("the source has not sent its settings"))?;
        check(described.error)?;
        let name = &described.resource_name;
        let wanted = settings(&described.configs).map_err(Failure::permanent)?;
        let has_partitions = copy.is_some_and(|it| it.partitions.len() >= topic.partitions.len());
        if has_partitions && self.settings.get(name) == Some(&wanted) {
            return Ok(Vec::new());
        }
        let setting = |(name, value)| pb::TopicSetting { name, value, is_default: false };
        let request = pb::TopicFollowRequest {
            name: name.clone(),
            source: identity(cluster, topic.topic_id),
            partitions: topic.partitions.len() as u32,
            settings: wanted.clone().into_iter().map(setting).collect(),
        };
        let mut omitted = self.client.read(&request).await.map_err(of_call)?.omitted;
        // The member has named the promises that it has lowered.
        let limits = wanted.iter().filter(|(name, _)| !settings::Settings::PROMISES.contains(&name.as_str()));
        omitted.extend(limits.filter_map(|(name, value)| {
            Some(format!("{name} is {} here, not {value}", true_value(name, value)?))
        }));
        self.settings.insert(name.clone(), wanted);
        Ok(omitted)
    }

    fn tasks(
        &self,
        topic: &ResponseTopic,
        copy: &pb::FollowedTopic,
        settings: Option<&Settings>,
    ) -> Result<Vec<Task>> {
        let setting = |name: &str| settings.and_then(|it| it.get(name)).map_or("", String::as_str);
        let is_compacted = words(setting("cleanup.policy")).any(|word| word == "compact");
        let tombstones_ms = is_compacted.then(|| setting("delete.retention.ms").parse().unwrap_or(u64::MAX));
        let mut tasks = Vec::new();
        for partition in &topic.partitions {
            let here = copy.partitions.get(partition.index as usize);
            let here = here.ok_or_else(|| Failure::permanent("it has more partitions in the source"))?;
            let cursor = Cursor::decode(here.cursor.clone());
            let cursor = cursor.filter(|it| !copy.is_followed || it.end_offset == here.end_offset);
            let foreign = || Failure::permanent("it has records of its own: run `quorate topic unfollow`");
            let state = Partition {
                start_offset: here.start_offset,
                cursor: cursor.ok_or_else(foreign)?,
                tombstones_ms,
                accepts_loss: self.options.accepts_loss,
                ..Partition::default()
            };
            tasks.push(Task {
                key: (copy.id, partition.index as u32),
                topic: copy.name.clone(),
                uuid: topic.topic_id,
                leader: (partition.leader_id, partition.leader_epoch),
                state,
                is_followed: copy.is_followed,
                stable_offset: here.stable_offset,
                goal: None,
                is_overtaken: false,
                failure: (!here.answers)
                    .then(|| Failure::transient("a shard does not answer: see `quorate status`")),
            });
        }
        Ok(tasks)
    }
}

fn check_topic(cluster: &str, topic: &ResponseTopic, copy: Option<&pb::FollowedTopic>) -> Result<()> {
    check(topic.error)?;
    if topic.topic_id == 0 {
        return Err(Failure::permanent(NEEDS_IDS));
    }
    copy.map_or(Ok(()), |it| check_identity(&it.source, cluster, topic.topic_id).map_err(Failure::permanent))
}
