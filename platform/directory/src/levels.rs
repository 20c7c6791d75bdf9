//! The features that depend on the cluster's level, each with the lowest level at which it may be used.
//!
//! A cluster reaches a level once all its members can read what that level adds. The commands of the first
//! group are not listed, because `Command::level` checks them when they are encoded.

/// Buckets and volumes exist.
pub const OBJECT_STORE: u32 = 5;

/// The moves of a directory entry are numbered.
pub const MOVE_GENERATIONS: u32 = 5;

/// Members ask each other for the history of their metrics.
pub const METRIC_HISTORY: u32 = 6;

/// The directory records members that are lost for good.
pub const RECOVERY: u32 = 6;

/// Members ask each other how many more groups they can hold.
pub const ROOM_REQUESTS: u32 = 6;

/// A member tells the others that it is stopping.
pub const STOP_ANNOUNCEMENTS: u32 = 6;

/// Members report on their replicas, for the status and the guards.
pub const SURVEYS: u32 = 6;

/// A member may connect before it has read all states. Members of older releases assume that all its replicas
/// run, and would keep sending them leadership transfers and transactions.
pub const POSTPONED_STATES: u32 = 6;

/// The keepers of blocks exchange their health in heartbeats.
pub const VOLUME_HEARTBEATS: u32 = 6;

/// A download keeps its blobs from being swept.
pub const BLOB_RETENTION: u32 = 6;

/// Blocks are copied between members while their owner is silent.
pub const BLOCK_COPIES: u32 = 6;

/// The owner of blobs lists what has changed, instead of all its blobs.
pub const BLOB_CHANGES: u32 = 6;

/// A member that is to be removed checks that its blocks have other copies.
pub const REMOVAL_CHECKS: u32 = 6;

/// Members ask for each other's clocks.
pub const MAJORITY_CLOCK: u32 = 6;

/// Members confirm that they have applied a change of access.
pub const ACCESS_CALLS: u32 = 6;

/// Keyspaces are closed unless an operator has opened them.
pub const CLOSED_KEYSPACES: u32 = 8;

/// A member can be asked to confirm with a keyspace's majority whether that has users of its own.
pub const CONFIRMED_USERS: u32 = 8;

/// A token can be ended, and members that sign tokens also know simple ones.
pub const LOGOUT: u32 = 8;

/// A keyspace finishes its transactions across groups before it is deleted.
pub const KEYSPACE_RETIREMENT: u32 = 6;

/// Buckets take the commands for which `needs_level_6` is true, such as conditional changes of tags.
pub const BUCKET_COMMANDS: u32 = 6;

/// Buckets count their bytes.
pub const BUCKET_SIZES: u32 = 6;

/// Members ask each other for the creation times of many buckets at once.
pub const BUCKET_DATES: u32 = 6;

/// Buckets index their null versions.
pub const BUCKET_INDEXES: u32 = 6;

/// Members report on their buckets and master keys.
pub const BUCKET_REPORTS: u32 = 6;

/// Lifecycle rules are carried out.
pub const OBJECT_EXPIRY: u32 = 6;

/// Objects can be encrypted.
pub const OBJECT_ENCRYPTION: u32 = 6;

/// Objects keep their storage class and the list of their parts.
pub const OBJECT_ATTRIBUTES: u32 = 6;

/// Members send their condition, for the failure detector.
pub const CONDITIONS: u32 = 7;

/// Reports include links, dropouts and refusals.
pub const FULL_SURVEYS: u32 = 7;

/// Leaders are spread for each kind of group.
pub const LEADERS_BY_KIND: u32 = 7;

/// The balancer weighs sizes and loads, and records the leaders that it chooses.
pub const BALANCING: u32 = 7;

/// The directory records the former targets of a recalled move.
pub const RECALLS: u32 = 7;

/// Members can be observers, and fetch surveys from the leader.
pub const OBSERVERS: u32 = 7;

/// The alarm `CORRUPT` refuses writes when they are applied.
pub const READ_ONLY_ALARM: u32 = 7;

