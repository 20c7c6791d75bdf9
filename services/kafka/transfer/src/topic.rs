//! Decides which topics are copied, and with which settings.

use std::collections::BTreeMap;

use quorate_kafka::messages::describe_configs::ResponseConfig;

/// The settings whose effect a client sees. They are copied even if the topic only inherits them, because the
/// defaults of the two clusters may differ.
const VISIBLE: [&str; 12] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// Kafka before 3.6 has only this limit for timestamps.
const DIFFERENCE: &str = "message.timestamp.difference.max.ms";

/// The `config_source` of a setting that is set on the topic itself.
const OF_TOPIC: i8 = 1;

/// Before Kafka 2.8 topics have no ids, and before 3.1 a fetch cannot name them. Records are no substitute,
/// since retention and compaction remove those that could be compared.
pub(crate) const NEEDS_IDS: &str = "the source does not serve topics by their ids, so a topic that is created \
    again could be taken for the old one: upgrade the source to Kafka 3.1 or later";

/// Returns true if a pattern is the name, or a prefix of it followed by `*`.
pub(crate) fn is_named(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|it| it.strip_suffix('*').map_or(it == name, |prefix| name.starts_with(prefix)))
}

/// Returns true if a pattern is the name, or a prefix of it followed by `*`. No patterns select all topics
/// but those that begin with `__`, which by convention belong to the brokers.
pub fn is_selected(patterns: &[String], name: &str) -> bool {
    if patterns.is_empty() { !name.starts_with("__") } else { is_named(patterns, name) }
}

/// Returns the text by which a topic remembers its source.
pub fn identity(cluster_id: &str, topic_id: u128) -> String {
    format!("{cluster_id}/{topic_id:x}")
}

/// Checks that a topic whose stored [`identity`] is `stored` is a copy of this one of the source.
///
/// # Errors
/// Says how they differ.
pub fn check_identity(stored: &str, cluster_id: &str, topic_id: u128) -> Result<(), &'static str> {
    match stored.rsplit_once('/') {
        None => Err("it exists here, and is not a copy: delete it here, or name only the other topics"),
        Some((cluster, _)) if cluster != cluster_id => Err("it is a copy from another cluster"),
        Some((_, "0")) => Err("it was copied without a topic id: delete it here to copy it anew"),
        Some(_) if stored == identity(cluster_id, topic_id) => Ok(()),
        Some(_) => Err("the source has deleted it and created it again: delete it here to copy it anew"),
    }
}

/// Returns the settings for the copy of a topic.
///
/// # Errors
/// Fails if the source does not say how long it keeps records.
pub fn settings(configs: &[ResponseConfig]) -> Result<BTreeMap<String, String>, String> {
    let is_copied = |it: &&ResponseConfig| {
        let is_own = it.config_source == OF_TOPIC && !it.name.ends_with(".throttled.replicas");
        is_own || VISIBLE.contains(&&*it.name) || it.name == DIFFERENCE
    };
    let copied = configs.iter().filter(is_copied);
    let mut all = BTreeMap::from_iter(copied.filter_map(|it| Some((it.name.clone(), it.value.clone()?))));
    if let Some(difference) = all.remove(DIFFERENCE) {
        for side in ["before", "after"] {
            let value = all.entry(format!("message.timestamp.{side}.max.ms")).or_insert(difference.clone());
            if value.parse() == Ok(i64::MAX) {
                value.clone_from(&difference);
            }
        }
    }
    if let Some(unlimited) = all.get_mut("retention.ms").filter(|it| it.starts_with('-')) {
        *unlimited = "-1".into();
    }
    match ["cleanup.policy", "retention.ms"].into_iter().find(|name| !all.contains_key(*name)) {
        Some(name) => Err(format!("the source does not report its {name}")),
        None => Ok(all),
    }
}
