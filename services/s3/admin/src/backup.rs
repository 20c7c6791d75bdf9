//! The handlers for the backup and the restore of buckets.

pub mod blobs;
pub mod buckets;
