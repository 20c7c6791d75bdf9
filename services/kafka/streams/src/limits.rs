//! The limits of topics and consumer groups. `docs/kafka/reference.md` lists them for users.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::levels;
use quorate_protocol::layout;

pub use crate::settings::{MAX_BATCH_BYTES, MAX_MEMBERS, MAX_OFFSET_METADATA_BYTES, MAX_PARTITIONS};

/// The maximum length of a member id that a consumer chooses.
pub const MAX_MEMBER_ID_BYTES: usize = 1_024;

/// The maximum size of the batches in one command, unless it has a single batch.
pub const MAX_APPEND_BYTES: usize = 1 << 20;

/// Below [`LIMITS_LEVEL`], the maximum number of idempotent producers that a partition remembers.
pub const MAX_PRODUCERS: usize = 1_000;

/// The default of `producer.id.expiration.ms`.
pub const PRODUCER_EXPIRY_MS: u64 = DAY_MS;

/// Below level 8, the time for which a crowded topic remembers a producer.
pub const EARLY_PRODUCER_EXPIRY_MS: u64 = DAY_MS / 24;

/// Below level 8, the default of `offsets.retention.minutes`.
pub const OFFSET_EXPIRY_MS: u64 = 7 * DAY_MS;

/// The default of [`Limit::Groups`].
pub const MAX_GROUPS: u64 = 10_000;

#[deprecated(note = "offsets are limited by their size: see `Limit::OffsetBytes`")]
pub const MAX_OFFSETS: u64 = 200_000;

/// The maximum size of the ids, subscriptions and assignments of all members of one consumer group.
pub const MAX_GROUP_BYTES: usize = 8 << 20;

/// The default of [`Limit::MembershipBytes`].
pub const MAX_MEMBERSHIP_BYTES: usize = 64 << 20;

/// The maximum length of the name of a consumer group.
pub const MAX_GROUP_NAME_BYTES: usize = 1_024;

/// The defaults of `group.min.session.timeout.ms` and `group.max.session.timeout.ms`.
pub const SESSION_TIMEOUT_MS: core::ops::RangeInclusive<u32> = 6_000..=1_800_000;

/// The default of [`Limit::TransactionalIds`].
pub const MAX_TRANSACTIONAL_IDS: u64 = 20_000;

/// The maximum length of a transactional id.
pub const MAX_TRANSACTIONAL_ID_BYTES: usize = 1_024;

/// The default of `transactional.id.expiration.ms`.
pub const TRANSACTIONAL_ID_EXPIRY_MS: u64 = 7 * DAY_MS;

/// The minimum time for which an unused transactional id is kept once a shard holds more than three quarters
/// of [`Limit::TransactionalIds`].
pub const EARLY_TRANSACTIONAL_ID_EXPIRY_MS: u64 = DAY_MS / 24;

/// The range of timeouts that a transaction may have, unless `transaction.max.timeout.ms` is set.
pub const TRANSACTION_TIMEOUT_MS: core::ops::RangeInclusive<u32> = 1..=900_000;

/// The maximum size of the offsets that one transaction commits in one shard.
pub const MAX_PENDING_OFFSET_BYTES: usize = 2 << 20;

/// The default of [`Limit::PendingOffsetBytes`].
pub const MAX_ALL_PENDING_OFFSET_BYTES: usize = 16 << 20;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The level from which shards store their [`Limits`], and never forget a producer to make room for another.
pub const LIMITS_LEVEL: u32 = levels::SHARD_LIMITS;

/// The level from which the cluster has [settings](crate::settings::cluster).
pub const SETTINGS_LEVEL: u32 = levels::BROKER_SETTINGS;

/// The level from which topics can be in the trash, and applications have quotas of partitions.
pub const TRASH_LEVEL: u32 = levels::TOPIC_TRASH;

/// A limit on what all clients of one shard hold together. An operator can change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// An idempotent producer counts once for each partition that remembers it.
    Producers,
    Groups,
    OffsetBytes,
    /// The ids, subscriptions and assignments of the members of consumer groups.
    MembershipBytes,
    TransactionalIds,
    /// The offsets in open transactions.
    PendingOffsetBytes,
}

impl Limit {
    pub const ALL: [Limit; 6] = [
        Limit::Producers,
        Limit::Groups,
        Limit::OffsetBytes,
        Limit::MembershipBytes,
        Limit::TransactionalIds,
        Limit::PendingOffsetBytes,
    ];

    /// Returns the name of the broker setting.
    pub fn name(self) -> &'static str {
        match self {
            Limit::Producers => "shard.max.producers",
            Limit::Groups => "shard.max.groups",
            Limit::OffsetBytes => "shard.max.offset.bytes",
            Limit::MembershipBytes => "shard.max.membership.bytes",
            Limit::TransactionalIds => "shard.max.transactional.ids",
            Limit::PendingOffsetBytes => "shard.max.pending.offset.bytes",
        }
    }

    /// # Errors
    /// Returns a message that names the limit and what it accepts.
    pub fn parse(self, text: &str) -> Result<u64, String> {
        let value = text.trim().parse().ok().filter(|it| (1..=i64::MAX as u64).contains(it));
        value.ok_or_else(|| format!("{} must be a positive number", self.name()))
    }

    /// Replicas apply commands by these values, so changing one needs a new level.
    pub fn default_value(self) -> u64 {
        match self {
            Limit::Producers => 250_000,
            Limit::Groups => MAX_GROUPS,
            Limit::OffsetBytes => 64 << 20,
            Limit::MembershipBytes => MAX_MEMBERSHIP_BYTES as u64,
            Limit::TransactionalIds => MAX_TRANSACTIONAL_IDS,
            Limit::PendingOffsetBytes => MAX_ALL_PENDING_OFFSET_BYTES as u64,
        }
    }
}

/// The limits that differ from their defaults, in the order of [`Limit::ALL`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    changed: Vec<(Limit, u64)>,
}

impl Limits {
    pub fn get(&self, limit: Limit) -> u64 {
        self.changed.iter().find(|(it, _)| *it == limit).map_or(limit.default_value(), |(_, value)| *value)
    }

    pub(crate) fn set(&mut self, limit: Limit, value: u64) {
        let all = Limit::ALL.map(|it| (it, if it == limit { value } else { self.get(it) }));
        self.changed = all.into_iter().filter(|(it, value)| *value != it.default_value()).collect();
    }
}

/// Returns true if so much of a limit is used that the status warns.
pub fn is_nearly_reached(used: u64, limit: u64) -> bool {
    used >= limit - limit / 4
}

/// Returns how far a group or transaction that holds `held` bytes may fill a limit that it shares with
/// others. The last eighth is kept for those that hold at most 1/256 of the limit.
pub(crate) fn usable_bytes(limit: u64, held: u64) -> u64 {
    if held <= limit / 256 { limit } else { limit - limit / 8 }
}

layout!(struct Limits { changed });
layout!(enum Limit "shard: unknown limit" {
    1 => Producers,
    2 => Groups,
    3 => OffsetBytes,
    4 => MembershipBytes,
    5 => TransactionalIds,
    6 => PendingOffsetBytes,
});
