//! `CreateTopics`, `DeleteTopics` and `CreatePartitions`.
//!
//! A topic has as many replicas as the shards have. A replication factor or an assignment that asks for more
//! is refused, and one that asks for fewer is ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_streams::settings::{self, Edit};
use quorate_streams::{CatalogChange, Error, NewTopic, Topic, check_new_topic_name};

use super::Call;
use super::configs::source_of;
use super::lookup::{Key, Topics, map_errors, on_accepted};
use crate::code::{Code, Refusal, report};
use crate::messages::{create_partitions, create_topics, delete_topics};
use crate::rights::Right;

/// To bound its size, a `CreateTopics` response lists the settings of at most this many topics.
const MAX_DESCRIBED: usize = 2_000;

/// Returns a function that refuses a key if it occurs more than once in `keys`.
pub(super) fn refuse_duplicates<K: Ord>(keys: impl Iterator<Item = K>) -> impl Fn(K) -> Result<(), Refusal> {
    let mut counts = BTreeMap::new();
    keys.for_each(|key| *counts.entry(key).or_insert(0) += 1);
    move |key| match counts.get(&key) {
        Some(2..) => Err(Refusal::new(Code::INVALID_REQUEST, "the request names this more than once")),
        _ => Ok(()),
    }
}

/// Removes the items that have the same key as an earlier one.
pub(super) fn keep_first<T, K: Ord>(items: &mut Vec<T>, key: impl Fn(&T) -> K) {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(key(item)));
}

/// Returns the number of partitions that a new topic is to have.
fn partitions_of(known: &Topics<'_>, asked: &create_topics::RequestTopic) -> Result<u32, Refusal> {
    let assigned = BTreeSet::from_iter(asked.assignments.iter().map(|it| it.index));
    match (asked.num_partitions, asked.assignments.len()) {
        (-1, 0) if !known.is_confirmed => Err(Error::Unavailable.into()),
        (-1, 0) => Ok(known.catalog.settings.default_partitions()),
        (count @ 1.., 0) => Ok(count as u32),
        (_, 0) => Err(Refusal::new(Code::INVALID_PARTITIONS, "a topic needs at least one partition")),
        (count, _) if count != -1 || asked.replication_factor != -1 => {
            let why = "with assignments, the number of partitions and the replication factor must be -1";
            Err(Refusal::new(Code::INVALID_REQUEST, why))
        }
        (_, count) if assigned.into_iter().eq(0..count as i32) => Ok(count as u32),
        _ => Err(wrong_assignments()),
    }
}

fn wrong_assignments() -> Refusal {
    Refusal::new(Code::INVALID_REPLICA_ASSIGNMENT, "each new partition needs exactly one assignment")
}

/// Refuses assignments that name more replicas than a partition gets.
fn check_assigned(mut counts: impl Iterator<Item = usize>, replicas: u32) -> Result<(), Refusal> {
    if counts.all(|count| count <= replicas as usize) {
        return Ok(());
    }
    let why = format!("an assignment can name at most {replicas} of the brokers: see `quorate replicas`");
    Err(Refusal::new(Code::INVALID_REPLICA_ASSIGNMENT, why))
}

