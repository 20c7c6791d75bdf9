//! Translates RabbitMQ's policies into default arguments.
//!
//! A queue has the matching policy of the highest priority there, and the defaults of its longest prefix
//! here. No queue may get a rule that RabbitMQ would not give it, because rules drop messages.

use std::cmp::Reverse;

use quorate_api::proto::quorate as pb;
use serde_json::{Map, Value};

/// The keys that become an argument with `x-` before their name.
const ARGUMENTS: [&str; 10] = [
    "expires",
    "message-ttl",
    "dead-letter-exchange",
    "dead-letter-routing-key",
    "dead-letter-strategy",
    "max-length",
    "max-length-bytes",
    "overflow",
    "delivery-limit",
    "consumer-timeout",
];

/// Of these and a queue's own argument, RabbitMQ takes the lower.
const LIMITS: [&str; 6] =
    ["expires", "message-ttl", "max-length", "max-length-bytes", "delivery-limit", "consumer-timeout"];

/// The beginnings of the keys that only say where and how RabbitMQ stores a queue.
const IGNORED: [&str; 7] = [
    "ha-",
    "max-in-memory-",
    "queue-mode",
    "queue-version",
    "queue-master-locator",
    "queue-leader-locator",
    "target-group-size",
];

/// RabbitMQ applies a policy with a key that begins like this only to queues of one type.
const OF_CLASSIC_QUEUES: [&str; 4] = ["ha-", "queue-mode", "queue-version", "queue-master-locator"];
const OF_QUORUM_QUEUES: [&str; 4] =
    ["delivery-limit", "dead-letter-strategy", "max-in-memory-", "target-group-size"];

pub struct Policy<'a> {
    pub name: &'a str,
    pub pattern: &'a str,
    pub applies_to: &'a str,
    pub priority: i64,
    pub definition: Map<String, Value>,
}

pub struct QuorumQueue<'a> {
    pub name: &'a str,
    /// Its own `x-overflow`, or null.
    pub overflow: &'a Value,
}

fn is_among(key: &str, beginnings: &[&str]) -> bool {
    beginnings.iter().any(|beginning| key.starts_with(beginning))
}

impl Policy<'_> {
    /// Returns the prefix of the queues to which the policy applies, or why defaults cannot stand for it.
    fn prefix(&self, quorum_queues: &[QuorumQueue]) -> Result<String, String> {
        let has = |key| self.definition.contains_key(key);
        // Such a key can also confine the policy to streams.
        if let Some(key) = self.rules().find(|(key, _)| !ARGUMENTS.contains(&key.as_str())).map(|it| it.0) {
            return Err(format!("the key '{key}' is not supported"));
        }
        if !matches!(self.applies_to, "all" | "queues" | "classic_queues") {
            return Err(format!("it applies only to {}, but defaults apply to all queues", self.applies_to));
        }
        if let Some(key) = self.definition.keys().find(|key| is_among(key, &OF_QUORUM_QUEUES)) {
            return Err(format!("with '{key}' it applies only to quorum queues, but defaults apply to all"));
        }
        if has("dead-letter-routing-key") && !has("dead-letter-exchange") {
            return Err("a default 'dead-letter-routing-key' needs a 'dead-letter-exchange'".into());
        }
        let prefix = prefix_of(self.pattern).ok_or_else(|| {
            format!("its pattern '{}' is not a plain prefix, such as '^orders\\.'", self.pattern)
        })?;
        let is_classic = self.applies_to == "classic_queues"
            || self.definition.keys().any(|key| is_among(key, &OF_CLASSIC_QUEUES));
        for QuorumQueue { name, overflow } in quorum_queues.iter().filter(|it| it.name.starts_with(&prefix)) {
            if is_classic {
                return Err(format!("it applies only to classic queues, but defaults would reach '{name}'"));
            }
            if !overflow.is_null() && self.definition.get("overflow").is_some_and(|it| it != *overflow) {
                return Err(format!("a default cannot override the x-overflow of '{name}'"));
            }
        }
        Ok(prefix)
    }

    /// Returns the number of replicas that the policy asks for, if it names one.
    pub fn replicas(&self) -> Option<u64> {
        let mirrors = self.definition.get("ha-params");
        let mirrors = mirrors.and_then(|it| it.as_u64().or(it.as_array().map(|nodes| nodes.len() as u64)));
        mirrors.max(self.definition.get("target-group-size").and_then(Value::as_u64))
    }

    fn rules(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.definition.iter().filter(|(key, _)| !is_among(key, &IGNORED))
    }

    /// Returns true if the policy may apply to a queue whose name has this prefix.
    fn may_apply_to(&self, prefix: &str) -> bool {
        !matches!(self.applies_to, "exchanges" | "streams")
            && prefix_of(self.pattern).is_none_or(|own| own.starts_with(prefix) || prefix.starts_with(&own))
    }
}

