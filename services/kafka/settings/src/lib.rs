//! The settings of a topic, under Kafka's names.
//!
//! All of Kafka's settings are known, because frameworks set them automatically. Each one has a method of
//! [`Settings`], or always holds, or tunes Kafka's files, or is [reported](Settings::reported) with the value
//! that holds instead, or is [refused](Settings::check_promises). A setting that a topic lacks is inherited
//! from the [`cluster`].
//!
//! The tests are in `quorate-streams`, which applies the settings.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod cluster;
mod unmet;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

pub use unmet::{majority, true_value};

/// The maximum number of partitions of all topics together.
pub const MAX_PARTITIONS: u32 = 20_000;

/// The maximum size of a batch, whatever the topic's `max.message.bytes` says.
pub const MAX_BATCH_BYTES: usize = 8 << 20;

/// The maximum number of members of one consumer group.
pub const MAX_MEMBERS: usize = 2_000;

/// The maximum length of the text that a consumer commits with an offset.
pub const MAX_OFFSET_METADATA_BYTES: usize = 4_096;

const MAX_VALUE_BYTES: usize = 256;

/// The values that a setting accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    Boolean,
    /// An integer of 32 bits, with this minimum.
    Int(i32),
    /// An integer of 64 bits, with this minimum.
    Long(i64),
    /// A number from 0 to 1.
    Ratio,
    OneOf(&'static [&'static str]),
    /// A comma-separated list of words from this slice. An empty slice allows any word.
    ListOf(&'static [&'static str]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    pub name: &'static str,
    pub default: &'static str,
    pub values: Values,
}

const fn setting(name: &'static str, default: &'static str, values: Values) -> Setting {
    Setting { name, default, values }
}

const NEVER: &str = "9223372036854775807";

/// All settings, ordered by name.
pub const ALL: &[Setting] = {
    use Values::{Boolean, Int, ListOf, Long, OneOf, Ratio};
    &[
        setting("cleanup.policy", "delete", ListOf(&["compact", "delete"])),
        setting("compression.gzip.level", "-1", Int(-1)),
        setting("compression.lz4.level", "9", Int(1)),
        setting(
            "compression.type",
            "producer",
            OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        ),
        setting("compression.zstd.level", "3", Int(-131_072)),
        setting("delete.retention.ms", "86400000", Long(0)),
        setting("errors.deadletterqueue.group.enable", "false", Boolean),
        setting("file.delete.delay.ms", "60000", Long(0)),
        setting("flush.messages", NEVER, Long(1)),
        setting("flush.ms", NEVER, Long(0)),
        setting("follower.replication.throttled.replicas", "", ListOf(&[])),
        setting("index.interval.bytes", "4096", Int(0)),
        setting("leader.replication.throttled.replicas", "", ListOf(&[])),
        setting("local.retention.bytes", "-2", Long(-2)),
        setting("local.retention.ms", "-2", Long(-2)),
        setting("max.compaction.lag.ms", NEVER, Long(1)),
        setting("max.decompressed.message.bytes", "2147483639", Int(1)),
        setting("max.message.bytes", "1048588", Int(0)),
        setting("message.timestamp.after.max.ms", "3600000", Long(0)),
        setting("message.timestamp.before.max.ms", NEVER, Long(0)),
        setting("message.timestamp.type", "CreateTime", OneOf(&["CreateTime", "LogAppendTime"])),
        setting("min.cleanable.dirty.ratio", "0.5", Ratio),
        setting("min.compaction.lag.ms", "0", Long(0)),
        setting("min.insync.replicas", "1", Int(1)),
        setting("preallocate", "false", Boolean),
        setting("remote.copy.lag.bytes", "-1", Long(-1)),
        setting("remote.copy.lag.ms", "0", Long(-1)),
        setting("remote.log.copy.disable", "false", Boolean),
        setting("remote.log.delete.on.disable", "false", Boolean),
        setting("remote.storage.enable", "false", Boolean),
        setting("retention.bytes", "-1", Long(i64::MIN)),
        setting("retention.ms", "604800000", Long(-1)),
        setting("segment.bytes", "1073741824", Int(1 << 20)),
        setting("segment.index.bytes", "10485760", Int(4)),
        setting("segment.jitter.ms", "0", Long(0)),
        setting("segment.ms", "604800000", Long(1)),
        setting("unclean.leader.election.enable", "false", Boolean),
    ]
};

pub fn find(name: &str) -> Option<&'static Setting> {
    ALL.binary_search_by_key(&name, |setting| setting.name).ok().map(|at| &ALL[at])
}

/// Splits a comma-separated value, such as `compact, delete`, into its words.
pub fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}

/// Checks that `name` is a setting and that it accepts `value`.
///
/// # Errors
/// Returns a message that names the setting and what it accepts.
pub fn check(name: &str, value: &str) -> Result<(), String> {
    find(name).ok_or_else(|| format!("a topic has no setting `{name:.100}`"))?.check(value)
}