impl Call<'_> {
    /// Applies the `Ok` items of `changes` to the catalog, unless `only_validates` is set.
    pub(super) async fn change_catalog(
        &self,
        changes: Vec<Result<CatalogChange, Refusal>>,
        only_validates: bool,
    ) -> Vec<Result<(), Refusal>> {
        let apply = |changes: Vec<CatalogChange>| async {
            match only_validates {
                true => changes.into_iter().map(|_| Ok(())).collect(),
                false => map_errors(self.service.streams.change_catalog(changes).await, Refusal::from),
            }
        };
        on_accepted(changes, apply).await
    }

    pub(super) async fn create_topics(&self, request: create_topics::Request) -> create_topics::Response {
        use create_topics::{Response, ResponseConfig, ResponseTopic};
        let streams = &self.service.streams;
        let known = self.current_topics().await;
        let once = refuse_duplicates(request.topics.iter().map(|topic| &*topic.name));
        let checked: Vec<_> =
            request.topics.iter().map(|it| once(&it.name).and(self.new_topic(&known, it))).collect();
        let create = |topics: Vec<NewTopic>| async {
            match request.validate_only {
                true => topics.into_iter().map(|_| Ok(())).collect(),
                false => map_errors(streams.create_topics(topics).await, Refusal::from),
            }
        };
        let results = on_accepted(checked.clone(), create).await;
        let catalog = self.recent_topics().await.catalog;
        let replicas = streams.replication_factor();
        let mut response = Response::default();
        for ((asked, new), result) in request.topics.iter().zip(checked).zip(results) {
            let (error, message) = report(result);
            if let (Ok(new), false) = (&new, request.validate_only) {
                self.record("topic create", &format!("{} partitions={}", new.name, new.partitions), error);
            }
            let mut answer = ResponseTopic { name: asked.name.clone(), error, message, ..Default::default() };
            answer.configs = Some(Vec::new());
            if let (Ok(new), Code::NONE) = (new, error) {
                answer.topic_id = catalog.topic(&new.name).map_or(0, |topic| topic.uuid());
                answer.num_partitions = new.partitions as i32;
                answer.replication_factor = replicas as i16;
                let listed = settings::ALL.iter().filter(|_| response.topics.len() < MAX_DESCRIBED);
                let configs = listed.map(|setting| ResponseConfig {
                    name: setting.name.into(),
                    value: Some(new.settings.reported(setting.name, replicas)),
                    config_source: source_of(&new.settings, setting.name),
                    ..ResponseConfig::default()
                });
                answer.configs = Some(configs.collect());
            }
            response.topics.push(answer);
        }
        keep_first(&mut response.topics, |topic| topic.name.clone());
        response
    }

    fn new_topic(
        &self,
        known: &Topics<'_>,
        asked: &create_topics::RequestTopic,
    ) -> Result<NewTopic, Refusal> {
        if !self.rights.has(Right::Create, &asked.name) {
            return Err(Code::TOPIC_AUTHORIZATION_FAILED.into());
        }
        // Applications create their topics at each start and ignore `TopicExists`, so check for it first.
        if known.is_confirmed && known.catalog.topic(&asked.name).is_some() {
            return Err(Error::TopicExists.into());
        }
        check_new_topic_name(&asked.name).map_err(|why| Refusal::new(Code::INVALID_TOPIC_EXCEPTION, why))?;
        let mut settings = known.catalog.topic_defaults();
        for config in &asked.configs {
            let value = config.value.as_deref().ok_or_else(|| format!("{:.100} has no value", config.name));
            let checked = value.and_then(|value| settings::check(&config.name, value).map(|()| value));
            let value = checked.map_err(|why| Refusal::new(Code::INVALID_CONFIG, why))?;
            settings.edit(&config.name, &Edit::Set(value.into()));
        }
        let most = self.service.streams.replication_factor();
        settings
            .check_promises(|name| asked.configs.iter().any(|it| it.name == name), most)
            .map_err(|why| Refusal::new(Code::INVALID_CONFIG, why))?;
        if asked.replication_factor != -1 && !(1..=most as i16).contains(&asked.replication_factor) {
            let why =
                format!("the replication factor must be -1, or from 1 to {most}: see `quorate replicas`");
            return Err(Refusal::new(Code::INVALID_REPLICATION_FACTOR, why));
        }
        check_assigned(asked.assignments.iter().map(|it| it.broker_ids.len()), most)?;
        let topic = NewTopic { name: asked.name.clone(), partitions: partitions_of(known, asked)?, settings };
        match known.catalog.check_create(&topic) {
            Err(error) if known.is_confirmed => Err(error.into()),
            _ => Ok(topic),
        }
    }

    fn check_deletion(&self, known: &Topics<'_>) -> Result<(), Refusal> {
        // Before version 3 of `DeleteTopics`, clients do not know the specific code.
        let code = if self.version() < 3 { Code::INVALID_REQUEST } else { Code::TOPIC_DELETION_DISABLED };
        match known.catalog.settings.can_delete_topics() {
            _ if !known.is_confirmed => Err(Error::Unavailable.into()),
            true => Ok(()),
            false => Err(Refusal::new(code, "the cluster has delete.topic.enable=false")),
        }
    }

    pub(super) async fn delete_topics(&self, request: delete_topics::Request) -> delete_topics::Response {
        use delete_topics::{RequestTopic, Response, ResponseTopic};
        let known = self.current_topics().await;
        let enabled = self.check_deletion(&known);
        let earlier = request.topic_names.into_iter().map(|it| RequestTopic { name: Some(it), topic_id: 0 });
        let asked: Vec<RequestTopic> = earlier.chain(request.topics).collect();
        let once = refuse_duplicates(asked.iter().map(|it| (&it.name, it.topic_id)));
        let found = asked.iter().map(|it| once((&it.name, it.topic_id)).and(find_deletable(&known, it)));
        let found: Vec<_> = found.map(|topic| enabled.clone().and(topic)).collect();
        // Check for duplicates again: a request may list the same topic once by name and once by id.
        let once = refuse_duplicates(found.iter().flatten().map(|topic| topic.id));
        let ids = found.iter().cloned().map(|topic| topic.and_then(|it| once(it.id).map(|()| it.id)));
        let delete = |ids: Vec<_>| async move {
            map_errors(self.service.streams.delete_topics(&ids).await, Refusal::from)
        };
        let results = on_accepted(ids.collect(), delete).await;
        let answers = asked.iter().zip(&found).zip(results).map(|((asked, topic), result)| {
            let (error, message) = report(result);
            topic.iter().for_each(|topic| self.record("topic delete", &topic.name, error));
            match topic {
                Ok(it) => ResponseTopic { name: Some(it.name.clone()), topic_id: it.uuid(), error, message },
                Err(_) => {
                    ResponseTopic { name: asked.name.clone(), topic_id: asked.topic_id, error, message }
                }
            }
        });
        let mut topics: Vec<_> = answers.collect();
        keep_first(&mut topics, |topic| (topic.name.clone(), topic.topic_id));
        Response { topics, ..Response::default() }
    }

    pub(super) async fn create_partitions(
        &self,
        request: create_partitions::Request,
    ) -> create_partitions::Response {
        use create_partitions::{RequestTopic, Response, ResponseResult};
        let known = self.recent_topics().await;
        let once = refuse_duplicates(request.topics.iter().map(|topic| &*topic.name));
        let changes = request.topics.iter().map(|asked| {
            once(&asked.name)?;
            let topic = known.topic(Key::Name(&asked.name), Right::Manage)?;
            let partitions = u32::try_from(asked.count).map_err(|_| Error::PartitionsCannotShrink)?;
            known.catalog.check_grow(topic, partitions)?;
            known.catalog.check_not_followed(topic.id)?;
            if asked.assignments.as_ref().is_some_and(|it| it.len() as u32 != partitions - topic.partitions) {
                return Err(wrong_assignments());
            }
            let counts = asked.assignments.iter().flatten().map(|it| it.broker_ids.len());
            check_assigned(counts, self.service.streams.replication_factor())?;
            Ok(CatalogChange::Grow { topic: topic.id, partitions })
        });
        let results = self.change_catalog(changes.collect(), request.validate_only).await;
        let answer = |(asked, result): (&RequestTopic, _)| {
            let (error, message) = report(result);
            if !request.validate_only {
                self.record("topic set", &format!("{} partitions={}", asked.name, asked.count), error);
            }
            ResponseResult { name: asked.name.clone(), error, message }
        };
        let mut results: Vec<_> = request.topics.iter().zip(results).map(answer).collect();
        keep_first(&mut results, |result| result.name.clone());
        Response { results, ..Response::default() }
    }
}

fn find_deletable<'a>(
    known: &'a Topics<'_>,
    asked: &delete_topics::RequestTopic,
) -> Result<&'a Arc<Topic>, Refusal> {
    match (&asked.name, asked.topic_id) {
        (Some(name), 0) => Ok(known.deletable(Key::Name(name))?),
        (None, uuid @ 1..) => Ok(known.deletable(Key::Uuid(uuid))?),
        _ => Err(Refusal::new(Code::INVALID_REQUEST, "give either the name of a topic or its id")),
    }
}
