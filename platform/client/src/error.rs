//! A client's errors, with their remedies and exit codes.
//!
//! | code | meaning |
//! |---|---|
//! | 0 | done |
//! | 1 | refused by the server, or failed |
//! | 2 | invalid command line |
//! | 3 | no endpoint could be reached: nothing was sent, so nothing has changed |
//! | 4 | the answer to a change was lost: it may or may not have happened |

use std::error::Error as _;

use tonic::{Code, Status};

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No connection to any endpoint. Nothing was sent, so nothing has changed.
    #[error("no endpoint can be reached{}{}", question(.0), lines(.0))]
    Unreachable(Vec<String>),
    /// The server returned an error, or its answer was lost.
    #[error("{endpoint}: {message} ({code:?}){}", remedy(.message))]
    Refused { endpoint: String, code: Code, message: String },
    /// The answer to a request that changes something was lost.
    #[error("{0}; the change may have happened: look before you repeat it")]
    Unknown(Box<ClientError>),
    /// An error with a remedy, which is shown on a line of its own.
    #[error("{0}\n  {1}")]
    Explained(Box<ClientError>, String),
    /// Invalid input.
    #[error("{0}")]
    Input(String),
    /// I/O on standard input, standard output or a file failed.
    #[error("{what}: {error}")]
    Io { what: String, error: std::io::Error },
    /// A child command exited with this code. It has reported the reason itself.
    #[error("the command ended with exit code {0}")]
    Command(u8),
}

impl ClientError {
    pub fn exit_code(&self) -> u8 {
        match self {
            ClientError::Unreachable(_) => 3,
            ClientError::Unknown(_) => 4,
            ClientError::Command(code) => *code,
            _ => 1,
        }
    }

    /// Returns true if the server was unavailable or timed out, so that the call may succeed at another
    /// endpoint.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, ClientError::Refused { code: Code::Unavailable | Code::DeadlineExceeded, .. })
    }

    /// Returns true if the server does not have the method that was called.
    pub fn is_unimplemented(&self) -> bool {
        matches!(self, ClientError::Refused { code: Code::Unimplemented, .. })
    }

    /// Returns true if the server refused with a message that contains `text`.
    pub fn says(&self, text: &str) -> bool {
        matches!(self, ClientError::Refused { message, .. } if message.contains(text))
    }
}

/// Returns true if a status leaves the outcome of the request unknown: the call timed out at the client or in
/// the server, it was cancelled, or the connection failed.
pub(crate) fn is_answer_lost(status: &Status) -> bool {
    matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled)
        || status.source().is_some()
        || status.message().contains("request timed out")
}

/// Returns general troubleshooting questions to append to the error message, or nothing if each connection
/// error in `refusals` has a specific remedy.
fn question(refusals: &[String]) -> &'static str {
    let is_known = !refusals.is_empty() && refusals.iter().all(|refusal| !remedy(refusal).is_empty());
    if is_known { "" } else { "; is the cluster running, and is --endpoints right?" }
}

fn lines(refusals: &[String]) -> String {
    refusals.iter().map(|refusal| format!("\n  {refusal}{}", remedy(refusal))).collect()
}

/// Substrings of etcd's error texts and of TLS errors, each with its remedy.
const REMEDIES: &[(&str, &str)] = &[
    ("UnknownIssuer", "name the authority that has signed the server's certificate with --cacert"),
    ("BadSignature", "another authority of the same name has signed the server's certificate: see --cacert"),
    ("NotValidForName", "use a name or address in --endpoints that is in the server's certificate"),
    (
        "CertificateRequired",
        "the server asks for a certificate: name one with --cert, and its key with --key",
    ),
    ("received fatal alert", "the server takes other certificates only: see --cert and --key"),
    ("InvalidContentType", "this port speaks no TLS: write http://"),
    ("handshake eof", "if this port speaks no TLS, write http://"),
    ("deadline has elapsed", "nothing answers there within --dial-timeout: is the address right?"),
    ("speaks TLS", "write https://, and name the authority of the server's certificate with --cacert"),
    ("bytes, and the limit is", "see --max-request-bytes"),
    ("decoded message length too large", "see --max-recv-bytes"),
    ("user name is empty", "authentication is enabled: name a user with --user"),
    ("invalid user ID or password", "check --user and the password"),
    ("permission denied", "`quorate user get NAME --detail` shows what a user may do"),
    ("root user does not exist", "make it with `quorate user add root`"),
    ("revision of auth store is old", "users or roles were changed meanwhile: try again"),
    (
        "database space exceeded",
        "delete keys, `quorate compact`, `quorate defrag`, then `quorate alarm disarm`",
    ),
    (
        "requested lease not found",
        "it has expired or was revoked; `quorate lease list` shows those there are",
    ),
    ("has been compacted", "the history up to there is gone: name a newer revision"),
    ("not enough started members", "start the members that are down first; `quorate status` shows them"),
    ("unhealthy cluster", "a voter is not connected; `quorate status` shows the members"),
    ("in sync with leader", "wait until it has caught up"),
    ("member not found", "`quorate member list` shows the ids"),
    (
        "bad leader transferee",
        "name a voting member that is up; see `quorate voters` and `quorate member list`",
    ),
    ("no connection available", "this member's disk is full or hangs: name another one with --endpoints"),
    ("etcdserver: no leader", "a majority of the members must run; `quorate status` shows them"),
    (
        "once all members run release",
        "`quorate upgrade` shows their releases; a level that is held needs `quorate upgrade resume`",
    ),
    ("there is no such bucket", "`quorate files bucket list` shows those there are"),
    ("the new name is taken", "--replace replaces what is there"),
];

fn remedy(message: &str) -> String {
    // A refusal that mentions `--force` comes from a safety guard, and already includes its remedy.
    let found = REMEDIES.iter().find(|(part, _)| message.contains(part) && !message.contains("--force"));
    found.map(|(_, remedy)| format!("\n  {remedy}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(message: &str) -> ClientError {
        ClientError::Refused { endpoint: "a:1".into(), code: Code::NotFound, message: message.into() }
    }

    #[test]
    fn refusals_name_the_remedy_where_there_is_one() {
        assert_eq!(refused("etcdserver: odd").to_string(), "a:1: etcdserver: odd (NotFound)");
        let text = refused("etcdserver: root user does not exist").to_string();
        assert!(text.ends_with("\n  make it with `quorate user add root`"), "{text}");
    }

    #[test]
    fn exit_codes_tell_what_may_be_repeated() {
        assert_eq!(ClientError::Unreachable(Vec::new()).exit_code(), 3);
        assert_eq!(ClientError::Unknown(Box::new(refused("x"))).exit_code(), 4);
        assert_eq!(refused("x").exit_code(), 1);
        assert_eq!(ClientError::Command(7).exit_code(), 7);
    }
}
