//! The replies that a connection has not written yet, and that hold the only copy of some data.
//!
//! Plain pops are undone if their replies are never written. Nothing else can be: a transaction or script
//! would be left without a part, and a key that `GETDEL` has taken, or that expires, would return for good.
//! Those replies are *owed*, and a member keeps them until their client leaves or the member stops.
//!
//! A reply that has been written only in part counts as unwritten, since no client can parse it.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::{Decimal, Frame, encode_request, parse_integer, split_request};
use quorate_table::{Db, key_slot};

use crate::args::{is, keyword};
use crate::contract::Answer;
use crate::session::Client;

/// A request gives back no further pop once it has so many words or bytes.
const RETURN_WORDS: usize = 10_000;
const RETURN_BYTES: usize = 1 << 20;

type Words = Vec<Vec<u8>>;

/// The command that undoes a pop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Inverse {
    PushLeft,
    PushRight,
    AddToSet,
    AddToSortedSet,
}

impl Inverse {
    /// Returns the inverse of a request, and its key unless the reply begins with that.
    fn of<'a>(args: &[&'a [u8]]) -> Option<(Inverse, Option<&'a [u8]>)> {
        // Most requests end here.
        if !args[0].windows(3).any(|letters| letters.eq_ignore_ascii_case(b"pop")) {
            return None;
        }
        let of_list = |count_at: usize| {
            let count = usize::try_from(parse_integer(args.get(count_at)?)?).ok()?;
            let end = args.get(count.checked_add(count_at + 1)?)?;
            Some(if is(end, "left") { Inverse::PushLeft } else { Inverse::PushRight })
        };
        let key = args.get(1).copied();
        Some(match &*keyword(args[0]) {
            b"lpop" => (Inverse::PushLeft, key),
            b"rpop" => (Inverse::PushRight, key),
            b"spop" => (Inverse::AddToSet, key),
            b"zpopmin" | b"zpopmax" => (Inverse::AddToSortedSet, key),
            b"blpop" => (Inverse::PushLeft, None),
            b"brpop" => (Inverse::PushRight, None),
            b"lmpop" => (of_list(1)?, None),
            b"blmpop" => (of_list(2)?, None),
            b"bzpopmin" | b"bzpopmax" | b"zmpop" | b"bzmpop" => (Inverse::AddToSortedSet, None),
            _ => return None,
        })
    }
}

/// Returns true if one of these requests pops.
pub fn has_pop(requests: &[u8]) -> bool {
    has_request(requests, |args| Inverse::of(args).is_some())
}

/// Returns true if one of these requests may return data that it removes, and is not a plain pop.
pub fn is_irreversible(requests: &[u8]) -> bool {
    has_request(requests, takes_for_good)
}

/// Returns true if one of these requests pops, or [is irreversible](is_irreversible).
pub fn may_take(requests: &[u8]) -> bool {
    has_request(requests, |args| Inverse::of(args).is_some() || takes_for_good(args))
}

fn takes_for_good(args: &[&[u8]]) -> bool {
    let has_option = |name: &str| args.iter().skip(3).any(|word| is(word, name));
    match &*keyword(args[0]) {
        b"getdel" | b"getset" | b"hgetdel" | b"exec" | b"eval" | b"evalsha" | b"fcall" => true,
        b"set" => has_option("get"),
        b"xreadgroup" => has_option("noack"),
        _ => false,
    }
}

fn has_request(mut requests: &[u8], is_wanted: impl Fn(&[&[u8]]) -> bool) -> bool {
    let mut args = Vec::new();
    while let Some(rest) = split_request(requests, &mut args) {
        if is_wanted(&args) {
            return true;
        }
        requests = rest;
    }
    false
}

#[derive(Debug)]
struct Pop {
    /// The position in the connection's output at which the reply ends.
    end: u64,
    db: Db,
    inverse: Inverse,
    key: Option<Vec<u8>>,
    reply: Bytes,
}

impl Pop {
    /// Returns the key, and the further arguments of the inverse.
    fn into_arguments(self) -> Option<(Vec<u8>, Words)> {
        let mut words = Vec::new();
        flatten(Frame::parse(&self.reply).ok()??.0, &mut words);
        // The last element must be pushed first. This also puts each score before its member.
        words.reverse();
        let key = self.key.or_else(|| words.pop())?;
        (!words.is_empty()).then_some((key, words))
    }
}

fn flatten(frame: Frame, words: &mut Words) {
    match frame {
        Frame::Bulk(word) | Frame::Double(word) => words.push(word),
        Frame::Array(items) | Frame::Set(items) => items.into_iter().for_each(|item| flatten(item, words)),
        _ => {}
    }
}

#[derive(Debug, Default)]
pub struct Pops {
    unwritten: VecDeque<Pop>,
    key_bytes: usize,
    written: u64,
    /// The position in the output at which the last reply that is owed ends.
    owed_end: u64,
}

impl Pops {
    /// Notes the reply to a request, if that pops. `ahead` is the size of the unwritten output before it.
    pub fn note(&mut self, db: Db, args: &[&[u8]], reply: &Bytes, ahead: usize) {
        let is_empty =
            matches!(reply[..], [] | [b'+' | b'-' | b'_', ..] | [_, b'-', ..] | [b'*' | b'~', b'0', ..]);
        if let Some((inverse, key)) = Inverse::of(args).filter(|_| !is_empty) {
            let end = self.written + (ahead + reply.len()) as u64;
            self.key_bytes += key.map_or(0, <[u8]>::len);
            self.unwritten.push_back(Pop { end, db, inverse, key: key.map(Vec::from), reply: reply.clone() });
        }
    }

