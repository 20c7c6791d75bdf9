//! The S3 protocol over the object store. docs/s3/reference.md is its reference.
//!
//! The library `s3s`, which no other crate names, verifies signatures and reads and writes XML. A request
//! passes these modules in turn:
//!
//! | module | does |
//! |---|---|
//! | `service` | receives every request; answers `probes` and `cors` preflights, and adds CORS headers |
//! | `request` | before the signature is verified: refuses unsupported requests, and bounds the body |
//! | `admission` | once the signature is verified: limits the memory that the request may use |
//! | `access` | decides with `keys` and the crate `quorate-s3-policy` what the caller may do |
//! | `xml` | parses an XML body, and refuses it rather than ignore any part of it |
//! | `operations` | turns each request into a single command or query of a bucket, where possible |
//! | `exchange` | gives the answer its id and an error its elements, and reports the request to the observer |
//!
//! Invariants:
//! 1. An operation gets a bucket only from `access`, and must name the S3 action that it needs. `access`
//!    checks that the caller may perform that action.
//! 2. Nothing is committed before the whole body has arrived and all its checksums have been compared.
//! 3. Every option that a client requests is honoured or refused, never ignored.
#![forbid(unsafe_code)]

mod access;
mod admission;
mod attributes;
mod cache;
mod checksum;
mod conditions;
mod cors;
mod encryption;
mod error;
mod exchange;
mod keys;
mod operations;
mod panics;
mod probes;
mod renamed;
mod request;
mod service;
mod settings;
mod text;
mod xml;

use quorate_s3_policy::action;

pub use checksum::ETagHasher;
pub use encryption::Encryption;
pub use keys::{Access, AccessKey, Applications, BUCKET as KEYS_BUCKET, Grant, KeyError};
pub use operations::MAX_PUT_BYTES;
pub use panics::is_reading_request;
pub use quorate_s3_encryption::{Download, Envelope, Error as EncryptionError, MasterKeys, Writer};
pub use quorate_s3_policy::Network;
pub use renamed::document_for;
pub use s3s::Body;
pub use s3s::path::check_bucket_name as is_bucket_name;
pub use service::{Options, Service};
pub use settings::{Connection, Observer, Readiness, Served, Settings};
pub use text::version_text;
