//! The object store on a member: the replicas of its buckets, and the S3 port.
//!
//! `quorate-files` makes all decisions, and `quorate-s3` speaks the protocol. Requests run on the threads of
//! the [volumes](quorate_node::volumes).
#![forbid(unsafe_code)]

mod access_log;
mod applications;
mod bucket;
mod change_caches;
mod comparison;
mod events;
mod frontend;
mod host;
mod key_file;
mod observer;
mod reports;
mod service;

pub use reports::{MemberReport, Reports};
pub use service::{S3Builder, S3Service};
