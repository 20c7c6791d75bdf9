//! The conditions of a statement. Each compares the values of one key with those that the policy lists.

use std::cmp::Ordering;

use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::json::one_or_more;
use crate::key::Key;
use crate::network::Network;
use crate::pattern::Pattern;
use crate::principal::{ACCOUNT, after_account, is_account_number};
use crate::question::{Effect, Fact, Question};

#[derive(Debug)]
pub struct Condition {
    /// The key as the policy spells it.
    pub name: String,
    pub key: Key,
    /// If true, all of the request's values must pass, and a request without values passes. If false, at
    /// least one value must pass.
    is_for_all: bool,
    is_optional: bool,
    /// Whether a value passes by matching none of the tests, instead of any.
    is_negated: bool,
    tests: Vec<Test>,
}

type Relation = fn(Ordering) -> bool;

#[derive(Debug)]
enum Test {
    Text(Pattern),
    TextIgnoringCase(Pattern),
    Number(Relation, f64),
    Date(Relation, i64),
    Bool(bool),
    Address(Network),
    Null(bool),
}

/// The negated operators, each with its opposite.
const NEGATIONS: [(&str, &str); 8] = [
    ("StringNotEquals", "StringEquals"),
    ("StringNotEqualsIgnoreCase", "StringEqualsIgnoreCase"),
    ("StringNotLike", "StringLike"),
    ("NumericNotEquals", "NumericEquals"),
    ("DateNotEquals", "DateEquals"),
    ("NotIpAddress", "IpAddress"),
    ("ArnNotEquals", "ArnEquals"),
    ("ArnNotLike", "ArnLike"),
];

/// Parses a date in the W3C's profile of ISO 8601, or in seconds since the Unix epoch. Returns milliseconds.
pub fn parse_date_ms(text: &str) -> Option<i64> {
    let whole = match (text.parse::<i64>(), text.split_at_checked("2000-01-01T00:00".len())) {
        (Ok(seconds), _) if text.len() != "2000".len() => return seconds.checked_mul(1000),
        (_, Some((minutes, zone))) if !zone.starts_with(':') => format!("{minutes}:00{zone}"),
        (_, Some(_)) => text.into(),
        _ if [4, 7, 10].contains(&text.len()) => [text, &"2000-01-01T00:00:00Z"[text.len()..]].concat(),
        _ => return None,
    };
    i64::try_from(OffsetDateTime::parse(&whole, &Rfc3339).ok()?.unix_timestamp_nanos() / 1_000_000).ok()
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

fn truth(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

fn relation(name: &str) -> Option<Relation> {
    Some(match name {
        "Equals" => Ordering::is_eq,
        "LessThan" => Ordering::is_lt,
        "LessThanEquals" => Ordering::is_le,
        "GreaterThan" => Ordering::is_gt,
        "GreaterThanEquals" => Ordering::is_ge,
        _ => return None,
    })
}

/// Converts a value in the policy to the form that a request's values for this condition key have.
fn normalize(key: &Key, value: &Value) -> Result<String, String> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        _ => return Err("a value is a string, a number or a Boolean".into()),
    };
    Ok(match (key, after_account(&text)) {
        (Key::PrincipalArn, Some(user)) => format!("arn:aws:iam::{ACCOUNT}:{user}"),
        (Key::PrincipalAccount | Key::ResourceAccount, _) if is_account_number(&text) => {
            return Err(format!("there is no account {text}: the only one is {ACCOUNT:?}"));
        }
        (Key::CopySource, _) => text.trim_start_matches('/').into(),
        (Key::GrantRead, _) => text.replace('"', ""),
        _ => text,
    })
}

impl Test {
    fn parse(operator: &str, text: &str) -> Result<Test, String> {
        let not = |what| format!("{text:?} is not {what}");
        if let Some(relation) = operator.strip_prefix("Numeric").and_then(relation) {
            return Ok(Test::Number(relation, number(text).ok_or_else(|| not("a number"))?));
        }
        if let Some(relation) = operator.strip_prefix("Date").and_then(relation) {
            return Ok(Test::Date(relation, parse_date_ms(text).ok_or_else(|| not("a date"))?));
        }
        match operator {
            "StringEquals" => Pattern::parse(text, false).map(Test::Text),
            "StringEqualsIgnoreCase" => Pattern::parse(text, false).map(Test::TextIgnoringCase),
            // Require all six parts of an ARN, so that no wildcard can match across a colon of a principal's
            // ARN.
            "ArnEquals" | "ArnLike" if text != "*" && text.split(':').count() < 6 => Err(not("an ARN")),
            "StringLike" | "ArnEquals" | "ArnLike" => Pattern::parse(text, true).map(Test::Text),
            "Bool" => truth(text).map(Test::Bool).ok_or_else(|| not("true or false")),
            "Null" => truth(text).map(Test::Null).ok_or_else(|| not("true or false")),
            "IpAddress" => text.parse().map(Test::Address),
            _ => Err("this operator cannot be enforced".into()),
        }
    }

