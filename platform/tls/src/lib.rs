//! TLS from files, for servers, peers and clients alike, on `rustls` with the `ring` provider.
//!
//! | module | what it is |
//! |---|---|
//! | [`settings`] | the settings of a server or a client: files, allowed names, versions, cipher suites |
//! | [`server`], [`client`] | `rustls` configurations made from the settings |
//! | [`renewal`] | files are read again when they change |
//! | [`watchlist`] | open connections end when their certificate is withdrawn |
//! | [`verify`] | the requirements on the other side's certificate |
//! | [`legacy`] | X.509 certificates of version 1, which `webpki` does not read |
//! | [`certificate`] | the fields of certificates and revocation lists |
//! | [`issue`] | certificates that Quorate makes itself |
//! | [`authority`] | a cluster's own authority |
//!
//! Certificates are checked by etcd's rules (`client/pkg/transport`). Only the serial numbers of a revocation
//! list are used, and the list's signature is not checked. A certificate's name is compared with the allowed
//! names only if the certificate has been verified. A peer's certificate must be valid for the address that
//! the peer connects from.
//!
//! Sessions are never resumed: a client whose certificate was revoked or has expired could otherwise
//! reconnect without presenting it.
#![forbid(unsafe_code)]

pub mod authority;
pub mod certificate;
pub mod client;
mod deadline;
mod files;
pub mod issue;
mod legacy;
pub mod renewal;
pub mod server;
pub mod settings;
mod verify;
pub mod watchlist;

pub use client::Client;
pub use deadline::Deadline;
pub use rustls;
pub use server::Server;
pub use settings::{Allowed, ClientSettings, KeyPair, Policy, ServerSettings, Version};

use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {}: {error}", path.display())]
    Read { path: PathBuf, error: std::io::Error },
    #[error("cannot write {}: {error}", path.display())]
    Write { path: PathBuf, error: std::io::Error },
    #[error("{}: {why}", path.display())]
    Content { path: PathBuf, why: String },
    #[error("{0}")]
    Settings(String),
    #[error("cannot make a certificate: {0}")]
    Issue(#[from] rcgen::Error),
}
