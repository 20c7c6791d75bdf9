//! The description of a command on data: its arity, keys, flags and function.

use quorate_resp::Reply;

use crate::database::Database;
use crate::error::Result;

/// An ACL category and its commands.
pub type Group = (&'static str, &'static [Command]);

/// The words of a request, beginning with the command's name. Their number fits the command's arity.
pub type Args<'a> = &'a [&'a [u8]];

/// The flags of commands.
pub mod flags {
    pub const READ: u32 = 1;
    pub const WRITE: u32 = 1 << 1;
    /// The command may add data, so it is refused when memory or disk are full.
    pub const DENY_OOM: u32 = 1 << 2;
    pub const FAST: u32 = 1 << 3;
    pub const ADMIN: u32 = 1 << 4;
    pub const DANGEROUS: u32 = 1 << 5;
    /// The command needs no login.
    pub const NO_AUTH: u32 = 1 << 6;
    pub const NO_SCRIPT: u32 = 1 << 7;
    /// The command is executed at once even after `MULTI`.
    pub const NOT_QUEUED: u32 = 1 << 8;
    /// The reply depends on keys that the arguments do not name, so it waits for all uncommitted mutations.
    pub const ANY_KEY: u32 = 1 << 9;
    /// The command does not count as a use of its keys for eviction.
    pub const NO_TOUCH: u32 = 1 << 10;
    /// The command changes nothing but its own session, so it can be repeated if the leader is lost.
    pub const REPEATABLE: u32 = 1 << 11;
    /// Rolling back the database undoes all that the command does, although its handler can also access
    /// clients.
    pub const REVERSIBLE: u32 = 1 << 12;
    /// The command is throttled like a write, although it is not reported to clients as a write.
    pub const MAY_WRITE: u32 = 1 << 19;
    /// The command may wait for a key.
    pub const BLOCKING: u32 = 1 << 20;
    pub const PUBSUB: u32 = 1 << 21;
    /// The command changes subscriptions. Its confirmations are sent even to a client that wants no replies.
    pub const CONFIRMS: u32 = 1 << 22;
    /// The command is reported to the audit log.
    pub const AUDITED: u32 = 1 << 23;
}

/// The positions of a command's keys among its arguments.
#[derive(Clone, Copy, Debug)]
pub enum Keys {
    None,
    /// The positions of the first and the last key, and the step between keys. A negative last position
    /// counts from the end.
    Range(u8, i8, u8),
    /// The argument at position `at` is the number of keys, and the keys follow it. If `has_target`, there is
    /// one more key at position 1.
    Counted {
        at: u8,
        has_target: bool,
    },
    /// The first argument is the number of keys, and each key is followed by a value.
    CountedPairs,
    /// The first half of the words after `STREAMS`.
    Streams,
    /// The first argument, and the target of the last `STORE` among the options of `SORT`.
    Sort,
    /// The first argument, and the targets of `STORE` and `STOREDIST` among the options of `GEORADIUS`.
    Radius,
    /// There are no keys, but clients route by the channels from position 1 to this one.
    ShardChannels(i8),
}

pub const ONE_KEY: Keys = Keys::Range(1, 1, 1);

pub type DataFunction = fn(&mut Database, Args, &mut Reply) -> Result;

#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// The function must not fail after its first write.
    Function(DataFunction),
    /// Subcommands, named like `xinfo|stream`.
    Subcommands(&'static [Command]),
    /// The subcommand that lists the others.
    Help,
    /// The command is not served, for this reason.
    Refused(&'static str),
}

#[derive(Debug)]
pub struct Command {
    /// The name in lower case.
    pub name: &'static str,
    /// The number of words in a request, including the command's name. `-n` means at least `n`.
    pub arity: i8,
    pub flags: u32,
    pub keys: Keys,
    pub handler: Handler,
}

pub(crate) const fn data(
    name: &'static str,
    arity: i8,
    flags: u32,
    keys: Keys,
    run: DataFunction,
) -> Command {
    Command { name, arity, flags, keys, handler: Handler::Function(run) }
}

pub(crate) const fn container(name: &'static str, subcommands: &'static [Command]) -> Command {
    Command { name, arity: -2, flags: 0, keys: Keys::None, handler: Handler::Subcommands(subcommands) }
}

pub(crate) const fn help(name: &'static str) -> Command {
    Command { name, arity: 2, flags: flags::REPEATABLE, keys: Keys::None, handler: Handler::Help }
}

pub(crate) const fn refused(name: &'static str, reason: &'static str) -> Command {
    Command { name, arity: -1, flags: 0, keys: Keys::None, handler: Handler::Refused(reason) }
}
