//! Makes one reply of those of several shards. Unless stated otherwise, any error becomes the reply.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use bytes::Bytes;
use quorate_resp::{Decimal, Reply, parse_integer};

use crate::cursor::Cursor;
use crate::frames::{build, elements, error, is_error, text, tokens};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Merge {
    First,
    /// These three combine the integers at equal positions of the replies.
    Sum,
    Minimum,
    Maximum,
    /// The parts of a split write, which answer `OK` or a count. An error says whether any may have been
    /// executed.
    Writes,
    /// Arrays are joined.
    Concatenation,
    /// So many of the newest entries of slow logs.
    Newest(usize),
    /// The elements of arrays are interleaved. This lists the part from which each one comes.
    Interleaving(Vec<u16>),
    /// One of the replies that are not null.
    Choice,
    /// A reply that is not an error, if there is one.
    Success,
    /// The lines of `CLIENT LIST`, once for each client.
    Clients,
    /// Errors are left out. The shards that should have answered are counted.
    Info {
        is_cluster: bool,
        shard_count: usize,
    },
    Scan(Cursor),
}

impl Merge {
    /// `turn` varies the choice among equally good replies.
    pub fn apply(&self, mut replies: Vec<Bytes>, is_resp3: bool, turn: usize) -> Bytes {
        if matches!(self, Merge::Success | Merge::Info { .. }) && !replies.iter().all(|it| is_error(it)) {
            replies.retain(|reply| !is_error(reply));
        }
        if *self == Merge::Writes
            && let Some(failure) = replies.iter().find(|it| is_error(it))
            && replies.iter().any(|it| !is_error(it) || it.starts_with(b"-UNCERTAIN"))
        {
            let cause = String::from_utf8_lossy(failure[1..].trim_ascii_end());
            return error(
                ["UNCERTAIN The command may have been executed for only some keys:", &cause].join(" "),
            );
        }
        if let Some(error) =
            replies.iter().filter(|it| is_error(it)).min_by_key(|it| it.starts_with(b"-NOTBUSY"))
        {
            return error.clone();
        }
        let Some(first) = replies.first().cloned() else {
            return error("TRYAGAIN The shards of this cache have just changed");
        };
        match self {
            Merge::First | Merge::Success => first,
            Merge::Concatenation if !first.starts_with(b"*") => first,
            Merge::Choice => {
                replies.retain(|reply| !matches!(&reply[..], b"_\r\n" | b"$-1\r\n"));
                replies.get(turn % replies.len().max(1)).cloned().unwrap_or(first)
            }
            _ => build(is_resp3, |out| self.write(&replies, out)),
        }
    }

    fn write(&self, replies: &[Bytes], out: &mut Reply) {
        let all_elements = || replies.iter().flat_map(|reply| elements(reply));
        match self {
            Merge::First | Merge::Success | Merge::Choice => out.raw(&replies[0]),
            Merge::Sum | Merge::Writes => combine(replies, i64::saturating_add, out),
            Merge::Minimum => combine(replies, i64::min, out),
            Merge::Maximum => combine(replies, i64::max, out),
            Merge::Concatenation => {
                out.array(all_elements().count());
                all_elements().for_each(|element| out.raw(element));
            }
            Merge::Newest(count) => {
                let mut entries = Vec::from_iter(all_elements());
                entries.sort_by_key(|entry| Reverse(tokens(entry).nth(2).and_then(|time| time.integer())));
                entries.truncate(*count);
                out.array(entries.len());
                entries.iter().for_each(|entry| out.raw(entry));
            }
            Merge::Interleaving(sources) => {
                let mut arrays = Vec::from_iter(replies.iter().map(|reply| elements(reply)));
                out.array(sources.len());
                for source in sources {
                    let element = arrays.get_mut(usize::from(*source)).and_then(Iterator::next);
                    out.raw(element.unwrap_or(b"-ERR a shard's reply is incomplete\r\n"));
                }
            }
            Merge::Clients => {
                let mut ids = BTreeSet::new();
                let lines = replies.iter().flat_map(|reply| text(reply).split_inclusive('\n'));
                let lines = String::from_iter(lines.filter(|&line| ids.insert(line.split(' ').next())));
                out.verbatim(b"txt", lines.as_bytes());
            }
            Merge::Info { is_cluster, shard_count } => {
                let texts = Vec::from_iter(replies.iter().map(|reply| text(reply)));
                let missing = shard_count.saturating_sub(texts.len());
                out.verbatim(b"txt", crate::info::merge(&texts, *is_cluster, missing).as_bytes());
            }
            Merge::Scan(cursor) => {
                let mut both = all_elements();
                let position = both.next().and_then(|it| parse_integer(text(it).as_bytes()));
                let Some((position, keys)) = position.zip(both.next()) else {
                    return out.error(b"ERR a shard's reply is incomplete");
                };
                out.array(2);
                out.bulk(&Decimal::new(cursor.after(position as u64) as i64));
                out.raw(keys);
            }
        }
    }
}

fn combine(replies: &[Bytes], operation: fn(i64, i64) -> i64, out: &mut Reply) {
    let mut others = Vec::from_iter(replies[1..].iter().map(|reply| tokens(reply)));
    for token in tokens(&replies[0]) {
        let integers = others.iter_mut().filter_map(|other| other.next()?.integer());
        let combined = integers.fold(token.integer().unwrap_or(0), operation);
        if token.integer().is_some() { out.integer(combined) } else { out.raw(token.encoded) }
    }
}
