//! The names of gRPC metadata with which clients and members negotiate a guarded command.

/// In a request, `true` overrides the guards that keep a command from making data unavailable.
pub const FORCE: &str = "quorate-force";

/// In an error that has one of etcd's fixed texts, the detailed reason, in UTF-8.
pub const REASON: &str = "quorate-reason-bin";
