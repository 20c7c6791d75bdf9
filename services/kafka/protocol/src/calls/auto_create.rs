//! Creates the topics that a `Metadata` request asks for.
//!
//! The answer has no field for a message, and producers give up only on two codes: an invalid name, and a
//! missing right. They would retry `POLICY_VIOLATION` until their timeout. So a topic that exceeds a limit of
//! partitions is reported as not authorized, and the member's log has the cause.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use quorate_streams::{Error, NewTopic, check_new_topic_name};

use super::Call;
use super::lookup::{Key, Topics};
use crate::code::Code;
use crate::rights::Right;

/// The maximum number of topics that one request creates. Clients ask again for the others.
const MAX_CREATED: usize = 1_000;

const WARNING_INTERVAL_MS: u64 = 10_000;

impl Call<'_> {
    /// Creates the missing topics in `keys` that the caller may create. Returns those that were tried, each
    /// with a code if trying again would be in vain.
    pub(super) async fn create_missing<'k>(
        &self,
        known: &Topics<'_>,
        keys: Vec<Key<'k>>,
    ) -> BTreeMap<Key<'k>, Option<Code>> {
        let mut tried = BTreeMap::new();
        let mut names = Vec::new();
        let mut topics = Vec::new();
        for key in keys {
            let Key::Name(name) = key else { continue };
            let is_missing = known.topic(key, Right::Produce) == Err(Code::UNKNOWN_TOPIC_OR_PARTITION);
            if !is_missing || !self.rights.has(Right::Create, name) || names.len() == MAX_CREATED {
                continue;
            }
            let partitions = known.catalog.settings.default_partitions();
            let topic = NewTopic { name: name.into(), partitions, settings: Default::default() };
            if check_new_topic_name(name).is_err() {
                tried.insert(key, Some(Code::INVALID_TOPIC_EXCEPTION));
            } else if let Err(error) = known.catalog.check_create(&topic) {
                tried.insert(key, self.final_code(name, error));
            } else {
                names.push(name);
                topics.push(topic);
            }
        }
        if topics.is_empty() {
            return tried;
        }
        let results = self.service.streams.create_topics(topics).await;
        for (name, result) in names.into_iter().zip(results) {
            let code = result.map_or_else(Code::of, |()| Code::NONE);
            self.record("topic create", &format!("{name} on first use"), code);
            tried.insert(Key::Name(name), result.err().and_then(|error| self.final_code(name, error)));
        }
        tried
    }

    fn final_code(&self, name: &str, error: Error) -> Option<Code> {
        if !matches!(error, Error::PartitionQuotaExceeded | Error::TooManyPartitions) {
            return None;
        }
        let now_ms = self.service.streams.volumes().now_ms();
        if now_ms >= self.service.next_creation_warning_ms.load(Ordering::Relaxed) {
            self.service.next_creation_warning_ms.store(now_ms + WARNING_INTERVAL_MS, Ordering::Relaxed);
            tracing::warn!("topic {name} is not created on first use: {error}");
        }
        Some(Code::TOPIC_AUTHORIZATION_FAILED)
    }
}
