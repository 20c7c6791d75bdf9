//! How a command can end other than with its reply.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use quorate_table::Type;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The text of an error reply, with its code. It replaces all that the command has replied so far.
    Reply(Cow<'static, [u8]>),
    /// Like `Reply`, but for a limit that Redis lacks or would not check at this point. No application
    /// expects it halfway through a transaction or script, so those are rolled back as a whole.
    Limit(Cow<'static, [u8]>),
    /// The command has had no effect, and must be repeated on a thread that has time for it.
    Slow,
    /// The command must be repeated once a key is ready. Only `Database::can_block` allows this.
    Block(Box<Block>),
}

/// What a blocked command waits for: one of `keys` to become ready or, if `keys` is empty, a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// A key is ready when it has changed and has this type.
    pub kind: Type,
    /// With 0, the command waits forever.
    pub timeout_ms: u64,
    /// The positions of the keys in the original request.
    pub keys: Range<usize>,
    /// An encoded request to repeat in place of the original, as when `XREAD` has resolved `$`.
    pub rewritten: Option<Vec<u8>>,
    /// A key is also ready when it is deleted or gets another type.
    pub wakes_on_delete: bool,
}

pub type Result<T = ()> = core::result::Result<T, Error>;

pub const SYNTAX: Error = Error::text("ERR syntax error");
pub const WRONG_TYPE: Error =
    Error::text("WRONGTYPE Operation against a key holding the wrong kind of value");
pub const REPLY_TOO_LARGE: Error =
    Error::limit("ERR the reply is too large for this cache, so nothing was changed; see its --memory");
pub const OUT_OF_MEMORY: Error = Error::limit("OOM command not allowed when used memory > 'maxmemory'.");

const MAX_WORD_BYTES: usize = 64 << 10;

/// Returns the part of an argument that Redis quotes in an error.
pub fn quoted(word: &[u8], max_bytes: usize) -> &[u8] {
    &word[..word.iter().take(max_bytes).take_while(|byte| **byte != 0).count()]
}

impl Error {
    pub const fn text(text: &'static str) -> Self {
        Error::Reply(Cow::Borrowed(text.as_bytes()))
    }

    pub const fn limit(text: &'static str) -> Self {
        Error::Limit(Cow::Borrowed(text.as_bytes()))
    }

    pub fn exceeded(text: String) -> Self {
        Error::Limit(text.into_bytes().into())
    }

    /// Builds an error reply by concatenating `parts`, which may contain a client's raw bytes.
    pub fn joined(parts: &[&[u8]]) -> Self {
        Error::Reply(parts.concat().into())
    }

    /// Builds an error reply from `before`, the client's `word` cut to `MAX_WORD_BYTES`, and `after`.
    pub fn quoting(before: &str, word: &[u8], after: &str) -> Self {
        Error::joined(&[before.as_bytes(), quoted(word, MAX_WORD_BYTES), after.as_bytes()])
    }

    /// Returns the error for a subcommand with more words than it takes.
    pub fn subcommand_syntax(args: &[&[u8]]) -> Self {
        let before = b"ERR unknown subcommand or wrong number of arguments for '";
        Error::joined(&[before, args[1], b"'. Try ", &args[0].to_ascii_uppercase(), b" HELP."])
    }

    pub fn arity(command: &str) -> Self {
        Error::joined(&[b"ERR wrong number of arguments for '", command.as_bytes(), b"' command"])
    }
}

impl From<&'static str> for Error {
    fn from(text: &'static str) -> Self {
        Error::text(text)
    }
}

impl From<String> for Error {
    fn from(text: String) -> Self {
        Error::Reply(text.into_bytes().into())
    }
}