impl Setting {
    /// Returns the value after an edit, unchecked.
    fn edited(&self, old: &str, edit: &Edit) -> String {
        let old = || words(old);
        match edit {
            Edit::Reset => self.default.into(),
            Edit::Set(value) => canonical(self.values, value.trim()),
            Edit::Append(more) => {
                join(old().chain(words(more).filter(|word| !old().any(|other| other == *word))))
            }
            Edit::Subtract(less) => join(old().filter(|word| !words(less).any(|other| other == *word))),
        }
    }

    fn check(&self, value: &str) -> Result<(), String> {
        let name = self.name;
        let value = value.trim();
        let (is_valid, expected) = match self.values {
            Values::Boolean => {
                (["true", "false"].contains(&&*value.to_ascii_lowercase()), "true or false".into())
            }
            Values::Int(least) => (
                value.parse::<i32>().is_ok_and(|number| number >= least),
                format!("an integer from {least} to {}", i32::MAX),
            ),
            Values::Long(least) => (
                value.parse::<i64>().is_ok_and(|number| number >= least),
                format!("an integer from {least} to {}", i64::MAX),
            ),
            Values::Ratio => {
                (value.parse().is_ok_and(|ratio| (0.0..=1.0).contains(&ratio)), "a number from 0 to 1".into())
            }
            Values::OneOf(allowed) => (allowed.contains(&value), allowed.join(" or ")),
            Values::ListOf([]) => (true, "a list".into()),
            Values::ListOf(allowed) => (
                words(value).all(|word| allowed.contains(&word)),
                format!("a list of {}", allowed.join(" and ")),
            ),
        };
        match is_valid {
            true if value.len() > MAX_VALUE_BYTES => {
                Err(format!("{name} can have at most {MAX_VALUE_BYTES} bytes"))
            }
            true => Ok(()),
            false => Err(format!("{name} must be {expected}, not `{value:.100}`")),
        }
    }
}

/// A change of one setting. It is applied to the value that the setting has when the command is applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    Set(String),
    /// Restores the default.
    Reset,
    /// Adds these comma-separated words to a setting whose value is a list.
    Append(String),
    /// Removes these comma-separated words from a setting whose value is a list.
    Subtract(String),
}

impl Edit {
    /// Checks that the setting `name` accepts this edit.
    ///
    /// # Errors
    /// Returns a message that names the setting and what it accepts.
    pub fn check(&self, name: &str) -> Result<(), String> {
        match (self, find(name)) {
            (Edit::Reset, setting) => check(name, setting.map_or("", |setting| setting.default)),
            (Edit::Set(value), _) | (Edit::Append(value) | Edit::Subtract(value), None) => check(name, value),
            (Edit::Append(words) | Edit::Subtract(words), Some(setting)) => match setting.values {
                Values::ListOf(_) => check(name, words),
                _ => Err(format!("{name} is not a list")),
            },
        }
    }
}

/// The settings of a topic that do not have their default. Each value has passed [`check`].
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings {
    own: BTreeMap<String, String>,
    /// The cluster's defaults. The catalog fills them in, so they are as current as the topic's own settings.
    pub inherited: Arc<BTreeMap<String, String>>,
}

impl Settings {
    /// The settings with whose higher values a topic keeps more records.
    pub const RETENTION_LIMITS: [&str; 4] =
        ["retention.ms", "retention.bytes", "min.compaction.lag.ms", "delete.retention.ms"];

    /// Changes a setting. An edit whose result does not pass [`check`] is ignored.
    pub fn edit(&mut self, name: &str, edit: &Edit) {
        let Some(setting) = find(name) else { return };
        let value = setting.edited(self.get(name), edit);
        if *edit == Edit::Reset {
            self.own.remove(name);
        } else if setting.check(&value).is_ok() {
            self.own.insert(name.into(), value);
        }
    }

    /// Sets the values of `former` wherever these settings could remove records that `former` keeps.
    pub fn keep_as_much_as(&mut self, former: &Settings) {
        let kept = |settings: &Settings, name| settings.limit(name).unwrap_or(u64::MAX);
        for name in Self::RETENTION_LIMITS {
            if kept(self, name) < kept(former, name) {
                self.own.insert(name.into(), former.get(name).into());
            }
        }
        if self.get("cleanup.policy") != former.get("cleanup.policy") {
            self.own.insert("cleanup.policy".into(), former.get("cleanup.policy").into());
        }
    }

    /// Returns the settings whose values have been set for the cluster, and not for the topic.
    pub fn inherited(&self) -> impl Iterator<Item = (&str, &str)> {
        self.inherited.iter().map(|(name, value)| (&name[..], &value[..])).filter(|it| !self.is_set(it.0))
    }

