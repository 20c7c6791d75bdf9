//! The values of arguments. The pools are small, so that commands meet what earlier ones have written.

use quorate_protocol::Random;

use super::grammar::{Argument, Grammar};
use super::request::Request;

pub const DAY_MS: i64 = 86_400_000;

/// For each command group that works on one type of value: the keys that its commands mostly get, separated
/// by `|`.
pub const KEYS: &[(&str, &str)] = &[
    ("string", "text|number"),
    ("bitmap", "text|bits"),
    ("list", "list1|list2"),
    ("hash", "hash1|hash2"),
    ("set", "set1|set2|set3"),
    ("sorted-set", "zset1|zset1|zset2|zset2|lex|set1"),
    ("stream", "stream1|stream1|stream2"),
    ("hyperloglog", "log1|log2"),
    ("geo", "geo1|geo1|geo2"),
];

pub const JUNK: &str = "|x|0|1|-1|1.5|nan|+1|01| 1|(|NX|COUNT|9223372036854775807|9223372036854775808";

const ELEMENTS: &str = "a|b|c|d|1|2|3|10";
const ODD_ELEMENTS: &str = "|-1|007|1.5|é|a\r\nb|a\0b|abcabd|9223372036854775807|-9223372036854775808";
const INDEXES: &str = "0|0|1|2|3|7|100|-1|-1|-2|-5|-100";
const COUNTS: &str = "0|1|1|2|2|3|5|150|1000";
const EDGES: &str = "0|-1|-3|4294967296|9223372036854775807|-9223372036854775807|-9223372036854775808";
const SCORES: &str = "0|1|1|2|3|-1|1.5|-0.25|100";
const IDS: &str = "0|1|1-1|2-1|2-1|3-1|3-1|4-1|5|7-1|150-1";
const ODD_IDS: &str = "0-0|-|+|1-|(1-1|18446744073709551615-18446744073709551615|18446744073709551616";

pub fn pick<'a, T>(random: &mut Random, choices: &'a [T]) -> &'a T {
    &choices[random.below(choices.len() as u64) as usize]
}

/// Returns one of the words that `|` separates.
pub fn one_of(random: &mut Random, pool: &str) -> String {
    pick(random, &pool.split('|').collect::<Vec<_>>()).to_string()
}

/// Draws a key, mostly of the command's type. Commands for all types prefer that of the sequence's `theme`.
pub fn key(random: &mut Random, grammar: &Grammar, theme: &str) -> String {
    let of = |group: &str| KEYS.iter().find(|keys| keys.0 == group).map(|keys| keys.1);
    let preferred = if grammar.name.contains("lex") { Some("lex") } else { of(&grammar.group) };
    let pool = match preferred.or(of(theme)) {
        Some(pool) if random.percent(88) => pool,
        _ if random.percent(40) => "text|other|",
        _ => pick(random, KEYS).1,
    };
    one_of(random, pool)
}

pub fn value(random: &mut Random, grammar: &Grammar, argument: &Argument) -> String {
    let is_usual = random.percent(90);
    match argument.name.as_str() {
        // Lifetimes are long and far apart, so that the time that a test takes cannot matter.
        "seconds" if is_usual => (random.between(1000, 2_000_000) as i64 * DAY_MS / 1000).to_string(),
        "milliseconds" if is_usual => (random.between(1000, 2_000_000) as i64 * DAY_MS).to_string(),
        "longitude" | "latitude" if is_usual => coordinate(random),
        "value" | "element" | "member" | "field" if argument.kind == "string" && random.percent(3) => {
            "long".repeat(*pick(random, &[16, 17, 17, 17, 70, 70, 2_500, 17_000]))
        }
        _ => {
            let (usual, odd) = pools(grammar, argument);
            one_of(random, if is_usual { usual } else { odd })
        }
    }
}

/// Draws one end of a range of a sorted set.
pub fn bound(random: &mut Random, request: &Request) -> String {
    let pool = match request.name().as_str() {
        _ if request.is_lexical() => "-|-|+|+|[a|(a|[c|(d|[1|(2|[|[e5",
        "zrange" | "zrangestore" if !request.has("BYSCORE") => INDEXES,
        _ => "-inf|-inf|+inf|inf|0|1|(1|2|(3|1.5|100|(-inf",
    };
    one_of(random, pool)
}

fn coordinate(random: &mut Random) -> String {
    format!("{}.{:05}", random.between(13, 14), random.below(100_000))
}

