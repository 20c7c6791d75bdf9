//! One statement of a policy: how it is read, and when it applies.

use serde_json::{Map, Value};

use crate::action::{Action, Resource};
use crate::condition::Condition;
use crate::json::{fields, strings};
use crate::pattern::Pattern;
use crate::principal::Principal;
use crate::question::{Effect, Question};

const FIELDS: [&str; 9] = [
    "Sid",
    "Effect",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
];

/// Actions that no request needs here, but that the usual policies list. Any other unknown action is refused
/// as a mistake.
const INERT_ACTIONS: [&str; 9] = [
    "s3:ListAllMyBuckets",
    "s3:RestoreObject",
    "s3:GetObjectTorrent",
    "s3:GetObjectVersionTorrent",
    "s3:GetObjectVersionForReplication",
    "s3:ObjectOwnerOverrideToBucketOwner",
    "s3:ReplicateDelete",
    "s3:ReplicateObject",
    "s3:ReplicateTags",
];

/// The entries of a field such as `Action`, or of its opposite, `NotAction`.
#[derive(Debug)]
pub struct Listed<T> {
    pub entries: Vec<T>,
    pub is_negated: bool,
}

impl<T> Listed<T> {
    fn parse(
        statement: &Map<String, Value>,
        field: &str,
        parse: &dyn Fn(&str) -> Result<Vec<T>, String>,
    ) -> Result<Self, String> {
        let opposite = format!("Not{field}");
        let is_negated = statement.contains_key(&opposite);
        if is_negated && statement.contains_key(field) {
            return Err(format!("a statement has {field} or {opposite}, not both"));
        }
        Ok(Listed { entries: parse(if is_negated { &opposite } else { field })?, is_negated })
    }

    fn covers(&self, matches: impl Fn(&T) -> bool) -> bool {
        self.entries.iter().any(matches) != self.is_negated
    }
}

#[derive(Debug)]
pub struct Statement {
    pub effect: Effect,
    pub principals: Listed<Principal>,
    /// The action patterns, each with the actions that it matches.
    actions: Listed<(String, Vec<Action>)>,
    /// Patterns for `bucket` and `bucket/key`.
    resources: Listed<Pattern>,
    pub conditions: Vec<Condition>,
    pub has_variables: bool,
}

impl Statement {
    pub fn parse(bucket: &str, statement: &Value) -> Result<Statement, String> {
        let statement = fields(statement, "a statement", &FIELDS)?;
        let effect = match statement.get("Effect").and_then(Value::as_str) {
            Some("Allow") => Effect::Allow,
            Some("Deny") => Effect::Deny,
            _ => return Err("the Effect of a statement is \"Allow\" or \"Deny\"".into()),
        };
        if effect == Effect::Allow && statement.contains_key("NotPrincipal") {
            return Err("NotPrincipal needs the Effect \"Deny\"".into());
        }
        Ok(Statement {
            effect,
            principals: Listed::parse(statement, "Principal", &|field| {
                Principal::parse_all(statement, field)
            })?,
            actions: Listed::parse(statement, "Action", &|field| {
                strings(statement, field)?.into_iter().map(actions).collect()
            })?,
            resources: Listed::parse(statement, "Resource", &|field| {
                strings(statement, field)?.into_iter().map(|name| resource(bucket, name)).collect()
            })?,
            conditions: statement.get("Condition").map_or(Ok(Vec::new()), Condition::parse_all)?,
            has_variables: statement.iter().any(|(name, it)| name != "Sid" && it.to_string().contains("${")),
        })
    }

    pub fn has_principal(&self, caller: Option<&str>) -> bool {
        self.principals.covers(|principal| match principal {
            Principal::Everybody => true,
            Principal::Account => {
                caller.is_some() && self.effect == Effect::Deny && !self.principals.is_negated
            }
            Principal::Key { id, .. } => caller == Some(id),
        })
    }

    pub fn has_action(&self, action: Action) -> bool {
        if self.effect == Effect::Allow && action.must_be_named() {
            return !self.actions.is_negated
                && self.actions.covers(|it| it.0.eq_ignore_ascii_case(action.name()));
        }
        self.actions.covers(|(_, named)| named.contains(&action))
    }

