//! The description of a command: its arity, keys, flags and function.

pub(crate) use quorate_data::command::{Args, DataFunction, Keys, ONE_KEY, flags};
use quorate_resp::{Reply, parse_integer};

use crate::args::keyword;
use crate::engine::Engine;
use crate::error::Result;
use crate::session::Client;

/// An ACL category and its commands. The category is empty for commands about the server.
pub(crate) type Group = (&'static str, &'static [Command]);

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
            Keys::CountedPairs => {
                let count = args.get(1).and_then(|word| usize::try_from(parse_integer(word)?).ok());
                (2..)
                    .step_by(2)
                    .take(count.filter(|count| *count < args.len() / 2).unwrap_or(0))
                    .for_each(visit);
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