    fn matches(&self, value: &str, question: &Question) -> bool {
        match self {
            Test::Text(pattern) => pattern.resolve(question).is_some_and(|it| it.matches(value)),
            Test::TextIgnoringCase(pattern) => {
                let text = pattern.resolve(question).and_then(|it| it.literal());
                text.is_some_and(|it| it.to_lowercase() == value.to_lowercase())
            }
            Test::Number(holds, bound) => {
                number(value).and_then(|it| it.partial_cmp(bound)).is_some_and(holds)
            }
            Test::Date(holds, bound) => parse_date_ms(value).is_some_and(|it| holds(it.cmp(bound))),
            Test::Bool(wanted) => truth(value) == Some(*wanted),
            Test::Address(network) => value.parse().is_ok_and(|address| network.contains(address)),
            Test::Null(_) => false,
        }
    }
}

impl Condition {
    pub fn parse_all(block: &Value) -> Result<Vec<Condition>, String> {
        let mut conditions = Vec::new();
        for (operator, keys) in block.as_object().ok_or("a Condition is a JSON object")? {
            let keys = keys.as_object().filter(|keys| !keys.is_empty());
            let keys = keys.ok_or_else(|| format!("the Condition {operator} needs an object with keys"))?;
            for name in keys.keys() {
                let parsed =
                    one_or_more(keys, name).and_then(|values| Condition::parse(operator, name, values));
                conditions.push(parsed.map_err(|why| format!("the Condition {operator} on {name}: {why}"))?);
            }
        }
        Ok(conditions)
    }

    fn parse(written: &str, name: &str, values: &[Value]) -> Result<Condition, String> {
        let key = Key::parse(name).ok_or("this key cannot be enforced")?;
        let (is_for_all, operator) = match written.split_once(':') {
            Some(("ForAllValues", operator)) => (Some(true), operator),
            Some(("ForAnyValue", operator)) => (Some(false), operator),
            _ => (None, written),
        };
        let optional = operator.strip_suffix("IfExists");
        let operator = optional.unwrap_or(operator);
        if operator == "Null" && written != "Null" {
            return Err("Null takes no prefix and no suffix".into());
        }
        let opposite = NEGATIONS.iter().find(|(negated, _)| *negated == operator).map(|pair| pair.1);
        let test = |value| Test::parse(opposite.unwrap_or(operator), &normalize(&key, value)?);
        Ok(Condition {
            name: name.into(),
            is_for_all: is_for_all.unwrap_or(opposite.is_some()),
            is_optional: optional.is_some(),
            is_negated: opposite.is_some(),
            tests: values.iter().map(test).collect::<Result<_, _>>()?,
            key,
        })
    }

    /// Evaluates the condition in a statement with this effect.
    pub fn holds(&self, effect: Effect, question: &Question) -> bool {
        let values = match question.fact(&self.key) {
            Fact::Values(values) => values,
            Fact::Unknown => return effect == Effect::Deny,
            Fact::CheckedElsewhere => return effect == Effect::Allow,
        };
        if let [Test::Null(_), ..] = self.tests[..] {
            // A listing with an empty prefix is the same as one without.
            let is_null = values.is_empty() || self.key == Key::Prefix && values == [""];
            return self.tests.iter().any(|test| matches!(test, Test::Null(wanted) if *wanted == is_null));
        }
        let passes =
            |value: &String| self.tests.iter().any(|it| it.matches(value, question)) != self.is_negated;
        match self.is_for_all {
            true => values.iter().all(passes),
            false => values.iter().any(passes) || self.is_optional && values.is_empty(),
        }
    }

    /// Returns true if only specific access keys or networks can meet the condition.
    pub fn excludes_the_public(&self) -> bool {
        let is_fixed = |test: &Test| match test {
            Test::Address(network) => self.key == Key::SourceIp && !network.is_wide(),
            Test::Text(text) => self.key.is_identity() && text.literal().is_some_and(|it| it != "anonymous"),
            _ => false,
        };
        !self.is_negated && !self.is_optional && !self.is_for_all && self.tests.iter().all(is_fixed)
    }
}
