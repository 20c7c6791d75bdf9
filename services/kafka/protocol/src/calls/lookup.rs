//! Finds the topics and partitions that a request names, and checks the caller's right to them.

use std::sync::Arc;

use quorate_streams::{Catalog, PartitionId, Topic};

use super::Call;
use crate::code::Code;
use crate::rights::Right;

/// Names a topic by its name or, in later versions of some calls, by its UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key<'a> {
    Name(&'a str),
    Uuid(u128),
}

impl<'a> Key<'a> {
    /// Returns `uuid` as the key, or `name` if `uuid` is 0, as it is in message versions that use names.
    pub fn of(name: &'a str, uuid: u128) -> Self {
        if uuid == 0 { Key::Name(name) } else { Key::Uuid(uuid) }
    }

    fn find(self, catalog: &Catalog) -> Option<&Arc<Topic>> {
        match self {
            Key::Name(name) => catalog.topic(name),
            Key::Uuid(uuid) => catalog.by_uuid(uuid),
        }
    }

    /// Returns the error code to report if no topic has this name or UUID.
    pub fn unknown(self) -> Code {
        match self {
            Key::Name(_) => Code::UNKNOWN_TOPIC_OR_PARTITION,
            Key::Uuid(_) => Code::UNKNOWN_TOPIC_ID,
        }
    }
}

/// The catalog as one request sees it.
pub(super) struct Topics<'a> {
    call: &'a Call<'a>,
    pub catalog: Arc<Catalog>,
    /// The catalog was read linearizably, so a topic that it lacks does not exist.
    pub is_confirmed: bool,
}

impl Call<'_> {
    /// Reads the catalog linearizably if a majority answers soon, and otherwise takes this member's copy.
    pub(super) async fn recent_topics(&self) -> Topics<'_> {
        let streams = &self.service.streams;
        let (catalog, is_confirmed) = match self.rights.is_known() {
            true => streams.recent_catalog().await.unwrap_or_default(),
            false => (streams.known_catalog().unwrap_or_default(), true),
        };
        Topics { call: self, catalog, is_confirmed }
    }

    /// Like `recent_topics`, but waits for a majority as long as a change of the catalog would.
    pub(super) async fn current_topics(&self) -> Topics<'_> {
        let known = self.recent_topics().await;
        if !known.is_confirmed
            && let Ok(catalog) = self.service.streams.catalog().await
        {
            return Topics { call: self, catalog, is_confirmed: true };
        }
        known
    }

    /// Uses the local copy of the catalog if it has all these partitions. Otherwise calls `recent_topics`.
    pub(super) async fn topics_with(&self, partitions: Vec<(Key<'_>, i32)>) -> Topics<'_> {
        let has_all = |catalog: &Arc<Catalog>| {
            let has = |(key, index): &(Key<'_>, i32)| {
                key.find(catalog).is_some_and(|topic| i64::from(*index) < topic.partitions.into())
            };
            partitions.iter().all(has)
        };
        match self.service.streams.known_catalog().filter(has_all) {
            Some(catalog) => Topics { call: self, catalog, is_confirmed: false },
            None => self.recent_topics().await,
        }
    }
}

impl Topics<'_> {
    fn missing(&self, code: Code) -> Code {
        if self.is_confirmed { code } else { Code::NOT_LEADER_OR_FOLLOWER }
    }

    /// Looks up a topic, and checks that the caller has `right` for it. A caller without that right gets the
    /// same error for a name whether or not the topic exists.
    pub fn topic(&self, key: Key<'_>, right: Right) -> Result<&Arc<Topic>, Code> {
        let topic = key.find(&self.catalog);
        let name = if let Key::Name(name) = key { Some(name) } else { topic.map(|topic| &*topic.name) };
        if name.is_some_and(|name| !self.call.rights.has(right, name)) {
            return Err(Code::TOPIC_AUTHORIZATION_FAILED);
        }
        topic.ok_or(self.missing(key.unknown()))
    }

    /// Returns a topic that the caller may delete. That includes a topic whose restore has not finished.
    pub fn deletable(&self, key: Key<'_>) -> Result<&Arc<Topic>, Code> {
        self.topic(key, Right::Manage).or_else(|code| match key {
            Key::Name(name) if code == key.unknown() => self.catalog.unfinished(name).ok_or(code),
            _ => Err(code),
        })
    }

    /// Returns the shard number and the id of a partition. `topic` is the result of [`Self::topic`].
    pub fn partition(&self, topic: Result<&Arc<Topic>, Code>, index: i32) -> Result<(u8, PartitionId), Code> {
        let index = u32::try_from(index).map_err(|_| Code::UNKNOWN_TOPIC_OR_PARTITION);
        topic?.partition(index?).ok_or(self.missing(Code::UNKNOWN_TOPIC_OR_PARTITION))
    }
}

/// Runs `act` on the items that have not been refused. Returns, in the order of all items, each item's
/// refusal or its result.
pub(super) async fn on_accepted<T, R, E: From<Code>, F: Future<Output = Vec<Result<R, E>>>>(
    items: Vec<Result<T, E>>,
    act: impl FnOnce(Vec<T>) -> F,
) -> Vec<Result<R, E>> {
    let mut accepted = Vec::new();
    let refusals: Vec<Result<(), E>> =
        items.into_iter().map(|item| item.map(|it| accepted.push(it))).collect();
    let mut results = if accepted.is_empty() { Vec::new() } else { act(accepted).await }.into_iter();
    let mut next = || results.next().unwrap_or_else(|| Err(Code::UNKNOWN_SERVER_ERROR.into()));
    refusals.into_iter().map(|refusal| refusal.and_then(|()| next())).collect()
}

/// Converts the error of each result.
pub(super) fn map_errors<R, E, F>(results: Vec<Result<R, E>>, convert: fn(E) -> F) -> Vec<Result<R, F>> {
    results.into_iter().map(|result| result.map_err(convert)).collect()
}

/// Returns the Kafka error code for `result`, which is `Code::NONE` on success.
pub(super) fn code_of<R>(result: &Result<R, Code>) -> Code {
    result.as_ref().err().copied().unwrap_or_default()
}
