//! The limits of topics and consumer groups. `docs/kafka/reference.md` lists them for users.

/// The maximum number of partitions of all topics together.
pub const MAX_PARTITIONS: u32 = 20_000;

/// The maximum size of a batch, whatever the topic's `max.message.bytes` says.
pub const MAX_BATCH_BYTES: usize = 8 << 20;

/// The maximum size of the batches in one command, unless it has a single batch.
pub const MAX_APPEND_BYTES: usize = 1 << 20;

/// The maximum number of idempotent producers that a partition remembers. The least recent is forgotten.
pub const MAX_PRODUCERS: usize = 1_000;

/// How long a partition remembers a producer that no longer writes to it.
pub const PRODUCER_EXPIRY_MS: u64 = DAY_MS;

/// How long the offsets of a consumer group are kept after its last member has left.
pub const OFFSET_EXPIRY_MS: u64 = 7 * DAY_MS;

/// The maximum number of consumer groups in one shard.
pub const MAX_GROUPS: u64 = 10_000;

/// The maximum number of committed offsets in one shard. Once it is reached, only existing offsets can
/// change.
pub const MAX_OFFSETS: u64 = 200_000;

/// The maximum number of members of one consumer group.
pub const MAX_MEMBERS: usize = 2_000;

/// The maximum size of the ids, subscriptions and assignments of all members of one consumer group.
pub const MAX_GROUP_BYTES: usize = 8 << 20;

/// Like `MAX_GROUP_BYTES`, for all consumer groups of a shard together.
pub const MAX_MEMBERSHIP_BYTES: usize = 64 << 20;

/// The maximum length of the name of a consumer group.
pub const MAX_GROUP_NAME_BYTES: usize = 1_024;

/// The maximum length of the text that a consumer commits with an offset.
pub const MAX_OFFSET_METADATA_BYTES: usize = 4_096;

/// The range of session timeouts that a consumer may ask for. These are Kafka's defaults.
pub const SESSION_TIMEOUT_MS: core::ops::RangeInclusive<u32> = 6_000..=1_800_000;

/// The maximum number of transactional ids in one shard.
pub const MAX_TRANSACTIONAL_IDS: u64 = 20_000;

/// The maximum length of a transactional id.
pub const MAX_TRANSACTIONAL_ID_BYTES: usize = 1_024;

/// How long a transactional id is kept after its last use.
pub const TRANSACTIONAL_ID_EXPIRY_MS: u64 = 7 * DAY_MS;

/// The minimum time for which an unused transactional id is kept once a shard holds more than three quarters
/// of `MAX_TRANSACTIONAL_IDS`.
pub const EARLY_TRANSACTIONAL_ID_EXPIRY_MS: u64 = DAY_MS / 24;

/// The range of timeouts that a transaction may have. The maximum is Kafka's default.
pub const TRANSACTION_TIMEOUT_MS: core::ops::RangeInclusive<u32> = 1..=900_000;

/// The maximum size of the offsets that one transaction commits in one shard.
pub const MAX_PENDING_OFFSET_BYTES: usize = 2 << 20;

/// Like `MAX_PENDING_OFFSET_BYTES`, for all open transactions of a shard together.
pub const MAX_ALL_PENDING_OFFSET_BYTES: usize = 16 << 20;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
