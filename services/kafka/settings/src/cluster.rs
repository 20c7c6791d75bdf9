//! Kafka's broker settings. They hold for the whole cluster, like Kafka's defaults of all brokers (KIP-226).
//!
//! A setting that is not listed here is refused, and so is a value that would not hold. Replicas apply sweeps
//! by the defaults of the three expiry times, so changing one of those needs a new level.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};

use quorate_protocol::layout;

use super::Values::{self, Boolean, Int, ListOf, Long, OneOf};
use super::{Edit, Setting, setting, true_value};
use crate::{MAX_MEMBERS, MAX_OFFSET_METADATA_BYTES, MAX_PARTITIONS};

/// Unless this setting is set, offsets never expire. Its default says so with the highest value that Kafka's
/// tools can parse. Below level 8, they expire after seven days instead.
pub const OFFSET_RETENTION: &str = "offsets.retention.minutes";

/// The settings that give topics no default, or that differ from the topic's in unit or default. An empty
/// default stands for Kafka's null.
const OWN: &[Setting] = &[
    setting("auto.create.topics.enable", "true", Boolean),
    setting("delete.topic.enable", "true", Boolean),
    setting("fetch.max.bytes", "57671680", Int(1024)),
    setting("group.consumer.assignment.interval.ms", "1000", Int(0)),
    setting("group.consumer.assignors", "uniform,range", ListOf(&["uniform", "range"])),
    setting("group.consumer.heartbeat.interval.ms", "5000", Int(1)),
    setting("group.consumer.max.assignment.interval.ms", "15000", Int(0)),
    setting("group.consumer.max.heartbeat.interval.ms", "15000", Int(1)),
    setting("group.consumer.max.session.timeout.ms", "60000", Int(1)),
    setting("group.consumer.max.size", "2000", Int(1)),
    setting("group.consumer.migration.policy", "bidirectional", MIGRATION_POLICIES),
    setting("group.consumer.min.assignment.interval.ms", "0", Int(0)),
    setting("group.consumer.min.heartbeat.interval.ms", "5000", Int(1)),
    setting("group.consumer.min.session.timeout.ms", "45000", Int(1)),
    setting("group.consumer.session.timeout.ms", "45000", Int(1)),
    setting("group.initial.rebalance.delay.ms", "500", Int(0)),
    setting("group.max.session.timeout.ms", "1800000", Int(1)),
    setting("group.max.size", "2000", Int(1)),
    setting("group.min.session.timeout.ms", "6000", Int(1)),
    setting("log.flush.interval.ms", "", Long(0)),
    setting("log.retention.hours", "168", Int(-1)),
    setting("log.retention.minutes", "", Int(-1)),
    setting("log.retention.ms", "", Long(-1)),
    setting("log.roll.hours", "168", Int(1)),
    setting("log.roll.ms", "", Long(1)),
    setting("num.partitions", "1", Int(1)),
    setting("offset.metadata.max.bytes", "4096", Int(0)),
    setting(OFFSET_RETENTION, "2147483647", Int(1)),
    setting("producer.id.expiration.ms", "86400000", Int(1)),
    setting("transaction.max.timeout.ms", "900000", Int(1)),
    setting("transactional.id.expiration.ms", "604800000", Int(1)),
];

const MIGRATION_POLICIES: Values = OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]);

/// Each topic setting with the broker settings from which it inherits. The first one that is set counts.
pub const SYNONYMS: &[(&str, &[&str])] = &[
    ("cleanup.policy", &["log.cleanup.policy"]),
    ("compression.gzip.level", &["compression.gzip.level"]),
    ("compression.lz4.level", &["compression.lz4.level"]),
    ("compression.type", &["compression.type"]),
    ("compression.zstd.level", &["compression.zstd.level"]),
    ("delete.retention.ms", &["log.cleaner.delete.retention.ms"]),
    ("flush.messages", &["log.flush.interval.messages"]),
    ("flush.ms", &["log.flush.interval.ms"]),
    ("max.compaction.lag.ms", &["log.cleaner.max.compaction.lag.ms"]),
    ("max.decompressed.message.bytes", &["max.decompressed.message.bytes"]),
    ("max.message.bytes", &["message.max.bytes"]),
    ("message.timestamp.after.max.ms", &["log.message.timestamp.after.max.ms"]),
    ("message.timestamp.before.max.ms", &["log.message.timestamp.before.max.ms"]),
    ("message.timestamp.type", &["log.message.timestamp.type"]),
    ("min.cleanable.dirty.ratio", &["log.cleaner.min.cleanable.ratio"]),
    ("min.compaction.lag.ms", &["log.cleaner.min.compaction.lag.ms"]),
    ("min.insync.replicas", &["min.insync.replicas"]),
    ("retention.bytes", &["log.retention.bytes"]),
    ("retention.ms", &["log.retention.ms", "log.retention.minutes", "log.retention.hours"]),
    ("segment.bytes", &["log.segment.bytes"]),
    ("segment.ms", &["log.roll.ms", "log.roll.hours"]),
    ("unclean.leader.election.enable", &["unclean.leader.election.enable"]),
];

const MAXIMA: [(&str, u64); 4] = [
    ("group.consumer.max.size", MAX_MEMBERS as u64),
    ("group.max.size", MAX_MEMBERS as u64),
    ("num.partitions", MAX_PARTITIONS as u64),
    ("offset.metadata.max.bytes", MAX_OFFSET_METADATA_BYTES as u64),
];