/// Returns the usual and the odd values of an argument.
fn pools(grammar: &Grammar, argument: &Argument) -> (&'static str, &'static str) {
    match (grammar.group.as_str(), argument.name.as_str()) {
        (_, "db" | "destination-db" | "index1" | "index2") | ("connection", "index") => ("0|0|1", "15|16|-1"),
        (_, "unix-time-seconds") => ("1|8000000000|8000000001|9000000000", EDGES),
        (_, "unix-time-milliseconds") => ("1|8000000000000|8000000000499|8000000000500", EDGES),
        (_, "cursor") => ("0", "x"),
        (_, "type") => ("string|list|hash|set|zset|stream", "STRING|x"),
        (_, "pattern") => ("*|*1|?|[a-l]*|*e*|[^t]*|t?xt", "|[|\\a|[z-a]*|**?|[a\\]]|*\\"),
        (_, "by-pattern" | "get-pattern") => ("#|nosort|weight*|hash*->a", "*|hash*->|list*"),
        (_, "timeout") => ("0|1|0.5", "-1|x|1e100"),
        (_, "longitude" | "latitude") => ("0", "0|-70.5|85|86|179.9|-179.9|181"),
        (_, "radius" | "width" | "height") => ("50|100|300|90000|400000", "0|-1|0.5"),
        ("bitmap", "encoding") => ("u1|u4|i5|u8|i8|i16|u32|u63|i64", "u64|i0|i65|I8|x"),
        ("bitmap", "offset") if grammar.name.starts_with("bitfield") => {
            ("0|1|7|13|100|#0|#3", "-1|#|4294967296")
        }
        ("bitmap", "value" | "bit") if !grammar.name.starts_with("bitfield") => ("0|1", "2|-1"),
        ("bitmap" | "string", "offset") => {
            ("0|1|2|7|8|30|300", "-1|70000|540000|4294967296|9223372036854775807")
        }
        ("stream", "group") => ("group1|group1|group1|group2", "|x"),
        ("stream", "consumer") => ("alice|bob", "|x"),
        ("stream", "min-idle-time") => ("0|0|86400000", "-1|x"),
        ("stream", "ms") => ("0|172800000", "-1|x"),
        ("stream", "threshold") => (COUNTS, "2-1|3-2|-1"),
        ("stream", "start") => ("-|-|-|0|2|2-1|(2-1|100", ODD_IDS),
        ("stream", "end") => ("+|+|+|3|3-1|(3-1|200", ODD_IDS),
        ("stream", "id" | "last-id" | "lastid" | "max-deleted-id") => match grammar.name.as_str() {
            "xadd" => ("1-1|7-1|7-*|8|9-*|900-*|900-*", ODD_IDS),
            "xread" => ("0|1-1|3|$", ">|x"),
            "xreadgroup" => (">|>|>|0|2-1", "$|x"),
            _ => (IDS, ODD_IDS),
        },
        ("sorted-set", "score" | "increment" | "weight") => (SCORES, "inf|-inf|0.1|1e17|1e-7|1e308|nan"),
        (_, "count") if grammar.name.contains("rand") || grammar.name == "lrem" => (INDEXES, EDGES),
        (_, "count" | "limit" | "offset" | "len" | "num-matches" | "entries-added") => (COUNTS, EDGES),
        (_, "entries-read" | "entriesread") => (COUNTS, "-1|-2"),
        _ => match argument.kind.as_str() {
            "integer" => (INDEXES, EDGES),
            "double" => (SCORES, "inf|nan|1e3|.5|5."),
            _ => (ELEMENTS, ODD_ELEMENTS),
        },
    }
}

/// Returns requests that give a key a value of the type that its name says, at times too large to be packed.
pub fn fill(random: &mut Random, key: &str) -> Vec<Request> {
    let kind = key.trim_end_matches(char::is_numeric);
    let len = if random.percent(8) { *pick(random, &[127, 129, 200, 600]) } else { random.between(1, 8) };
    let command = match kind {
        "list" => "RPUSH _",
        "hash" => "HSET _",
        "set" => "SADD _",
        "zset" | "lex" => "ZADD _",
        "log" => "PFADD _",
        "geo" => "GEOADD _",
        "stream" => {
            let entries = (1..=len.min(160)).map(|id| format!("XADD _ {id}-1 a {id}"));
            let group = ["XGROUP CREATE _ group1 0", "XREADGROUP GROUP group1 alice COUNT 3 STREAMS _ >"];
            return entries.chain(group.map(String::from)).map(|line| Request::on(&line, key)).collect();
        }
        "text" | "bits" => return vec![Request::on("SET _ abracadabra", key)],
        _ => return vec![Request::on(&format!("SET _ {len}"), key)],
    };
    let is_numeric = random.percent(30);
    let mut request = Request::on(command, key);
    for at in 0..len {
        let element = match at {
            _ if is_numeric => (len - at).to_string(),
            0..8 => one_of(random, ELEMENTS),
            _ => format!("e{at}"),
        };
        request.0.extend(match kind {
            "hash" => vec![element, one_of(random, ELEMENTS)],
            "zset" => vec![one_of(random, SCORES), element],
            "lex" => vec!["0".into(), element],
            "geo" => vec![coordinate(random), coordinate(random), element],
            _ => vec![element],
        });
    }
    vec![request]
}
