//! The gRPC metadata keys for guards, the checks that refuse an operator's command if it is unsafe.

/// In a request, `true` overrides the guards that keep a command from making data unavailable.
pub const FORCE: &str = "quorate-force";

/// Carries the detailed reason, in UTF-8, for an error whose text must be one of etcd's fixed ones.
pub const REASON: &str = "quorate-reason-bin";
