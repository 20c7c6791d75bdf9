//! What is not compared, and why.

use super::grammar::Grammar;
use super::request::Request;

/// Commands, containers and groups that are never drawn.
const NOT_DRAWN: &[(&str, &str)] = &[
    ("acl auth client hello quit reset", "they describe or end the session"),
    ("command config info lastsave latency lolwut memory role slowlog time", "they describe the server"),
    ("bgrewriteaof bgsave debug module pfdebug pfselftest save shutdown", "they act on the process"),
    (
        "cluster failover migrate psync replconf replicaof slaveof sync wait waitaof",
        "they involve other servers",
    ),
    ("monitor pubsub", "a request does not get exactly one reply"),
    ("scripting", "scripts have no grammar; `EVAL` wraps other drawn commands instead"),
    ("dump object restore restore-asking", "they expose the encoding of a value"),
    ("xgroup|help xinfo|help", "the texts are our own"),
];

pub fn is_drawn(grammar: &Grammar) -> bool {
    !NOT_DRAWN.iter().flat_map(|(names, _)| names.split(' ')).any(|name| grammar.is_in(name))
}

/// Options that are newer than Redis 7.2, although Valkey does not say so.
pub const NEWER_TOKENS: &[&str] = &["NOVALUES", "NOSCORES"];

/// Redis keeps the score -0 in a large sorted set, but not in a small one. A cache never keeps it, because
/// its replicas may represent the same set differently. Returns true if two replies differ in nothing else.
pub fn differ_in_negative_zero(request: &Request, replies: &[String; 2]) -> bool {
    let unsigned = |reply: &str| {
        format!("{reply} ").replace("'-0'", "'0'").replace(",-0]", ",0]").replace(",-0 ", ",0 ")
    };
    let has_scores = ["z", "bz", "eval", "exec"].iter().any(|prefix| request.name().starts_with(prefix));
    has_scores && replies[0] != replies[1] && unsigned(&replies[0]) == unsigned(&replies[1])
}

/// Returns true if a difference is known. It gets our reply and the oracle's, near where they first differ.
pub type Excuse = fn(&Request, &str, &str) -> bool;

/// Lists where Valkey 9.1 has moved on from Redis 7.2.
pub fn valkey_has_changed(request: &Request, ours: &str, theirs: &str) -> bool {
    let is_error = |reply: &str| reply.starts_with("-ERR");
    match request.name().as_str() {
        // Errors have other texts.
        "eval" => {
            ours.contains("Redis")
                || theirs.contains("script: on")
                || valkey_has_changed(&request.unwrapped(), ours, theirs)
        }
        "multi" | "watch" => theirs.contains("not allowed inside a transaction"),
        _ if request.is_geo_search() => ours.contains("could not decode requested zset member"),
        // Arguments are checked earlier or more strictly. `BITCOUNT` needs no end.
        "bitcount" => is_error(theirs) || request.0.len() == 3,
        "bitpos" | "getex" => is_error(theirs),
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

/// A `BITFIELD` that lengthens a string trips a `WATCH` even if all its writes fail. In Redis it does not.
pub fn may_only_lengthen(request: &Request) -> bool {
    request.unwrapped().name() == "bitfield" && request.has("FAIL")
}
