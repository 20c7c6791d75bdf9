//! A request, and what its words say about how it can be compared.
//!
//! Everything here looks at the final words, since a malformed request may have become another valid one.

use std::fmt;
use std::ops::Range;

use super::values::DAY_MS;

#[derive(Clone, Debug)]
pub struct Request(pub Vec<String>);

/// How a request is compared. Only `Plain` ones are drawn within transactions and scripts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Plain,
    /// The server chooses elements at random.
    Sample,
    Scan,
    /// The server chooses a stream's next id, or how much of it to trim.
    StreamChoice,
    /// The reply is compared only if the current data make it well defined and cheap to compute.
    Conditional,
}

impl Request {
    pub fn new(line: &str) -> Self {
        Request::on(line, "_")
    }

    /// Splits a line at spaces, and puts a key in the place of `_`.
    pub fn on(line: &str, key: &str) -> Self {
        Request(line.split(' ').map(|word| if word == "_" { key } else { word }.into()).collect())
    }

    /// Returns the name of the command or subcommand, as `COMMAND` writes it.
    pub fn name(&self) -> String {
        match self.word(0).to_ascii_lowercase().as_str() {
            name @ ("xinfo" | "xgroup" | "object") => format!("{name}|{}", self.word(1).to_ascii_lowercase()),
            name => name.into(),
        }
    }

    /// Returns the request inside a generated `EVAL` wrapper, or a copy of this request if it is not wrapped.
    pub fn unwrapped(&self) -> Request {
        Request(self.0[if self.word(0) == "EVAL" { 3 } else { 0 }..].to_vec())
    }

    pub fn word(&self, at: usize) -> &str {
        self.0.get(at).map_or("", String::as_str)
    }

    pub fn position(&self, token: &str) -> Option<usize> {
        self.0.iter().position(|word| word.eq_ignore_ascii_case(token))
    }

    pub fn has(&self, token: &str) -> bool {
        self.position(token).is_some()
    }

    /// Returns the word after each occurrence of a token.
    pub fn after(&self, token: &str) -> impl Iterator<Item = &str> {
        self.0.windows(2).filter(move |pair| pair[0].eq_ignore_ascii_case(token)).map(|pair| pair[1].as_str())
    }

    pub fn is_lexical(&self) -> bool {
        self.name().contains("lex") || self.has("BYLEX")
    }

    pub fn is_geo_search(&self) -> bool {
        ["georadius", "geosearch"].iter().any(|prefix| self.name().starts_with(prefix))
    }

    pub fn needs_transaction(&self) -> bool {
        self.has("BLOCK") || ["bl", "br", "bz", "multi"].iter().any(|prefix| self.name().starts_with(prefix))
    }

    pub fn method(&self) -> Method {
        match self.name().as_str() {
            "spop" | "srandmember" | "hrandfield" | "zrandmember" | "randomkey" => Method::Sample,
            "scan" | "hscan" | "sscan" | "zscan" => Method::Scan,
            "xadd" | "xtrim" if self.has("*") || self.has("~") => Method::StreamChoice,
            "lcs" => Method::Conditional,
            _ if self.has("BY") || self.is_lexical() || self.is_geo_search() => Method::Conditional,
            _ => Method::Plain,
        }
    }

    /// Returns false if the request takes gigabytes, or if its outcome depends on timing or on internals.
    pub fn is_usable(&self) -> bool {
        let within = |word: &str, range: Range<i64>| word.parse().is_ok_and(|number| range.contains(&number));
        let is_short = |word: &str| within(word, 1..DAY_MS);
        let is_first_cursor = |word: &str| word == "0" || word.starts_with(char::is_alphabetic);
        match self.name().as_str() {
            // Whether the second of two equal lifetimes ends later depends on the clock.
            "expire" | "pexpire" | "hexpire" | "hpexpire" if within(self.word(2), 1 << 32..(1 << 32) + 1) => {
                false
            }
            "expire" | "pexpire" | "hexpire" | "hpexpire" | "setex" | "psetex" => !is_short(self.word(2)),
            // Valkey takes a key of this name for the beginning of the list.
            "hsetex" | "hgetex" if self.position("FIELDS") == Some(1) => false,
            // Valkey drops such a key when it rewrites the request, so its events name another key.
            "hsetex" if ["NX", "XX", "FNX", "FXX"].iter().any(|it| self.position(it) == Some(1)) => false,
            "set" | "getex" | "msetex" | "hsetex" | "hgetex" => {
                !self.after("EX").chain(self.after("PX")).any(is_short)
            }
            // Redis cuts this index to 32 bits, and so overwrites another element.
            "lset" => !self.word(2).parse::<i64>().is_ok_and(|index| i32::try_from(index).is_err()),
            "xclaim" => !is_short(self.word(4)),
            "xautoclaim" => {
                !is_short(self.word(4)) && !self.after("COUNT").any(|it| within(it, 1 << 20..1 << 60))
            }
            "xpending" => !self.after("IDLE").any(is_short),
            // Redis's overflow check itself overflows for such negative numbers, so it saturates at the wrong
            // end.
            "bitfield" if self.has("SAT") && self.0.iter().any(|word| within(word, i64::MIN..-1 << 62)) => {
                false
            }
            "setrange" | "setbit" | "bitfield" => !self.0.iter().any(|word| within(word, 1 << 20..1 << 32)),
            "srandmember" | "hrandfield" | "zrandmember" => !within(self.word(2), -i64::MAX..-1000),
            "scan" => is_first_cursor(self.word(1)),
            "hscan" | "sscan" | "zscan" => is_first_cursor(self.word(2)),
            // `ANY` may return any matches, unless there is room for all.
            _ => !self.has("ANY") || !self.after("COUNT").any(|count| within(count, 1..1000)),
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const MAX_WORDS: usize = 24;
        for word in self.0.iter().take(MAX_WORDS) {
            match word.len() {
                len @ 60.. => write!(f, " ({len} bytes)")?,
                1.. if word.bytes().all(|byte| byte.is_ascii_graphic()) => write!(f, " {word}")?,
                _ => write!(f, " {word:?}")?,
            }
        }
        if self.0.len() > MAX_WORDS { write!(f, " ... ({} words)", self.0.len()) } else { Ok(()) }
    }
}
