//! The kinds of the directory's entries.
//!
//! Each kind has names of its own, so that a bucket can be called like a keyspace. In the directory they begin with the kind's
//! prefix, which no keyspace's name can; that is all that records the kind.

use alloc::string::String;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    Keyspace,
    /// The records of an object store's bucket.
    Bucket,
    /// Says which members keep a share of the buckets' data. It is placed and moved like a group, but nothing runs for it.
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

    /// The kind of a name in the directory.
    pub fn of(name: &str) -> GroupKind {
        let has_prefix = |kind: &GroupKind| name.starts_with(kind.prefix());
        GroupKind::ALL.into_iter().rfind(has_prefix).unwrap_or(GroupKind::Keyspace)
    }

    /// The name in the directory of an entry of this kind.
    pub fn name(self, own: &str) -> String {
        [self.prefix(), own].concat()
    }

    /// Returns true if members run a consensus group for such an entry.
    pub fn has_consensus(self) -> bool {
        self != GroupKind::Volume
    }
}
