//! Encryption at rest for the object store. docs/s3/encryption.md is its manual.
//!
//! Each key encrypts (*wraps*) the next one, so replacing a master key rewrites no object:
//!
//! ```text
//! master key (a file) ──▶ bucket key (a document) ──┬─▶ object key (an attribute) ──▶ the bytes of each part
//!                    or a customer's key (a header) ─┘
//! ```
//!
//! Every arrow is the format of `stream`. Nothing is bound to the name of a bucket or of an object, or to the
//! id of a blob: renames, copies and restores move ciphertext without any key.
#![forbid(unsafe_code)]

mod cipher;
mod content;
mod key;
mod keyring;
mod master;
mod stream;
#[cfg(test)]
mod tests;

pub use cipher::{Cipher, Mode};
pub use content::{Download, Writer};
pub use key::Key;
pub use keyring::{BucketDefault, Envelope, Keyring};
pub use master::MasterKeys;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("this member has no master key: start every member with --s3-master-key-file")]
    NoMasterKey,
    #[error("this member lacks the master key {0}: add it to the file that --s3-master-key-file names")]
    MissingMasterKey(String),
    #[error("the object is encrypted with a customer's key (SSE-C), which the request must provide")]
    MissingCustomerKey,
    #[error("the object is encrypted with a different customer's key")]
    WrongCustomerKey,
    #[error("encryption needs cluster level 6: run `quorate upgrade`")]
    NotUpgraded,
    #[error(
        "the copy of an encrypted object must be encrypted: send a customer's key (SSE-C) for it, or start \
         every member with --s3-master-key-file"
    )]
    PlaintextCopy,
    #[error(
        "below cluster level 8, an upload must begin with x-amz-server-side-encryption to take a part of an \
         encrypted object"
    )]
    PlaintextUpload,
    #[error("encrypted data is damaged, or has been altered")]
    Damaged,
    #[error("the operating system provides no random numbers")]
    NoRandomness,
    #[error("{0}")]
    Files(quorate_files::Error),
}

impl From<quorate_files::Error> for Error {
    fn from(error: quorate_files::Error) -> Error {
        Error::Files(error)
    }
}
