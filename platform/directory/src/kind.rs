//! The kinds of the directory's entries.
//!
//! Each kind has its own namespace, so that a bucket can have the same name as a keyspace. In the directory,
//! a name begins with its kind's prefix. Keyspaces have the empty prefix, and their names cannot begin with
//! another kind's prefix. An entry's kind is not stored anywhere else.

use alloc::string::String;

use quorate_protocol::layout;

use crate::levels;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    Keyspace,
    /// A bucket of the object store. Its group holds a record for each object: its metadata, and the body of
    /// a small one.
    Bucket,
    /// An entry that says which members store one part of the buckets' blocks. It is placed and moved like a
    /// group, but no group runs for it. A [coded](crate::CodedVolume) one holds fragments instead of copies.
    Volume,
    /// A shard, which holds partitions and consumer groups, or the catalog of topics. Requires level 6.
    Shard,
    /// A cache, which is served in Redis's protocol. Requires level 6.
    Cache,
    /// A virtual host, which holds exchanges and queues, and is served in AMQP. Requires level 7.
    VirtualHost,
}

layout!(enum GroupKind "group: unknown kind" {
    0 => Keyspace,
    1 => Bucket,
    2 => Volume,
    3 => Shard,
    4 => Cache,
    5 => VirtualHost,
});

impl GroupKind {
    pub const ALL: [GroupKind; 6] = [
        GroupKind::Keyspace,
        GroupKind::Bucket,
        GroupKind::Volume,
        GroupKind::Shard,
        GroupKind::Cache,
        GroupKind::VirtualHost,
    ];

    pub(super) fn prefix(self) -> &'static str {
        match self {
            GroupKind::Keyspace => "",
            GroupKind::Bucket => "bucket/",
            GroupKind::Volume => "volume/",
            GroupKind::Shard => "shard/",
            GroupKind::Cache => "cache/",
            GroupKind::VirtualHost => "vhost/",
        }
    }

    /// Returns the kind's name in messages and metrics.
    pub fn noun(self) -> &'static str {
        match self {
            GroupKind::Keyspace => "keyspace",
            GroupKind::Bucket => "bucket",
            GroupKind::Volume => "volume",
            GroupKind::Shard => "shard",
            GroupKind::Cache => "cache",
            GroupKind::VirtualHost => "vhost",
        }
    }

    /// Returns the lowest cluster level at which members know the kind.
    pub fn level(self) -> u32 {
        match self {
            GroupKind::Keyspace => 3,
            GroupKind::Bucket | GroupKind::Volume => 5,
            GroupKind::Shard | GroupKind::Cache => 6,
            GroupKind::VirtualHost => levels::VIRTUAL_HOSTS,
        }
    }

    /// Returns the kind of the directory entry with this full name, which is determined by the name's prefix.
    pub fn of(name: &str) -> GroupKind {
        let has_prefix = |kind: &GroupKind| name.starts_with(kind.prefix());
        GroupKind::ALL.into_iter().rfind(has_prefix).unwrap_or(GroupKind::Keyspace)
    }

    /// Prepends the kind's prefix to the name `own`, which gives the entry's full name in the directory.
    pub fn name(self, own: &str) -> String {
        [self.prefix(), own].concat()
    }

    /// Returns true if members run a consensus group for a directory entry of this kind.
    pub fn has_consensus(self) -> bool {
        match self {
            GroupKind::Keyspace
            | GroupKind::Bucket
            | GroupKind::Shard
            | GroupKind::Cache
            | GroupKind::VirtualHost => true,
            GroupKind::Volume => false,
        }
    }

    /// Returns true if groups of this kind store large data (blobs) as blocks in the volumes.
    pub fn owns_blobs(self) -> bool {
        match self {
            GroupKind::Bucket | GroupKind::Shard => true,
            GroupKind::Keyspace | GroupKind::Volume | GroupKind::Cache | GroupKind::VirtualHost => false,
        }
    }

    /// Returns true if the directory checks names of this kind as it does those of keyspaces.
    pub fn has_keyspace_name(self) -> bool {
        match self {
            GroupKind::Keyspace | GroupKind::Cache | GroupKind::VirtualHost => true,
            GroupKind::Bucket | GroupKind::Volume | GroupKind::Shard => false,
        }
    }

    /// Returns true if groups of this kind take part in transactions across groups.
    pub fn is_transactional(self) -> bool {
        match self {
            GroupKind::Keyspace | GroupKind::Shard => true,
            GroupKind::Bucket | GroupKind::Volume | GroupKind::Cache | GroupKind::VirtualHost => false,
        }
    }

    /// Returns true if a replica holds all its data in memory. It is placed by the memory of members, and
    /// does not delay their readiness while it is loaded.
    pub fn is_in_memory(self) -> bool {
        self == GroupKind::Cache
    }

    /// Returns true if a replica mostly appends to its state, so a small page cache suffices.
    pub fn is_log_structured(self) -> bool {
        match self {
            GroupKind::Shard | GroupKind::Cache | GroupKind::VirtualHost => true,
            GroupKind::Keyspace | GroupKind::Bucket | GroupKind::Volume => false,
        }
    }

    /// Returns true if each member gets exactly its fair share of the entries of this kind. They are few,
    /// have about the same size, and determine how full or busy a member is.
    pub fn is_spread_equally(self) -> bool {
        matches!(self, GroupKind::Volume | GroupKind::Shard)
    }

    /// Returns true if a member that is low on space withdraws its replicas of this kind.
    pub fn withdraws_when_low_on_space(self) -> bool {
        match self {
            GroupKind::Volume | GroupKind::Shard | GroupKind::Cache | GroupKind::VirtualHost => true,
            GroupKind::Keyspace | GroupKind::Bucket => false,
        }
    }

    /// Returns true if a replica needs disk space that its member withholds for it.
    pub fn has_disk_reserve(self) -> bool {
        self == GroupKind::Shard
    }

    /// Returns true if a group hands out offsets, which it must not use again after it has lost entries.
    pub fn has_offsets(self) -> bool {
        self == GroupKind::Shard
    }
}

/// Returns true for a system group: a group that its service needs for every request, such as the bucket with
/// S3's access keys. Such a group has a replica on every full member of the cluster. Its name, without the
/// kind's prefix, begins with a dot. Users cannot choose such a name.
pub fn is_system_group(name: &str) -> bool {
    name.starts_with('.')
}
