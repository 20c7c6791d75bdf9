//! The kinds of the directory's entries.
//!
//! Each kind has its own namespace, so that a bucket can have the same name as a keyspace. In the directory,
//! a name begins with its kind's prefix, with which no keyspace's name can begin. The prefix is the only
//! record of the kind.

use alloc::string::String;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    Keyspace,
    /// The records of an object store's bucket.
    Bucket,
    /// An entry that says which members store one part of the buckets' blocks. It is placed and moved like a
    /// group, but no group runs for it.
    Volume,
}

impl GroupKind {
    pub const ALL: [GroupKind; 3] = [GroupKind::Keyspace, GroupKind::Bucket, GroupKind::Volume];

    pub(super) fn prefix(self) -> &'static str {
        match self {
            GroupKind::Keyspace => "",
            GroupKind::Bucket => "bucket/",
            GroupKind::Volume => "volume/",
        }
    }

    /// Returns the kind's name in messages and metrics.
    pub fn noun(self) -> &'static str {
        match self {
            GroupKind::Keyspace => "keyspace",
            GroupKind::Bucket => "bucket",
            GroupKind::Volume => "volume",
        }
    }

    /// Returns the kind of the entry with this full name, as its prefix tells.
    pub fn of(name: &str) -> GroupKind {
        let has_prefix = |kind: &GroupKind| name.starts_with(kind.prefix());
        GroupKind::ALL.into_iter().rfind(has_prefix).unwrap_or(GroupKind::Keyspace)
    }

    /// Prepends the kind's prefix to the name `own`, which gives the entry's full name in the directory.
    pub fn name(self, own: &str) -> String {
        [self.prefix(), own].concat()
    }

    /// Returns true if members run a consensus group for such an entry.
    pub fn has_consensus(self) -> bool {
        match self {
            GroupKind::Keyspace | GroupKind::Bucket => true,
            GroupKind::Volume => false,
        }
    }

    /// Returns true if groups of this kind store large data (blobs) as blocks in the volumes.
    pub fn owns_blobs(self) -> bool {
        match self {
            GroupKind::Bucket => true,
            GroupKind::Keyspace | GroupKind::Volume => false,
        }
    }
}

/// Returns true for a group that all requests of its service need, such as the access keys of S3. It has a
/// replica on every voter. Its name, without the kind's prefix, begins with a dot, which users cannot choose.
pub fn is_system_group(name: &str) -> bool {
    name.starts_with('.')
}