/// The first setting of each pair must not exceed the second.
const ORDERED: [(&str, &str); 8] = [
    ("group.consumer.min.assignment.interval.ms", "group.consumer.assignment.interval.ms"),
    ("group.consumer.assignment.interval.ms", "group.consumer.max.assignment.interval.ms"),
    ("group.consumer.min.heartbeat.interval.ms", "group.consumer.heartbeat.interval.ms"),
    ("group.consumer.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms"),
    ("group.consumer.min.session.timeout.ms", "group.consumer.session.timeout.ms"),
    ("group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms"),
    ("group.min.session.timeout.ms", "group.max.session.timeout.ms"),
    ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
];

/// Returns all settings that can be changed.
pub fn all() -> impl Iterator<Item = Setting> {
    let alike = SYNONYMS.iter().filter(|(_, names)| OWN.iter().all(|own| own.name != names[0]));
    let alike = alike.filter_map(|(topic, names)| Some(Setting { name: names[0], ..*super::find(topic)? }));
    OWN.iter().copied().chain(alike)
}

pub fn find(name: &str) -> Option<Setting> {
    all().find(|setting| setting.name == name)
}

/// The broker settings that have been set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSettings {
    /// The number of changes so far.
    pub version: u64,
    values: BTreeMap<String, String>,
}

impl ClusterSettings {
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (&name[..], &value[..]))
    }

    pub fn is_set(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Returns the value of a setting or its default, or the empty string if it has neither.
    pub fn get(&self, name: &str) -> &str {
        self.values.get(name).map_or_else(|| find(name).map_or("", |it| it.default), String::as_str)
    }

    /// Returns the value of a numeric setting. A negative one means "no limit", and gives `u64::MAX`.
    pub fn number(&self, name: &str) -> u64 {
        self.get(name).parse().unwrap_or(u64::MAX)
    }

    pub fn can_delete_topics(&self) -> bool {
        self.get("delete.topic.enable") == "true"
    }

    pub fn default_partitions(&self) -> u32 {
        self.number("num.partitions") as u32
    }

    /// Returns [`OFFSET_RETENTION`] if it is set.
    pub fn offset_expiry_ms(&self) -> Option<u64> {
        self.is_set(OFFSET_RETENTION).then(|| self.number(OFFSET_RETENTION).saturating_mul(60_000))
    }

    /// Returns the next version. If `is_replacing`, the settings without an edit return to their defaults.
    ///
    /// # Errors
    /// Returns a message that names a setting and what it accepts.
    pub fn edited(&self, edits: &[(String, Edit)], is_replacing: bool) -> Result<Self, String> {
        let mut new = if is_replacing { Self::default() } else { self.clone() };
        new.version = self.version + 1;
        for (name, edit) in edits {
            if *edit == Edit::Reset {
                new.values.remove(name);
                continue;
            }
            let unknown = || format!("the cluster has no setting `{name:.100}`, so it would have no effect");
            let setting = find(name).ok_or_else(unknown)?;
            if !matches!((edit, setting.values), (Edit::Set(_), _) | (_, ListOf(_))) {
                return Err(format!("{name} is not a list"));
            }
            let value = setting.edited(new.get(name), edit);
            setting.check(&value)?;
            new.values.insert(name.clone(), value);
        }
        new.check().map(|()| new)
    }

    fn check(&self) -> Result<(), String> {
        if let Some((name, most)) = MAXIMA.iter().find(|(name, most)| self.number(name) > *most) {
            return Err(format!("{name} can be at most {most}"));
        }
        if let Some((low, high)) = ORDERED.iter().find(|(low, high)| self.number(low) > self.number(high)) {
            return Err(format!("{low} ({}) must not exceed {high} ({})", self.get(low), self.get(high)));
        }
        let [interval, timeout] =
            ["group.consumer.heartbeat.interval.ms", "group.consumer.session.timeout.ms"];
        if self.number(interval) >= self.number(timeout) {
            return Err(format!("{interval} must be less than {timeout}"));
        }
        if self.get("group.consumer.assignors").is_empty() {
            return Err("group.consumer.assignors must not be empty".into());
        }
        for (topic, names) in SYNONYMS {
            for name in names.iter().filter(|name| self.is_set(name)) {
                if let Some(value) = true_value(topic, self.get(name)) {
                    return Err(format!("{name} cannot be {}: {value} would hold instead", self.get(name)));
                }
                if *topic == "retention.ms" && self.number(name) == 0 {
                    return Err(format!("{name} must be at least 1, or -1 to keep all records"));
                }
            }
        }
        Ok(())
    }

    /// Returns the defaults that have been set for topics, in the names and units of topic settings.
    pub fn topic_defaults(&self) -> BTreeMap<String, String> {
        let defaults = SYNONYMS.iter().filter_map(|(topic, names)| {
            let (name, value) = names.iter().find_map(|name| self.values.get_key_value(*name))?;
            let value = match (name.rsplit('.').next(), value.parse::<u32>().map(u64::from)) {
                (Some("hours"), Ok(hours)) => (hours * 3_600_000).to_string(),
                (Some("minutes"), Ok(minutes)) => (minutes * 60_000).to_string(),
                _ => value.clone(),
            };
            Some((String::from(*topic), value))
        });
        defaults.collect()
    }
}

layout!(struct ClusterSettings { version, values });
