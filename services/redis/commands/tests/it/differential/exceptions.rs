//! What is not compared, and why.

use quorate_resp::Frame;

use super::frames::{items, leaves_mut, text};
use super::grammar::Grammar;
use super::request::Request;

/// The served commands and containers that are not drawn from the grammar.
const NOT_DRAWN: &[(&str, &str)] = &[
    ("auth client hello reset", "they change the session; see `conversations` and `pushes`"),
    ("subscribe psubscribe ssubscribe", "they have several replies; see `conversations`"),
    ("unsubscribe punsubscribe sunsubscribe", "they have several replies; see `conversations`"),
    ("publish spublish pubsub", "they need subscribers; see `conversations`"),
    ("eval eval_ro evalsha evalsha_ro script", "scripts have no grammar; see `conversations` and `scripts`"),
    ("fcall fcall_ro function", "libraries have no grammar; see `conversations` and `scripts`"),
    ("acl", "rules have no grammar, and Redis closes fewer clients; see `acl` and `users`"),
    ("dump restore", "payloads have other bytes; see `payloads`"),
    ("object", "it exposes the encoding of a value"),
    ("memcached", "it carries another protocol; see `memcached`"),
    ("monitor quit", "they take over or end the connection"),
    ("command commandlog config info latency memory role slowlog time", "they describe the server"),
    ("asking cluster readonly readwrite wait waitaof", "they involve other servers"),
    ("sentinel shard transfer", "the oracle does not have them"),
    ("xgroup|help xinfo|help", "the texts are our own"),
];

pub fn not_drawn() -> impl Iterator<Item = &'static str> {
    NOT_DRAWN.iter().flat_map(|(names, _)| names.split(' '))
}

pub fn is_drawn(grammar: &Grammar) -> bool {
    !not_drawn().any(|name| grammar.is_in(name))
}

/// Returns true if Redis 7.2 has refused a form that a cache takes, as Valkey does.
pub fn is_newer_form(request: &Request, theirs: &Frame) -> bool {
    let request = request.unwrapped();
    let is_refused = matches!(theirs, Frame::Error(text) if text.starts_with(b"ERR syntax error"));
    is_refused && request.name() == "bitcount" && request.0.len() == 3
}

/// Returns true if `ACL DRYRUN` differs because only a cache keeps the names of other keys from a user.
pub fn is_listing_denied(request: &Request, ours: &str, theirs: &str) -> bool {
    ["keys", "scan", "randomkey"].contains(&request.word(0).to_lowercase().as_str())
        && ours.contains("no permissions to read all keys")
        && theirs == "OK"
}

/// Returns true if two scores are equal, or differ in one of two ways.
///
/// * They are the same double, and one has 16 or more digits. Redis prints 17 in the `ZSCAN` of a large set,
///   and elsewhere may choose another last digit.
/// * Redis keeps -0 in a large set, but not in a small one. A cache never keeps it, because its replicas may
///   represent the same set differently.
pub fn is_same_score(ours: &Frame, theirs: &Frame) -> bool {
    let texts = match (ours, theirs) {
        (Frame::Bulk(_), Frame::Bulk(_)) | (Frame::Double(_), Frame::Double(_)) => [ours, theirs].map(text),
        _ => return false,
    };
    let is_long = texts.iter().any(|text| {
        let mantissa = text.trim_start_matches(['-', '0', '.']).bytes().take_while(|byte| *byte != b'e');
        mantissa.filter(u8::is_ascii_digit).count() >= 16
    });
    let [a, b] = texts.each_ref().map(|text| text.parse().ok().map(f64::to_bits));
    ours == theirs || texts == ["0", "-0"] || is_long && a.is_some() && a == b
}

