//! The types of the values of flags.

use std::path::{Path, PathBuf};

use quorate_api::duration::parse_duration;
use quorate_server::config::Url;

use super::number::whole;

/// The type of a flag's value, which determines the syntax that it accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    /// `--flag` or `--flag=false`.
    Bool,
    /// A non-negative integer.
    Number,
    /// An integer.
    Signed,
    /// A duration, such as `5s` or `1h30m`.
    Duration,
    /// A comma-separated list of URLs: `http://host:port,...`.
    Urls,
    /// A comma-separated list of paths. A repeated flag adds to the list.
    Paths,
    OneOf(&'static [&'static str]),
}

impl Kind {
    /// Checks a value. The error describes the accepted values.
    pub(super) fn check(self, value: &str) -> Result<(), String> {
        let good = match self {
            Kind::Text | Kind::Paths => true,
            Kind::Bool => boolean(value).is_some(),
            Kind::Number => !value.starts_with(['-', '+']) && whole(value).is_some(),
            Kind::Signed => whole(value).is_some_and(|number| i64::try_from(number).is_ok()),
            Kind::Duration => parse_duration(value).is_some(),
            Kind::Urls => return Url::parse_list(value).map(drop).map_err(|error| error.to_string()),
            Kind::OneOf(choices) => choices.contains(&value),
        };
        let taken = match self {
            _ if good => return Ok(()),
            Kind::Bool => "write --flag, --flag=true or --flag=false".into(),
            Kind::Number => "a whole number that is not negative".into(),
            Kind::Signed => "a whole number".into(),
            Kind::Duration => "a duration such as 100ms, 5s or 1h30m".into(),
            Kind::OneOf(choices) => format!("one of {}", choices.join(", ")),
            Kind::Text | Kind::Paths | Kind::Urls => String::new(),
        };
        Err(taken)
    }

    /// Normalizes a value: a number in any of Go's spellings, such as `0x10`, becomes decimal.
    pub(super) fn normal(self, value: String) -> String {
        match self {
            Kind::Number | Kind::Signed => whole(&value).map_or(value, |number| number.to_string()),
            _ => value,
        }
    }

    /// Returns true if two texts mean the same value.
    pub(super) fn same(self, a: &str, b: &str) -> bool {
        match self {
            Kind::Bool => boolean(a) == boolean(b),
            Kind::Duration => parse_duration(a) == parse_duration(b),
            Kind::Number | Kind::Signed => a.parse::<i128>().ok() == b.parse::<i128>().ok(),
            _ => a == b,
        }
    }
}

/// Splits a list of paths. A comma that is part of the name of an existing directory does not separate.
pub(super) fn paths(list: &str) -> Vec<PathBuf> {
    let mut parts: Vec<&str> = list.split(',').collect();
    let mut paths = Vec::new();
    while !parts.is_empty() {
        let count =
            (2..=parts.len()).rfind(|count| Path::new(&parts[..*count].join(",")).is_dir()).unwrap_or(1);
        let path = Vec::from_iter(parts.drain(..count)).join(",");
        let path = if Path::new(&path).is_dir() { path.as_str() } else { path.trim() };
        paths.extend((!path.is_empty()).then(|| PathBuf::from(path)));
    }
    paths
}

/// Parses a boolean as Go does.
pub(super) fn boolean(text: &str) -> Option<bool> {
    quorate_client::truth(text).ok()
}
