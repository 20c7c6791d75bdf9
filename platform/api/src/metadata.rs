//! Quorate's own keys of gRPC metadata. A *guard* is a check that refuses an operator's command if the
//! command is unsafe.

/// If a request sets this key to `true`, it skips the safety checks that keep a command from making data
/// unavailable.
pub const FORCE: &str = "quorate-force";

/// A request with this key that clears an alarm first skips the revisions that another cluster may have used.
pub const SKIP_REVISIONS: &str = "quorate-skip-revisions";

/// A keyspace that is created by a request with this key refuses clients until a snapshot is loaded into it.
/// The key is ignored below level 8.
pub const AWAIT_LOAD: &str = "quorate-await-load";

/// Carries the detailed reason for an error, in UTF-8, if the error's message must be one of etcd's fixed
/// texts.
pub const REASON: &str = "quorate-reason-bin";

/// Carries the member's admin token, which stands for `root` while authentication is off.
pub const ADMIN_TOKEN: &str = "quorate-admin-token";

/// A login with this key gets a token that can be ended, even from a member that signs its tokens.
pub const SESSION: &str = "quorate-session";
