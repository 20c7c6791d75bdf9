//! Limits on the size of a request. They are needed because a bucket serves no other request while it applies
//! a command or answers a query.

pub const MAX_KEY_BYTES: usize = 1024;

/// The maximum number of operations in one [`Command::Change`](crate::Command::Change) or
/// [`Command::DeleteEach`](crate::Command::DeleteEach).
pub const MAX_OPERATIONS: usize = 1000;

/// The maximum number of objects that one command renames.
pub const MAX_RENAMED: usize = 10_000;

/// The number of idempotency [tokens](crate::Token) that a bucket remembers to recognize repeated requests.
pub const MAX_RECEIPTS: u32 = 10_000;

/// The maximum size of an encoded command.
pub const MAX_COMMAND_BYTES: usize = 2 << 20;

/// The maximum number of items, including folders, in a page of a listing or a backup.
pub const MAX_PAGE: u32 = 1000;
