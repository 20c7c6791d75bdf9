//! Which bindings of a topic exchange or a headers exchange match a message.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use quorate_amqp_wire::{Exception, Table, Value};

use crate::limits::ROUTING_STEPS;

/// Returns the form in which a topic pattern is indexed: each of its words with a dot after it. The patterns
/// that begin with the same words then share a prefix. An empty pattern has no words.
pub fn index_key(pattern: &str) -> String {
    if pattern.is_empty() { String::new() } else { format!("{pattern}.") }
}

/// Counts the steps of routing one message.
#[derive(Default)]
pub struct Steps(pub usize);

impl Steps {
    pub fn take(&mut self, steps: usize) -> Result<(), Exception> {
        self.0 += steps;
        ROUTING_STEPS.check(self.0)
    }
}

/// Returns the indexed patterns that match a routing key. `*` matches one word, and `#` any number.
///
/// The sorted map serves as a trie, which is run as a nondeterministic automaton: the search keeps the set of
/// prefixes that match the words so far. So it visits a prefix at most once for each word, however many `#`
/// the patterns have.
pub fn topics<'a, T>(
    patterns: &'a BTreeMap<String, T>,
    routing_key: &str,
    steps: &mut Steps,
) -> Result<Vec<&'a str>, Exception> {
    let mut scratch = String::new();
    let mut extend = |prefix: &str, word: &str| -> Option<&'a str> {
        scratch.clear();
        scratch.extend([prefix, word, "."]);
        let (next, _) = patterns.range::<str, _>((Bound::Included(&*scratch), Bound::Unbounded)).next()?;
        next.starts_with(&*scratch).then(|| &next[..scratch.len()])
    };
    let mut words = routing_key.split('.').filter(|_| !routing_key.is_empty());
    let mut reached = Vec::from([""]);
    loop {
        let mut prefixes = BTreeSet::new();
        while let Some(prefix) = reached.pop() {
            steps.take(1)?;
            if prefixes.insert(prefix) {
                // A `#` may match no word.
                reached.extend(extend(prefix, "#"));
            }
        }
        let Some(word) = words.next().filter(|_| !prefixes.is_empty()) else {
            return Ok(prefixes.into_iter().filter(|prefix| patterns.contains_key(*prefix)).collect());
        };
        for prefix in prefixes {
            reached.extend([extend(prefix, word), extend(prefix, "*")].into_iter().flatten());
            reached.extend((prefix == "#." || prefix.ends_with(".#.")).then_some(prefix));
        }
    }
}

/// The values of a binding's argument `x-match`.
pub const MATCH_MODES: [&str; 4] = ["all", "any", "all-with-x", "any-with-x"];

/// A message's headers by name, so that the cost of a binding does not grow with their number.
pub struct Headers<'a>(BTreeMap<&'a [u8], Value<'a>>);

impl<'a> Headers<'a> {
    pub fn new(headers: &'a Table) -> Self {
        Headers(headers.fields().collect())
    }

    /// Returns true if the headers satisfy the arguments of a binding.
    pub fn is_match(&self, arguments: &Table) -> bool {
        let mode = arguments.get("x-match").and_then(Value::as_str).unwrap_or("all");
        let counts =
            |name: &[u8]| name != b"x-match" && (mode.ends_with("-with-x") || !name.starts_with(b"x-"));
        let mut conditions = arguments.fields().filter(|(name, _)| counts(name));
        let holds = |(name, wanted)| self.0.get(name).is_some_and(|found| is_equal(wanted, *found));
        if mode.starts_with("any") { conditions.any(holds) } else { conditions.all(holds) }
    }
}

/// A void argument asks only that the header be present. Other values are compared without their widths.
fn is_equal(wanted: Value, found: Value) -> bool {
    match (wanted, found) {
        (Value::Void, _) => true,
        (Value::String(wanted) | Value::Bytes(wanted), Value::String(found) | Value::Bytes(found)) => {
            wanted == found
        }
        _ if wanted.as_integer().is_some() => wanted.as_integer() == found.as_integer(),
        _ => wanted == found,
    }
}