    /// Like [`note`](Self::note), for the answer to a call. `session` is the encoded session before it.
    pub fn note_answer(&mut self, session: &[u8], requests: &[u8], answer: &Answer, ahead: usize) {
        let replies = &answer.replies;
        if replies.is_empty() || answer.is_large_read || !may_take(requests) {
            return;
        }
        let has_noted_all = !answer.has_expiring_pop
            && (!has_pop(requests) || self.note_each(session, requests, replies, ahead).is_some());
        if !has_noted_all || is_irreversible(requests) {
            self.owe(ahead + replies.len());
        }
    }

    /// Returns `None` if the replies cannot be paired with their requests and databases.
    fn note_each(
        &mut self,
        session: &[u8],
        mut requests: &[u8],
        replies: &Bytes,
        ahead: usize,
    ) -> Option<()> {
        let client = Client::restore(0, Bytes::copy_from_slice(session), 0).ok()?;
        // An open transaction may change the database, or the pairing, at its `EXEC`.
        if has_request(client.queued(), |args| is(args[0], "select") || breaks_pairing(args))
            || client.profile.is_muted
            || client.profile.skips_next_reply
        {
            return None;
        }
        let mut args = Vec::new();
        let mut db = client.profile.db;
        let mut start = 0;
        while let Some(rest) = split_request(requests, &mut args) {
            let len = match rest {
                _ if breaks_pairing(&args) => return None,
                [] => replies.len() - start,
                _ => Frame::parse(&replies[start..]).ok()??.1,
            };
            let reply = replies.slice(start..start + len);
            if is(args[0], "select") && !reply.starts_with(b"-") {
                let number = Db::try_from(parse_integer(args.get(1)?)?).ok();
                db = number.filter(|_| reply.starts_with(b"+OK"))?;
            } else if is(args[0], "reset") && reply.starts_with(b"+") {
                db = 0;
            }
            self.note(db, &args, &reply, ahead + start);
            start += len;
            requests = rest;
        }
        Some(())
    }

    /// Notes that the next `bytes` of the output end with a reply that is owed.
    pub fn owe(&mut self, bytes: usize) {
        self.owed_end = self.written + bytes as u64;
    }

    pub fn is_owed(&self) -> bool {
        self.written < self.owed_end
    }

    pub fn on_written(&mut self, count: usize) {
        self.written += count as u64;
        while let Some(pop) = self.unwritten.pop_front_if(|pop| pop.end <= self.written) {
            self.key_bytes -= pop.key.map_or(0, |key| key.len());
        }
    }

    pub fn is_empty(&self) -> bool {
        self.unwritten.is_empty()
    }

    /// Does not include the replies, which are those of the output.
    pub fn memory(&self) -> usize {
        self.unwritten.len() * size_of::<Pop>() + self.key_bytes
    }

    /// Returns what undoes the pops, in the order in which it must be executed.
    pub fn into_returns(self) -> Vec<Return> {
        let mut batches: BTreeMap<_, Vec<(usize, Words)>> = BTreeMap::new();
        for pop in self.unwritten.into_iter().rev() {
            let target = (pop.db, pop.inverse);
            let size = pop.reply.len();
            let Some((key, words)) = pop.into_arguments() else { continue };
            let batches = batches.entry((target, key)).or_default();
            match batches.last_mut().filter(|(bytes, all)| *bytes < RETURN_BYTES && all.len() < RETURN_WORDS)
            {
                Some((bytes, all)) => {
                    *bytes += size;
                    all.extend(words);
                }
                None => batches.push((size, words)),
            }
        }
        let mut returns = Vec::new();
        for (((db, inverse), key), batches) in batches {
            for (_, words) in batches {
                returns.push(Return { db, inverse, key: key.clone(), words });
            }
        }
        returns
    }
}

/// Returns true for a request that may not have exactly one reply, or that changes which requests have one.
fn breaks_pairing(args: &[&[u8]]) -> bool {
    keyword(args[0]).ends_with(b"subscribe")
        || is(args[0], "monitor")
        || is(args[0], "client") && args.get(1).is_some_and(|word| is(word, "reply"))
}

/// Elements that go back into one key.
#[derive(Debug)]
pub struct Return {
    db: Db,
    inverse: Inverse,
    key: Vec<u8>,
    words: Words,
}

impl Return {
    pub fn slot(&self) -> u16 {
        key_slot(&self.key)
    }

    /// Returns the memory that it takes.
    pub fn size(&self) -> usize {
        self.words.iter().chain([&self.key]).map(|word| size_of::<Vec<u8>>() + word.len()).sum()
    }

    /// Returns an operator's request, which can be repeated. The numbers of a chain count from 1, and each
    /// may be sent only after the one before has been answered.
    pub fn encode(&self, chain: u64, number: u64) -> Bytes {
        let numbers = [chain.cast_signed(), number.cast_signed(), self.db.into()].map(Decimal::new);
        let name = match self.inverse {
            Inverse::PushLeft => "LPUSH",
            Inverse::PushRight => "RPUSH",
            Inverse::AddToSet => "SADD",
            Inverse::AddToSortedSet => "ZADD",
        };
        let mut args = Vec::from([&b"TRANSFER"[..], &b"RETURN"[..]]);
        args.extend(numbers.iter().map(|number| &number[..]));
        args.extend([name.as_bytes(), &self.key[..]]);
        // A member that has been added again keeps its newer score.
        args.extend((self.inverse == Inverse::AddToSortedSet).then_some(&b"NX"[..]));
        args.extend(self.words.iter().map(Vec::as_slice));
        let mut request = Vec::new();
        encode_request(&args, &mut request);
        request.into()
    }
}
