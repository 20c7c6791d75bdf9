//! Tells version numbers from fractions. As fractions, 1.10 would equal 1.1 and come before 1.9.
//!
//! No single value shows the difference. A column is taken for versions, and so stays text, if each value
//! could be one, and either of these holds:
//!
//! * its name is like `version`, and the minor numbers differ in length;
//! * its name is not like `price`, all major numbers are below 100, and one of them is followed both by `.10`
//!   and by a single digit, as when counting passes 9.

use serde::{Deserialize, Serialize};

const VERSION_WORDS: [&str; 7] = ["version", "ver", "release", "revision", "section", "chapter", "clause"];
const QUANTITY_WORDS: [&str; 8] = ["price", "amount", "cost", "total", "fee", "rate", "tax", "balance"];

/// What a set of numbers says about being versions. By default they are none.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Versions {
    is_possible: bool,
    is_named: bool,
    has_large_major: bool,
    /// A bit for each length of a minor number.
    lengths: u8,
    /// A bit for each major number, modulo 64, that is followed by one of `.1` to `.9`.
    with_digit: u64,
    /// The same for `.10`.
    with_ten: u64,
}

impl Versions {
    pub fn of(number: &str) -> Self {
        let parse = |part: &str| part.parse::<u16>().ok().filter(|_| part == "0" || !part.starts_with('0'));
        let (major, minor) =
            number.split_once('.').map_or((number, None), |(major, minor)| (major, Some(minor)));
        let Some((major, value)) = parse(major).zip(minor.map_or(Some(0), parse)) else {
            return Versions::default();
        };
        Versions {
            is_possible: true,
            is_named: false,
            has_large_major: major >= 100,
            lengths: minor.map_or(0, |minor| 1 << minor.len().min(7)),
            with_digit: u64::from((1..10).contains(&value)) << (major % 64),
            with_ten: u64::from(value == 10) << (major % 64),
        }
    }

    pub fn merge(self, other: Self) -> Self {
        if !self.is_possible || !other.is_possible {
            return Versions::default();
        }
        Versions {
            is_possible: true,
            is_named: self.is_named || other.is_named,
            has_large_major: self.has_large_major || other.has_large_major,
            lengths: self.lengths | other.lengths,
            with_digit: self.with_digit | other.with_digit,
            with_ten: self.with_ten | other.with_ten,
        }
    }

    /// Adds what the name of the column says. Its last word counts, as in `app_version` and `appVersion`.
    pub fn with_name(self, name: &str) -> Self {
        let name = name.to_lowercase();
        let words = || name.split(|it: char| !it.is_alphabetic()).filter(|word| !word.is_empty());
        let is_named = name.ends_with("version") && !name.ends_with("conversion")
            || words().next_back().is_some_and(|word| VERSION_WORDS.contains(&word));
        if !is_named && words().any(|word| QUANTITY_WORDS.iter().any(|it| word.ends_with(it))) {
            return Versions::default();
        }
        Versions { is_named: is_named && self.is_possible, ..self }
    }

    pub fn are_likely(self) -> bool {
        self.is_named && self.lengths.count_ones() > 1
            || !self.has_large_major && self.with_digit & self.with_ten != 0
    }

    /// Returns true if further numbers could make versions likely, although they fit a column of decimals, or
    /// else of doubles. `.10` does not fit the latter.
    pub fn can_become_likely(self, is_decimal: bool) -> bool {
        self.is_named || is_decimal && self.is_possible && !self.has_large_major
    }

    /// Returns true if a number adds to the evidence for versions.
    pub fn is_extended_by(self, number: &str) -> bool {
        let merged = self.merge(Versions::of(number));
        merged.is_possible && merged != self
    }
}
