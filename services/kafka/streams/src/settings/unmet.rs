//! The values of topic settings that cannot hold. Release 0.4 accepted them, and programs set them at each
//! start, so they stay accepted. They are reported with the value that holds instead.

use alloc::string::{String, ToString};

use super::{Settings, find};
use crate::limits::MAX_BATCH_BYTES;

/// Returns what holds instead of an accepted value, if no cluster can honour that value.
pub fn true_value(name: &str, value: &str) -> Option<&'static str> {
    let value = value.trim();
    let number = value.parse::<i64>().unwrap_or(0);
    match name {
        _ if value.eq_ignore_ascii_case(find(name)?.default) => None,
        "max.message.bytes" if number > MAX_BATCH_BYTES as i64 => Some("8388608"),
        "max.decompressed.message.bytes" if number > 32 << 20 => Some("33554432"),
        "compression.gzip.level" if !(1..=9).contains(&number) => Some("-1"),
        // Kafka's default level selects the fast compressor of LZ4, which is the only one here.
        "compression.lz4.level" => Some("9"),
        "compression.zstd.level" if number != 1 => Some("1"),
        "errors.deadletterqueue.group.enable" | "remote.storage.enable" => Some("false"),
        "unclean.leader.election.enable" => Some("false"),
        _ => None,
    }
}

/// Returns the majority of `replicas` if `min.insync.replicas` asks for more. As in Kafka, that setting never
/// asks for more than all replicas.
pub(crate) fn unmet_in_sync(asked: u64, replicas: u32) -> Option<u32> {
    Some(replicas / 2 + 1).filter(|majority| asked.min(replicas.into()) > u64::from(*majority))
}

impl Settings {
    /// Returns the value that holds in a cluster whose shards have this many replicas.
    pub fn reported(&self, name: &str, replicas: u32) -> String {
        let value = self.get(name);
        match (name, self.limit(name)) {
            ("min.insync.replicas", Some(asked)) => {
                unmet_in_sync(asked, replicas).map_or(asked, u64::from).to_string()
            }
            ("max.compaction.lag.ms", Some(lag_ms)) => lag_ms.max(self.min_compaction_lag_ms()).to_string(),
            _ => true_value(name, value).unwrap_or(value).into(),
        }
    }
}
