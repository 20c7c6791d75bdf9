//! Inspects and limits a request before the S3 library `s3s` sees it and verifies its signature.
//!
//! | module | does |
//! |---|---|
//! | `target`, `names` | find the bucket, the key and the operation |
//! | `source` | finds the client behind proxies, and recognizes web pages |
//! | `validate`, `headers` | refuse parameters and headers that would be ignored or misinterpreted |
//! | `signature` | explains why a signature was refused |
//! | `body` | limits a body's size and transfer time, and records why reading it failed |
//! | `chunks` | bounds the chunks of an `aws-chunked` body |
//! | `form` | reads and authenticates a POST form, which never reaches `s3s` |

mod body;
mod chunks;
mod form;
mod headers;
mod names;
pub mod signature;
mod source;
mod target;
mod validate;

pub use body::{Intake, MAX_DOCUMENT_BYTES, sha256_mismatch};
pub use form::{Fields, Form};
pub use names::operation;
pub use source::{Source, is_foreign_page};
pub use target::{Domains, Kind, Target, XmlOperation};
pub use validate::{MAX_SKEW_SECONDS, OWNER, REGION, restore_type, validate};