    /// Returns the settings that have been set, with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.own.iter().map(|(name, value)| (&name[..], &value[..]))
    }

    pub fn is_set(&self, name: &str) -> bool {
        self.own.contains_key(name)
    }

    /// Returns the value of a setting or its default, or the empty string for an unknown name.
    pub fn get(&self, name: &str) -> &str {
        let set = self.own.get(name).or_else(|| self.inherited.get(name));
        set.map_or_else(|| find(name).map_or("", |setting| setting.default), String::as_str)
    }

    /// Returns the value of the numeric setting `name`, or `None` if it is negative, which means "no limit".
    fn limit(&self, name: &str) -> Option<u64> {
        self.get(name).parse().ok()
    }

    fn has_policy(&self, policy: &str) -> bool {
        words(self.get("cleanup.policy")).any(|word| word == policy)
    }

    /// Returns true if the topic is compacted by key. Its records must then have keys.
    pub fn is_compacted(&self) -> bool {
        self.has_policy("compact")
    }

    /// Returns true if retention and `DeleteRecords` may remove records.
    pub fn can_delete(&self) -> bool {
        self.has_policy("delete")
    }

    pub fn retention_ms(&self) -> Option<u64> {
        self.limit("retention.ms").filter(|_| self.can_delete())
    }

    pub fn retention_bytes(&self) -> Option<u64> {
        self.limit("retention.bytes").filter(|_| self.can_delete())
    }

    pub fn min_compaction_lag_ms(&self) -> u64 {
        self.limit("min.compaction.lag.ms").unwrap_or(0)
    }

    pub fn max_compaction_lag_ms(&self) -> Option<u64> {
        self.limit("max.compaction.lag.ms").filter(|ms| *ms < i64::MAX as u64 && self.is_compacted())
    }

    pub fn segment_ms(&self) -> u64 {
        self.limit("segment.ms").unwrap_or(u64::MAX)
    }

    /// Returns the codec in which batches are stored, as in their attributes. `None` keeps the producer's.
    pub fn codec(&self) -> Option<i16> {
        let wanted = self.get("compression.type");
        ["uncompressed", "gzip", "snappy", "lz4", "zstd"]
            .iter()
            .position(|it| *it == wanted)
            .map(|at| at as i16)
    }

    pub fn gzip_level(&self) -> Option<u32> {
        self.get("compression.gzip.level").parse().ok().filter(|level| (1..=9).contains(level))
    }

    /// Returns the maximum size of one record in a compressed batch.
    pub fn max_record_bytes(&self) -> usize {
        self.limit("max.decompressed.message.bytes").map_or(usize::MAX, |bytes| bytes as usize)
    }

    pub fn delete_retention_ms(&self) -> u64 {
        self.limit("delete.retention.ms").unwrap_or(u64::MAX)
    }

    /// Returns `min.cleanable.dirty.ratio`, in percent.
    pub fn min_dirty_percent(&self) -> u8 {
        self.get("min.cleanable.dirty.ratio").trim().parse().map_or(100, |ratio: f64| (ratio * 100.0) as u8)
    }

    pub fn max_batch_bytes(&self) -> usize {
        self.limit("max.message.bytes").unwrap_or(0).min(MAX_BATCH_BYTES as u64) as usize
    }

    /// Returns true if records get the time at which they are appended, instead of the producer's time.
    pub fn has_append_time(&self) -> bool {
        self.get("message.timestamp.type") == "LogAppendTime"
    }

    /// Returns the timestamps that producers may give their records at the time `now_ms`.
    pub fn allowed_timestamps(&self, now_ms: i64) -> core::ops::RangeInclusive<i64> {
        let margin = |name| self.limit(name).unwrap_or(0);
        now_ms.saturating_sub_unsigned(margin("message.timestamp.before.max.ms"))
            ..=now_ms.saturating_add_unsigned(margin("message.timestamp.after.max.ms"))
    }
}

/// Normalizes a setting's value to Kafka's spelling, such as `true` for `TRUE`. Tools compare values as text.
fn canonical(values: Values, value: &str) -> String {
    let parsed = match values {
        Values::Boolean => Some(value.to_ascii_lowercase()),
        Values::Int(_) | Values::Long(_) => value.parse().ok().map(|number: i64| format!("{number}")),
        Values::Ratio => value.parse().ok().map(|ratio: f64| format!("{ratio:?}")),
        Values::ListOf(_) => Some(join(words(value))),
        Values::OneOf(_) => None,
    };
    parsed.unwrap_or_else(|| value.into())
}

fn join<'a>(words: impl Iterator<Item = &'a str>) -> String {
    words.collect::<alloc::vec::Vec<_>>().join(",")
}

/// Shows only what is encoded, because recorded encodings include this text.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Settings").field(&self.own).finish()
    }
}

impl Encode for Settings {
    fn encode(&self, out: &mut Writer) {
        self.own.encode(out);
    }
}

impl Decode for Settings {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(Settings { own: Decode::decode(input)?, inherited: Arc::default() })
    }
}

layout!(enum Edit "setting: unknown edit" { 1 => Set(value), 2 => Reset, 3 => Append(words), 4 => Subtract(words) });
