//! Keeps the names of keys from users who may not read them. Redis checks only the keys that a request names.
//!
//! A request that lists keys is refused unless the user may read all that it could list: a filtered list
//! would pass for a complete one. Keyspace notifications are filtered, since a subscription such as `*` is
//! also for other messages.

use alloc::vec;
use alloc::vec::Vec;

use crate::args::is;
use crate::command::{Args, Command};
use crate::engine::Engine;
use crate::session::Login;
use crate::users::selector::{READS, Selector};

/// The prefix of every key.
const ALL_KEYS: &[u8] = b"";

/// Returns the bytes with which every match of a glob pattern begins.
fn literal_prefix(pattern: &[u8]) -> &[u8] {
    pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default()
}

/// Returns prefixes that cover all keys which a request could list. It may have too few arguments.
pub(super) fn listed_prefixes<'a>(command: &Command, args: Args<'a>) -> Vec<&'a [u8]> {
    let word = |at: usize| args.get(at).copied().unwrap_or_default();
    match command.name {
        "keys" => vec![literal_prefix(word(1))],
        "scan" => {
            let last = (2..args.len()).step_by(2).rfind(|at| is(word(*at), "match"));
            vec![literal_prefix(last.map(|at| word(at + 1)).unwrap_or_default())]
        }
        "randomkey" => vec![ALL_KEYS],
        "cluster" if is(word(1), "getkeysinslot") => vec![ALL_KEYS],
        "client|tracking" if is(word(2), "on") => broadcast_prefixes(&args[3..]),
        _ => Vec::new(),
    }
}

fn broadcast_prefixes<'a>(options: Args<'a>) -> Vec<&'a [u8]> {
    let mut prefixes = Vec::new();
    let mut is_broadcast = false;
    let mut words = options.iter().copied();
    while let Some(word) = words.next() {
        is_broadcast |= is(word, "bcast");
        if is(word, "prefix") {
            prefixes.extend(words.next());
        }
    }
    if is_broadcast && prefixes.is_empty() { vec![ALL_KEYS] } else { prefixes }
}

/// Returns the key in the name of a channel such as `__keyspace@0__:key`.
pub(crate) fn key_in_channel(channel: &[u8]) -> Option<&[u8]> {
    channel.strip_prefix(b"__keyspace@")?.splitn(2, |byte| *byte == b':').nth(1)
}

impl Selector {
    /// Returns true if a pattern such as `~mail:*` allows reading every key that begins with `prefix`.
    pub(super) fn can_read_prefix(&self, prefix: &[u8]) -> bool {
        self.keys.iter().any(|(pattern, access)| {
            let literal = literal_prefix(pattern);
            access & READS != 0 && pattern[literal.len()..] == *b"*" && prefix.starts_with(literal)
        })
    }
}

impl Engine {
    /// Returns true if an attached client with this login may learn the name of `key`. Only an operator gets
    /// this far without a login.
    pub(crate) fn can_see_key(&self, login: Option<&Login>, key: &[u8]) -> bool {
        let Some(login) = login else { return true };
        self.users.all().get(&login.name[..]).is_some_and(|user| {
            user.selectors().any(|selector| selector.has_all_keys() || selector.allows_key(key, READS))
        })
    }
}
