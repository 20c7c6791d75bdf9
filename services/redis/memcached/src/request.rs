//! Parses the line with which a request begins.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::flags::Flags;
use crate::stats::Report;
use crate::words::{BAD_FORMAT, Parsed, UNKNOWN, Words, number};

const MAX_KEY_BYTES: usize = 250;
const MAX_META_WORDS: usize = 20;
const MAX_OPAQUE_BYTES: usize = 32;
const MAX_ANNOUNCED_BYTES: usize = i32::MAX as usize - 2;

const BAD_EXPTIME: &str = "CLIENT_ERROR invalid exptime argument";
const BAD_DELETE: &str = "CLIENT_ERROR bad command line format.  Usage: delete <key> [noreply]";

#[derive(Debug)]
pub struct Request<'a> {
    pub command: Parsed<Command<'a>>,
    /// The length of the data that follow the line. Unlike Memcached, a cache skips them if the line is
    /// malformed otherwise, so that a value is never executed because its key is too long.
    pub data_bytes: Option<usize>,
    /// The client has said `noreply`, and expects not even an error.
    pub is_silent: bool,
}

#[derive(Debug)]
pub enum Command<'a> {
    Item(Operation<'a>),
    /// The flush takes effect at this time of expiry, or at once if that is 0.
    Flush(i64),
    Stats(Report),
    /// A command that only has this reply.
    Constant(&'static str),
    Quit,
}

#[derive(Debug)]
pub struct Operation<'a> {
    pub(crate) action: Action<'a>,
    pub(crate) key: Cow<'a, [u8]>,
    pub(crate) flags: Flags<'a>,
    pub(crate) is_meta: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action<'a> {
    /// `keys` is the end of the line. The operation concerns the first of them.
    Get {
        shows_cas: bool,
        keys: &'a [u8],
    },
    MetaGet,
    Describe,
    Store(Mode),
    Delete,
    Touch,
    Increment,
    Decrement,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Set,
    Add,
    Replace,
    Append,
    Prepend,
}

impl Operation<'_> {
    pub fn may_add_data(&self) -> bool {
        matches!(self.action, Action::Store(_)) || self.flags.vivify.is_some()
    }

    /// Returns true if it does no harm to execute the operation twice.
    pub(crate) fn is_read(&self) -> bool {
        let Flags { exptime, vivify, recache, .. } = self.flags;
        matches!(self.action, Action::Get { .. } | Action::MetaGet | Action::Describe)
            && exptime.or(vivify).or(recache).is_none()
            && !self.flags.records_access()
    }
}

impl<'a> Request<'a> {
    /// Parses a line without its line break.
    pub fn parse(line: &'a [u8]) -> Self {
        let mut rest = Words(line);
        let name = rest.next().unwrap_or_default();
        let args = Vec::from_iter(rest.clone().take(MAX_META_WORDS));
        let length = |word: &[u8]| number::<usize>(word).filter(|bytes| *bytes <= MAX_ANNOUNCED_BYTES);
        let mut data_bytes = None;
        let (command, takes_noreply) = match (name, args.len()) {
            (b"get" | b"gets" | b"gat" | b"gats", 1..) => (retrieval(name, rest), false),
            (b"set" | b"add" | b"replace" | b"append" | b"prepend", 4..=5) | (b"cas", 5..=6) => {
                data_bytes = length(args[3]);
                (data_bytes.ok_or(BAD_FORMAT).and(storage(name, &args)), true)
            }
            (b"incr" | b"decr" | b"touch", 2..=3) | (b"delete", 1..=3) => {
                (update(name, &args), args.len() > 1)
            }
            (b"ms", 1..) => {
                data_bytes = args.get(1).copied().and_then(length);
                (data_bytes.ok_or(BAD_FORMAT).and(meta(name, &args, rest)), false)
            }
            (b"mg" | b"md" | b"ma", 1..) | (b"me", _) => (meta(name, &args, rest), false),
            (b"flush_all", 0..=2) => match args[..] {
                [] | [b"noreply"] => (Ok(Command::Flush(0)), true),
                [delay, ..] => (number(delay).map(Command::Flush).ok_or(BAD_EXPTIME), true),
            },
            (b"verbosity", 1..=2) => {
                (number::<u32>(args[0]).map(|_| Command::Constant("OK")).ok_or(BAD_FORMAT), true)
            }
            _ => (about_server(name, &args), false),
        };
        Request { command, data_bytes, is_silent: takes_noreply && matches!(args[..], [.., b"noreply"]) }
    }
}

fn checked_key(word: &[u8]) -> Parsed<Cow<'_, [u8]>> {
    if word.len() <= MAX_KEY_BYTES { Ok(word.into()) } else { Err(BAD_FORMAT) }
}

fn retrieval<'a>(name: &[u8], mut rest: Words<'a>) -> Parsed<Command<'a>> {
    let mut flags = Flags::default();
    if name.starts_with(b"gat") {
        flags.exptime = Some(rest.next().and_then(number).ok_or(BAD_EXPTIME)?);
    }
    rest.clone().try_for_each(|key| checked_key(key).map(drop))?;
    let action = Action::Get { shows_cas: name.ends_with(b"s"), keys: rest.0 };
    let Some(key) = rest.next() else { return Ok(Command::Constant("END")) };
    Ok(Command::Item(Operation { action, key: key.into(), flags, is_meta: false }))
}