/// Gives the oracle's scores our spelling where [`is_same_score`] holds. Returns how many have changed.
pub fn respell_scores(request: &Request, ours: &mut Frame, theirs: &mut Frame) -> usize {
    let request = request.unwrapped();
    let (first, stride) = match request.name().as_str() {
        "zadd" | "zincrby" | "zscore" | "zmscore" | "zrank" | "zrevrank" => (0, 1),
        "zscan" if request.has("NOSCORES") => return 0,
        "zscan" | "zpopmin" | "zpopmax" => (1, 2),
        "zmpop" | "bzmpop" | "bzpopmin" | "bzpopmax" => (2, 2),
        name if name.starts_with('z') && request.has("WITHSCORES") => (1, 2),
        _ => return 0,
    };
    let mut count = 0;
    for (ours, theirs) in leaves_mut(ours).into_iter().zip(leaves_mut(theirs)).skip(first).step_by(stride) {
        if ours != theirs && is_same_score(ours, theirs) {
            theirs.clone_from(ours);
            count += 1;
        }
    }
    count
}

/// Returns true if a difference is a known one. The strings are excerpts of our reply and the oracle's,
/// around the first difference.
pub type Excuse = fn(&Request, &str, &str) -> bool;

/// Returns true if the replies differ in a way in which Valkey 9.1 is known to differ from Redis 7.2.
pub fn valkey_has_changed(request: &Request, ours: &str, theirs: &str) -> bool {
    let is_error = |reply: &str| reply.starts_with("-ERR");
    match request.name().as_str() {
        // Valkey words these errors differently.
        "eval" => {
            ours.contains("Redis")
                || theirs.contains("script: on")
                || valkey_has_changed(&request.unwrapped(), ours, theirs)
        }
        "multi" | "watch" => theirs.contains("not allowed inside a transaction"),
        _ if request.is_geo_search() => {
            ours.contains("could not decode requested zset member") || theirs.contains("BYBOX and BYPOLYGON")
        }
        // Valkey checks these arguments earlier or more strictly.
        "bitcount" | "bitpos" | "getex" => is_error(theirs),
        "lrem" => theirs.contains("value is out of range"),
        "scan" => theirs.contains("unknown type name"),
        "sort" | "sort_ro" => theirs.contains("can't be converted into double"),
        _ if theirs.contains("min or max is not a float") => request.has(" 1") || request.has(""),
        // Some writes that change nothing no longer abort a transaction.
        "exec" => matches!(ours, "nil" | "*nil"),
        // The lag of a group is estimated in another way after entries were deleted.
        "xinfo|stream" | "xinfo|groups" => ours.contains("'lag'"),
        // A negative offset into a large sorted set no longer selects nothing.
        name => name.starts_with('z') && request.after("LIMIT").any(|offset| offset.starts_with('-')),
    }
}

/// Follows the watched keys, to tell which transactions a cache may abort although Redis does not.
#[derive(Default)]
pub struct Watches(Vec<Watch>);

struct Watch {
    client: usize,
    key: String,
    may_trip_alone: bool,
}

impl Watches {
    /// Takes note of a request, with the oracle's reply.
    pub fn observe(&mut self, client: usize, request: &Request, reply: &Frame) {
        let request = request.unwrapped();
        let mut trip = |key: &str| self.0.iter_mut().for_each(|it| it.may_trip_alone |= it.key == key);
        let numbers = || items(reply).iter().filter(|it| matches!(it, Frame::Integer(_))).count();
        match (request.name().as_str(), reply) {
            // All writes of this `BITFIELD` have failed, but it may still have lengthened the string.
            ("bitfield", Frame::Array(_))
                if request.has("FAIL") && numbers() <= request.after("GET").count() =>
            {
                trip(request.word(1));
            }
            ("xgroup|destroy", Frame::Integer(1)) => trip(request.word(2)),
            ("watch", Frame::Status(_)) => {
                let keys = request.0.into_iter().skip(1);
                self.0.extend(keys.map(|key| Watch { client, key, may_trip_alone: false }));
            }
            ("unwatch", Frame::Status(status)) if status == b"OK" => self.forget(client),
            _ => {}
        }
    }

    pub fn forget(&mut self, client: usize) {
        self.0.retain(|watch| watch.client != client);
    }

    /// Returns true if these replies to a client's `EXEC` differ in the known way.
    pub fn excuse(&self, client: usize, ours: &Frame, theirs: &Frame) -> bool {
        matches!((ours, theirs), (Frame::Null | Frame::NullArray, Frame::Array(_)))
            && self.0.iter().any(|watch| watch.client == client && watch.may_trip_alone)
    }
}