/// Passwords have SCRAM verifiers, and Kafka's calls change users and roles.
pub const KAFKA_SECURITY: u32 = 7;

/// A restore can raise a keyspace's revision.
pub const REVISION_BUMP: u32 = 7;

/// The cluster has an identity, and remembers the names of deleted keyspaces.
pub const LINEAGE: u32 = 8;

/// A deletion records the owner, and an application is restored before its parts or together with them.
pub const OWNERS: u32 = 8;

/// A bucket refuses writes with an error of its own when the memory for indexes is full.
pub const INDEX_FULL: u32 = 7;

/// Caches store settings for idle clients and for diagnostics, and their links carry notices of idleness.
pub const CACHE_SETTINGS: u32 = 7;

/// A cache can consist of several shards.
pub const SHARDED_CACHES: u32 = 7;

/// A cache can have a port for Memcached's protocol.
pub const MEMCACHED: u32 = 7;

/// Volumes are added as the cluster grows, and uploads choose among them by weights.
pub const ADDED_VOLUMES: u32 = 7;

/// Blocks can be erasure-coded.
pub const ERASURE_CODING: u32 = 7;

/// A large index is in the state file, and snapshots carry its pages or only the missed records.
pub const PAGED_INDEXES: u32 = 7;

/// Shards are added as the cluster grows, and a topic records how many it uses.
pub const ADDED_SHARDS: u32 = 7;

/// Owners of blobs tell their changes since a position, and members report single disks that have failed.
pub const INCREMENTAL_REPAIR: u32 = 7;

/// Shards store their limits.
pub const SHARD_LIMITS: u32 = 7;

/// Consumer groups can use the consumer protocol (KIP-848), and have settings.
pub const CONSUMER_PROTOCOL: u32 = 7;

/// Topics can follow those of another cluster.
pub const TOPIC_FOLLOWING: u32 = 7;

/// Shards count the records of segments whose offsets have gaps.
pub const RECORD_COUNTS: u32 = 7;

/// The catalog and the shards store Kafka's broker settings, and offsets of unsubscribed topics expire.
pub const BROKER_SETTINGS: u32 = 7;

/// Topics can be in the trash, and count towards the quotas of applications.
pub const TOPIC_TRASH: u32 = 7;

/// A role's rights to topics are its ACLs alone, and its permissions count only for keys.
pub const KAFKA_ACLS: u32 = 8;

/// Shards date their losses, keep producers for the full time, and move consumer groups to the trash.
pub const SHARD_LOSSES: u32 = 8;

/// The fields of hashes can expire.
pub const FIELD_EXPIRY: u32 = 7;

/// The links of caches carry acknowledgements and reports of congestion.
pub const CACHE_FLOW_CONTROL: u32 = 7;

/// Members ask each other whether they have shown only one map of a cache's slots.
pub const CACHE_MAP_CHECKS: u32 = 8;

/// The shards of a cache check the parts of a split write before any is executed.
pub const CACHE_SPLIT_CHECKS: u32 = 8;

/// A cache takes back what it has popped for a client that it has closed.
pub const CACHE_POP_RETURNS: u32 = 8;

/// The directory lists join tokens and revoked certificates, and the authority can be replaced.
pub const TRUST: u32 = 8;

/// Virtual hosts exist, and members relay AMQP connections to each other.
pub const VIRTUAL_HOSTS: u32 = 7;

/// Virtual hosts deliver by the time of each request, move messages in one command, and keep waiting dead
/// letters and what a dismissed client had.
pub const QUEUE_SAFEGUARDS: u32 = 8;

/// An upload in parts that began without encryption can get encrypted parts.
pub const MIXED_UPLOADS: u32 = 8;

/// A bucket remembers each client token for at least an hour.
pub const TIMED_RECEIPTS: u32 = 8;

/// Every member names its disk in its hello.
pub const DISK_IDENTITIES: u32 = 8;

/// The directory records the members that have missed a deletion or the withdrawal of a right.
pub const OUTDATED_MEMBERS: u32 = 8;
