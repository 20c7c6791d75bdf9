//! The gRPC metadata keys for *guards*. A guard is a check that refuses an operator's command if the command
//! is unsafe.

/// If a request sets this key to `true`, it skips the safety checks that keep a command from making data
/// unavailable.
pub const FORCE: &str = "quorate-force";

/// Carries the detailed reason for an error, in UTF-8, if the error's message must be one of etcd's fixed
/// texts.
pub const REASON: &str = "quorate-reason-bin";
