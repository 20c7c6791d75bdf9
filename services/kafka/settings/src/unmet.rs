//! The values of topic settings that cannot hold. One that promises protection is refused. A limit or a
//! matter of tuning stays accepted, because programs set it at each start, and is reported with the value
//! that holds.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{Edit, Settings, find};
use crate::MAX_BATCH_BYTES;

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

const IN_SYNC: &str = "min.insync.replicas";

/// Every batch is acknowledged by this many of a shard's replicas.
pub fn majority(replicas: u32) -> u32 {
    replicas / 2 + 1
}

impl Settings {
    /// The settings that can promise more protection than a cluster gives.
    pub const PROMISES: [&str; 3] = ["max.compaction.lag.ms", IN_SYNC, "remote.storage.enable"];

    /// Returns the value that holds in a cluster whose shards have this many replicas.
    pub fn reported(&self, name: &str, replicas: u32) -> String {
        let value = self.get(name);
        match (name, self.limit(name)) {
            (IN_SYNC, Some(_)) if self.check_in_sync(replicas).is_err() => value.into(),
            (IN_SYNC, Some(asked)) => asked.min(replicas.into()).to_string(),
            ("max.compaction.lag.ms", Some(lag_ms)) => lag_ms.max(self.min_compaction_lag_ms()).to_string(),
            _ => true_value(name, value).unwrap_or(value).into(),
        }
    }

    /// Checks that records may be acknowledged. `min.insync.replicas` can exceed a majority if an earlier
    /// release has accepted it, or the number of replicas has fallen. As in Kafka, it then asks for at most
    /// all replicas.
    ///
    /// # Errors
    /// Returns a message with the remedy.
    pub fn check_in_sync(&self, replicas: u32) -> Result<(), String> {
        let most = majority(replicas);
        match self.limit(IN_SYNC).unwrap_or(1) {
            asked if asked.min(replicas.into()) <= most.into() => Ok(()),
            asked => Err(format!(
                "the topic has {IN_SYNC}={asked}, but {most} of {replicas} replicas acknowledge a record: lower it \
                 with `quorate topic set`, or raise `quorate replicas`"
            )),
        }
    }

    /// Returns the strongest value that holds and the reason, if a setting promises more.
    fn broken_promise(&self, name: &str, replicas: u32) -> Option<(String, &'static str)> {
        let number = self.limit(name).unwrap_or(0);
        match name {
            IN_SYNC if number > majority(replicas).into() => {
                Some((majority(replicas).to_string(), "a majority of the replicas acknowledges each record"))
            }
            "max.compaction.lag.ms" if number < self.min_compaction_lag_ms() => Some((
                self.min_compaction_lag_ms().to_string(),
                "min.compaction.lag.ms keeps records that long",
            )),
            "remote.storage.enable" if self.get(name) == "true" => {
                Some(("false".into(), "no copy goes to remote storage"))
            }
            _ => None,
        }
    }

    /// Checks that the settings for which `is_edited` holds promise no protection that the cluster lacks.
    ///
    /// # Errors
    /// Returns a message that names the setting and the value that would hold.
    pub fn check_promises(&self, is_edited: impl Fn(&str) -> bool, replicas: u32) -> Result<(), String> {
        let is_affected = |name: &&str| {
            is_edited(name) || *name == "max.compaction.lag.ms" && is_edited("min.compaction.lag.ms")
        };
        for name in Self::PROMISES.into_iter().filter(is_affected) {
            if let Some((holds, why)) = self.broken_promise(name, replicas) {
                return Err(format!(
                    "{name} cannot be {}: {holds} would hold instead, because {why}",
                    self.get(name)
                ));
            }
        }
        Ok(())
    }

    /// Like `check_promises`, for the result of these edits. If `is_replacing`, all other settings are reset.
    ///
    /// # Errors
    /// Fails like `check_promises`.
    pub fn check_edits(
        &self,
        edits: &[(String, Edit)],
        is_replacing: bool,
        replicas: u32,
    ) -> Result<(), String> {
        let mut edited = self.clone();
        edited.own.retain(|_, _| !is_replacing);
        edits.iter().for_each(|(name, edit)| edited.edit(name, edit));
        edited.check_promises(|name| edits.iter().any(|it| it.0 == name), replicas)
    }

    /// Lowers the promises that a copy of another cluster's topic cannot keep, and says which.
    pub fn lower_promises(&mut self, replicas: u32) -> Vec<String> {
        let mut lowered = Vec::new();
        for name in Self::PROMISES {
            if let Some((holds, why)) = self.broken_promise(name, replicas) {
                lowered.push(format!("{name} is {holds} here, not {}, because {why}", self.get(name)));
                self.edit(name, &Edit::Set(holds));
            }
        }
        lowered
    }
}
