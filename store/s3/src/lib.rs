//! The S3 protocol over the object store.
#![forbid(unsafe_code)]
#![allow(dead_code)]

mod cache;
mod keys;
mod service;

pub use keys::{Access, AccessKey, Grant, KeyError};
pub use s3s::Body;
pub use s3s::path::check_bucket_name as is_bucket_name;
pub use service::{Options, Service};
