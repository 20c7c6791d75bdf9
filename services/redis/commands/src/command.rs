//! The description of a command: its arity, keys, flags and function.

use quorate_resp::{Reply, parse_integer};

use crate::args::keyword;
use crate::database::Database;
use crate::engine::Engine;
use crate::error::Result;
use crate::session::Client;

/// The words of a request, beginning with the command's name. Their number fits the command's arity.
pub(crate) type Args<'a> = &'a [&'a [u8]];

/// An ACL category and its commands. The category is empty for commands about the server.
pub(crate) type Group = (&'static str, &'static [Command]);

/// The flags of commands.
pub(crate) mod flags {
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
    /// The command is reported to [`Environment::audit`](crate::Environment::audit).
    pub const AUDITED: u32 = 1 << 23;
}

/// The positions of a command's keys among its arguments.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Keys {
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
    /// The first half of the words after `STREAMS`.
    Streams,
    /// The first argument, and the target of the last `STORE` among the options of `SORT`.
    Sort,
    /// The first argument, and the targets of `STORE` and `STOREDIST` among the options of `GEORADIUS`.
    Radius,
    /// There are no keys, but clients route by the channels from position 1 to this one.
    ShardChannels(i8),
}

pub(crate) const ONE_KEY: Keys = Keys::Range(1, 1, 1);

pub(crate) type DataFunction = fn(&mut Database, Args, &mut Reply) -> Result;
pub(crate) type ServerFunction = fn(&mut Engine, &mut Client, Args, &mut Reply) -> Result;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Handler {
    /// A function that sees only the database. It must not fail after its first write.
    Data(DataFunction),
    Server(ServerFunction),
    /// Subcommands, named like `config|get`. One that has just the parent's name handles a request without a
    /// subcommand.
    Subcommands(&'static [Command]),
    /// The command is not served, for this reason.
    Refused(&'static str),
}

#[derive(Debug)]
pub struct Command {
    /// The name in lower case.
    pub name: &'static str,
    /// The number of words in a request, including the command's name. `-n` means at least `n`.
    pub arity: i8,
    pub(crate) flags: u32,
    pub(crate) keys: Keys,
    pub(crate) handler: Handler,
}

pub(crate) const fn data(
    name: &'static str,
    arity: i8,
    flags: u32,
    keys: Keys,
    run: DataFunction,
) -> Command {
    Command { name, arity, flags, keys, handler: Handler::Data(run) }
}

pub(crate) const fn server(name: &'static str, arity: i8, flags: u32, run: ServerFunction) -> Command {
    Command { name, arity, flags, keys: Keys::None, handler: Handler::Server(run) }
}

pub(crate) const fn container(name: &'static str, subcommands: &'static [Command]) -> Command {
    Command { name, arity: -2, flags: 0, keys: Keys::None, handler: Handler::Subcommands(subcommands) }
}

pub(crate) const fn refused(name: &'static str, reason: &'static str) -> Command {
    Command { name, arity: -1, flags: 0, keys: Keys::None, handler: Handler::Refused(reason) }
}

impl Command {
    /// Returns the reason why the command is not served, if it is not.
    pub fn refusal(&self) -> Option<&'static str> {
        if let Handler::Refused(reason) = self.handler { Some(reason) } else { None }
    }

    pub fn subcommands(&self) -> &'static [Command] {
        if let Handler::Subcommands(subcommands) = self.handler { subcommands } else { &[] }
    }

    pub(crate) fn served_subcommands(&self) -> impl Iterator<Item = &'static Command> {
        self.subcommands().iter().filter(|command| command.refusal().is_none() && command.name.contains('|'))
    }

    /// Returns true if the command has any of these flags.
    pub(crate) fn has(&self, flags: u32) -> bool {
        self.flags & flags != 0
    }

    pub(crate) fn accepts(&self, words: usize) -> bool {
        let arity = usize::from(self.arity.unsigned_abs());
        words == arity || self.arity < 0 && words > arity
    }

    /// Visits the positions of the keys in a request.
    pub(crate) fn for_each_key(&self, args: Args, visit: &mut dyn FnMut(usize)) {
        match self.keys {
            Keys::None | Keys::ShardChannels(_) => {}
            Keys::Range(first, last, step) => {
                let end = if last < 0 { args.len() } else { 0 }.saturating_add_signed(isize::from(last) + 1);
                (first.into()..end.min(args.len())).step_by(step.into()).for_each(visit);
            }
            Keys::Counted { at, has_target } => {
                let first = usize::from(at) + 1;
                let count = args.get(first - 1).and_then(|word| usize::try_from(parse_integer(word)?).ok());
                let count = count.filter(|count| *count <= args.len() - first).unwrap_or(0);
                has_target.then_some(1).into_iter().chain(first..first + count).for_each(visit);
            }
            Keys::Sort => [1].into_iter().chain(sort_target(args)).for_each(visit),
            Keys::Radius => {
                visit(1);
                let mut rest = 5..args.len();
                while rest.any(|at| matches!(&*keyword(args[at]), b"store" | b"storedist")) {
                    rest.next().into_iter().for_each(&mut *visit);
                }
            }
            Keys::Streams => {
                let mut at = 1;
                while let Some(word) = args.get(at) {
                    at += match &*keyword(word) {
                        b"streams" => return (at + 1..).take((args.len() - at - 1) / 2).for_each(visit),
                        b"group" => 3,
                        b"count" | b"block" => 2,
                        _ => 1,
                    };
                }
            }
        }
    }
}

fn sort_target(args: Args) -> Option<usize> {
    let mut target = None;
    let mut at = 2;
    while at + 1 < args.len() {
        at += match &*keyword(args[at]) {
            b"store" => {
                target = Some(at + 1);
                2
            }
            b"by" | b"get" => 2,
            b"limit" => 3,
            _ => 1,
        };
    }
    target
}
