//! Inspects and limits a request before the S3 library `s3s` sees it and verifies its signature.
//!
//! | module | does |
//! |---|---|
//! | `target` | finds the bucket and the key, and recognizes the operations that bypass the router of `s3s` |
//! | `validate` | refuses parameters and headers that `s3s` would ignore or misinterpret |
//! | `body` | limits a body's size and transfer time, and records why reading it failed |
//! | `chunks` | bounds the chunks of an `aws-chunked` body |
//! | `form` | reads the fields of a POST form that `s3s` does not pass on |

mod body;
mod chunks;
mod form;
mod target;
mod validate;

pub use body::{Intake, MAX_DOCUMENT_BYTES, sha256_mismatch};
pub use form::{FileName, MAX_FIELD_BYTES, MAX_FORM_BYTES, validate_form};
pub use target::{Domains, Kind, Target, XmlOperation};
pub use validate::{MAX_SKEW_SECONDS, OWNER, REGION, correct_region, validate};
