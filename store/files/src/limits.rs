//! Bounds of a request. A bucket serves nobody else while it applies a command or answers a query.

pub const MAX_KEY_BYTES: usize = 1024;

/// Of one [`Command::Change`](crate::Command::Change) or [`Command::DeleteEach`](crate::Command::DeleteEach).
pub const MAX_OPERATIONS: usize = 1000;

/// Objects that one command moves.
pub const MAX_RENAMED: usize = 10_000;

/// Of an encoded command.
pub const MAX_COMMAND_BYTES: usize = 2 << 20;

/// Entries and folders of a page.
pub const MAX_PAGE: u32 = 1000;