/// Returns the defaults, and what is left out.
pub fn translate(
    policies: &[Policy],
    quorum_queues: &[QuorumQueue],
) -> (Vec<pb::QueueDefaultsDefinition>, Vec<String>) {
    let mut all = Vec::from_iter(policies.iter().map(|policy| (policy, policy.prefix(quorum_queues))));
    // Among equal priorities RabbitMQ may choose any. Those that are left out come first, then the longest.
    all.sort_by_key(|(policy, prefix)| {
        Reverse((policy.priority, prefix.as_ref().map_or(usize::MAX, String::len)))
    });
    let mut defaults = Vec::<(String, Map<String, Value>)>::new();
    let mut left_out = Vec::<&Policy>::new();
    let mut refusals = Vec::new();
    for (policy, prefix) in all {
        let prefix = prefix.and_then(|prefix| match left_out.iter().find(|it| it.may_apply_to(&prefix)) {
            Some(higher) => {
                Err(format!("policy '{}' may override it, and cannot be translated", higher.name))
            }
            None => Ok(prefix),
        });
        match prefix {
            Ok(prefix) if defaults.iter().any(|(higher, _)| prefix.starts_with(higher)) => {}
            Ok(prefix) => {
                let arguments = policy.rules().map(|(key, value)| (format!("x-{key}"), value.clone()));
                let has_limit = LIMITS.iter().any(|key| policy.definition.contains_key(*key));
                let precedence = has_limit.then(|| ("x-precedence".into(), "lower".into()));
                defaults.push((prefix, arguments.chain(precedence).collect()));
            }
            Err(why) => {
                left_out.push(policy);
                refusals.extend(policy.rules().next().map(|_| format!("policy '{}': {why}", policy.name)));
            }
        }
    }
    (define(&defaults), refusals)
}

/// The longest prefix comes first, so that no queue has the defaults of a shorter one meanwhile.
fn define(defaults: &[(String, Map<String, Value>)]) -> Vec<pb::QueueDefaultsDefinition> {
    // Empty defaults only serve to keep those of a shorter prefix away.
    let has_effect =
        |prefix: &str| defaults.iter().any(|(it, rules)| prefix.starts_with(it) && !rules.is_empty());
    let mut needed = Vec::from_iter(defaults.iter().filter(|(prefix, _)| has_effect(prefix)));
    needed.sort_by_key(|(prefix, _)| Reverse(prefix.len()));
    let define = |(prefix, arguments): &(String, Map<_, _>)| pb::QueueDefaultsDefinition {
        prefix: prefix.clone(),
        arguments: Value::Object(arguments.clone()).to_string(),
        ..Default::default()
    };
    needed.into_iter().map(define).collect()
}

/// Returns the text with which exactly those names begin that a regular expression matches.
fn prefix_of(pattern: &str) -> Option<String> {
    if matches!(pattern, "" | "." | ".*" | ".+" | ".*$") {
        return Some(String::new());
    }
    let mut rest = pattern.strip_prefix('^')?.chars();
    let mut prefix = String::new();
    while !matches!(rest.as_str(), "" | ".*" | ".*$") {
        prefix.push(match rest.next()? {
            '\\' => rest.next().filter(char::is_ascii_punctuation)?,
            special if ".^$*+?()[]{}|".contains(special) => return None,
            plain => plain,
        });
    }
    Some(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_patterns_that_mean_a_prefix_are_one() {
        for pattern in ["", ".*", "^", "^.*$"] {
            assert_eq!(prefix_of(pattern).as_deref(), Some(""), "{pattern}");
        }
        for pattern in [r"^a-ü\.", r"^a\-ü\..*", r"^a-ü\..*$"] {
            assert_eq!(prefix_of(pattern).as_deref(), Some("a-ü."), "{pattern}");
        }
        for pattern in ["a", "^a.b", "^a$", "^ab*", r"^a\.*", "^a|b", r"^a\d", "^a\\", r"^(?!amq\.).*"] {
            assert_eq!(prefix_of(pattern), None, "{pattern}");
        }
    }
}