fn storage<'a>(name: &[u8], args: &[&'a [u8]]) -> Parsed<Command<'a>> {
    let mut flags = Flags::default();
    flags.client_flags = number(args[1]).ok_or(BAD_FORMAT)?;
    flags.exptime = Some(number(args[2]).ok_or(BAD_FORMAT)?);
    if name == b"cas" {
        flags.cas = Some(number(args[4]).ok_or(BAD_FORMAT)?);
    }
    let action = Action::Store(match name {
        b"add" => Mode::Add,
        b"replace" => Mode::Replace,
        b"append" => Mode::Append,
        b"prepend" => Mode::Prepend,
        _ => Mode::Set,
    });
    Ok(Command::Item(Operation { action, key: checked_key(args[0])?, flags, is_meta: false }))
}

fn update<'a>(name: &[u8], args: &[&'a [u8]]) -> Parsed<Command<'a>> {
    if name == b"delete" && !matches!(args, [_] | [_, b"0" | b"noreply"] | [_, b"0", b"noreply"]) {
        return Err(BAD_DELETE);
    }
    let key = checked_key(args[0])?;
    let mut flags = Flags::default();
    let action = match name {
        b"delete" => Action::Delete,
        b"touch" => {
            flags.exptime = Some(number(args[1]).ok_or(BAD_EXPTIME)?);
            Action::Touch
        }
        _ => {
            flags.delta = Some(number(args[1]).ok_or("CLIENT_ERROR invalid numeric delta argument")?);
            if name == b"incr" { Action::Increment } else { Action::Decrement }
        }
    };
    Ok(Command::Item(Operation { action, key, flags, is_meta: false }))
}

fn meta<'a>(name: &[u8], args: &[&'a [u8]], mut rest: Words<'a>) -> Parsed<Command<'a>> {
    let mut key = checked_key(rest.next().ok_or(BAD_FORMAT)?)?;
    match name {
        b"mg" if args.len() >= MAX_META_WORDS => return Err("CLIENT_ERROR options flags are too long"),
        _ if args.len() >= MAX_META_WORDS => return Err("CLIENT_ERROR options flags too long"),
        b"ms" => _ = rest.next(),
        _ => {}
    }
    let reword = |error: &'static str| match name {
        b"md" | b"ma" => "CLIENT_ERROR invalid or duplicate flag",
        _ => error,
    };
    let flags = Flags::parse(rest.clone()).map_err(reword)?;
    if flags.has(b'b') {
        key = BASE64_STANDARD.decode(&key).map_err(|_| reword("CLIENT_ERROR error decoding key"))?.into();
    }
    let action = match (name, flags.mode) {
        (b"mg", _) => Action::MetaGet,
        (b"md", _) => Action::Delete,
        (b"me", _) => Action::Describe,
        (b"ma", None | Some(b'I' | b'+')) => Action::Increment,
        (b"ma", Some(b'D' | b'-')) => Action::Decrement,
        (b"ma", _) => return Err("CLIENT_ERROR invalid mode for ma M token"),
        (_, None | Some(b'S')) => Action::Store(Mode::Set),
        (_, Some(b'E')) => Action::Store(Mode::Add),
        (_, Some(b'R')) => Action::Store(Mode::Replace),
        (_, Some(b'A')) => Action::Store(Mode::Append),
        (_, Some(b'P')) => Action::Store(Mode::Prepend),
        _ => return Err("CLIENT_ERROR invalid mode for ms M token"),
    };
    if rest.any(|word| word.starts_with(b"O") && word.len() > MAX_OPAQUE_BYTES) {
        return Err("CLIENT_ERROR opaque token too long");
    }
    Ok(Command::Item(Operation { action, key, flags, is_meta: true }))
}

fn about_server<'a>(name: &[u8], args: &[&[u8]]) -> Parsed<Command<'a>> {
    Ok(match (name, args) {
        (b"mn", _) => Command::Constant("MN"),
        (b"quit", _) => Command::Quit,
        (b"version", _) => Command::Constant("VERSION 1.6.45"),
        (b"stats", []) => Command::Stats(Report::General),
        (b"stats", [b"settings", ..]) => Command::Stats(Report::Settings),
        (b"stats", [b"reset", ..]) => Command::Stats(Report::Reset),
        (b"stats", [b"items", ..]) => Command::Constant("END"),
        (b"stats", [b"slabs", ..]) => {
            Command::Constant("STAT active_slabs 0\r\nSTAT total_malloced 0\r\nEND")
        }
        (b"stats", [b"sizes", ..]) => Command::Constant("STAT sizes_status disabled\r\nEND"),
        (b"shutdown", _) => return Err("ERROR: shutdown not enabled"),
        (b"watch", _) => return Err("CLIENT_ERROR watch commands not allowed"),
        _ => return Err(UNKNOWN),
    })
}