    /// Returns true if the statement applies. `name` is the resource, as `bucket` or `bucket/key`.
    pub fn applies(&self, question: &Question, name: &str) -> bool {
        // An `Allow` applies to a folder only if it applies to every possible key in it, and a `Deny` if it
        // applies to any. For the exceptions in `NotResource` it is the other way round.
        let needs_all = (self.effect == Effect::Allow) != self.resources.is_negated;
        let matches = |pattern: &Pattern| match question.on {
            Resource::Folder(_) if needs_all => pattern.matches_all_under(name),
            Resource::Folder(_) => pattern.matches_some_under(name),
            Resource::Bucket | Resource::Object(_) => pattern.matches(name),
        };
        !(question.is_alias && self.actions.is_negated)
            && self.has_action(question.action)
            && self.has_principal(question.principal)
            && self.resources.covers(|pattern| pattern.resolve(question).is_some_and(|it| matches(&it)))
            && self.conditions.iter().all(|condition| condition.holds(self.effect, question))
    }

    /// Checks that each condition applies to some action, and each action to some resource. Otherwise a
    /// denial could silently protect nothing, for example if it denies `GetObject` on the bucket alone.
    pub fn check_applicable(&self, bucket: &str) -> Result<(), String> {
        for Condition { name, key, .. } in &self.conditions {
            if !Action::ALL.iter().any(|action| self.has_action(*action) && key.applies_to(*action)) {
                return Err(format!("the Condition on {name} applies to no Action of its statement"));
            }
        }
        if self.actions.is_negated || self.resources.is_negated {
            return Ok(());
        }
        let has_bucket = self.resources.covers(|pattern| pattern.matches(bucket));
        let has_objects = self.resources.covers(|pattern| pattern.matches_beyond(&format!("{bucket}/")));
        let applies = |action: &Action| if action.is_on_object() { has_objects } else { has_bucket };
        // Earlier releases accepted an `Allow` of these actions on any resource, so it stays valid.
        let is_excused = |action: &Action| self.effect == Effect::Allow && action.was_inert_at_level_5();
        let is_idle = |named: &[Action]| !named.iter().all(is_excused) && !named.iter().any(applies);
        match self.actions.entries.iter().find(|(_, named)| is_idle(named)) {
            Some((pattern, _)) => Err(format!(
                "the Action {pattern:?} applies to no Resource of its statement: add arn:aws:s3:::{bucket}{}",
                if has_objects { "" } else { "/*" }
            )),
            None => Ok(()),
        }
    }

    /// Returns true if a member of level 5 can read the statement's principals, actions and resources.
    pub fn is_of_level_5(&self) -> bool {
        let is_known = |(pattern, named): &(String, Vec<Action>)| {
            named.iter().any(|action| action.level() == 5 || action.was_inert_at_level_5())
                || INERT_ACTIONS[..2].iter().any(|name| name.eq_ignore_ascii_case(pattern))
        };
        let is_plain =
            |it: &Principal| matches!(it, Principal::Everybody | Principal::Key { is_arn: false, .. });
        !self.has_variables
            && self.actions.entries.iter().all(is_known)
            && self.principals.entries.iter().all(is_plain)
    }
}

/// Returns `text`, and the actions that it matches as a case-insensitive pattern.
fn actions(text: &str) -> Result<(String, Vec<Action>), String> {
    let pattern = Pattern::parse(&text.to_ascii_lowercase(), true)?;
    let is_named = |name: &str| !text.contains('$') && pattern.matches(&name.to_ascii_lowercase());
    let named: Vec<Action> = Action::ALL.iter().copied().filter(|action| is_named(action.name())).collect();
    match named.is_empty() && !INERT_ACTIONS.into_iter().any(is_named) {
        true => Err(format!("the Action {text:?} names nothing that this server does")),
        false => Ok((text.into(), named)),
    }
}

fn resource(bucket: &str, name: &str) -> Result<Pattern, String> {
    let text = if name == "*" { Some(name) } else { name.strip_prefix("arn:aws:s3:::") };
    let pattern = text.map(|text| Pattern::parse(text, true)).transpose()?;
    pattern.filter(|it| it.matches(bucket) || it.matches_some_under(&format!("{bucket}/"))).ok_or_else(|| {
        format!("the Resource {name:?} is neither arn:aws:s3:::{bucket} nor arn:aws:s3:::{bucket}/KEY")
    })
}
