//! Bucket policies: the part of IAM's language that can be enforced here. A policy with anything else is
//! refused, since a condition that is ignored would allow more than its author meant.

use serde_json::{Map, Value};

use crate::action::{Action, Resource};
use crate::json::check_unique_names;
use crate::keys::is_valid_id;
use crate::text::{can_match, is_match};

/// The maximum size of a policy, as in S3.
const MAX_BYTES: usize = 20 << 10;

/// Actions that have no effect here, but are accepted because the usual policies for backup tools list them.
/// Any other unknown action is refused as a mistake.
const INERT_ACTIONS: [&str; 9] = [
    "s3:ListAllMyBuckets",
    "s3:BypassGovernanceRetention",
    "s3:GetBucketObjectLockConfiguration",
    "s3:GetEncryptionConfiguration",
    "s3:GetObjectLegalHold",
    "s3:GetObjectRetention",
    "s3:PutObjectLegalHold",
    "s3:PutObjectRetention",
    "s3:RestoreObject",
];

/// The effect of a statement. `Deny` overrides `Allow`, so it is ordered after `Allow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    Allow,
    Deny,
}

#[derive(Debug)]
pub struct Policy(Vec<Statement>);

#[derive(Debug)]
struct Statement {
    effect: Effect,
    /// Ids of access keys, or `*` for everybody.
    principals: Vec<String>,
    /// The action patterns, each with the actions that it matches.
    actions: Vec<(String, Vec<Action>)>,
    /// Patterns for `bucket` and `bucket/key`.
    resources: Vec<String>,
}

impl Policy {
    /// Validates a new policy. A stored policy is only [parsed](Self::parse): an earlier release may have
    /// accepted a policy that fails these stricter checks, and its bucket must stay in service.
    ///
    /// # Errors
    /// Fails if the policy is invalid. The error says what is wrong with it.
    pub fn validate(bucket: &str, text: &[u8]) -> Result<(), String> {
        let Policy(statements) = Policy::parse(bucket, text)?;
        check_unique_names(text).map_err(|error| format!("in the policy, {error}"))?;
        statements.iter().try_for_each(|statement| statement.check_applicable(bucket))
    }

    /// Parses a bucket's policy.
    ///
    /// # Errors
    /// Fails if the policy is invalid. The error says what is wrong with it.
    pub fn parse(bucket: &str, text: &[u8]) -> Result<Policy, String> {
        if text.len() > MAX_BYTES {
            return Err(format!("a policy has at most {MAX_BYTES} bytes"));
        }
        let policy =
            serde_json::from_slice(text).map_err(|error| format!("the policy is not JSON: {error}"))?;
        let policy = fields(&policy, "a policy", &["Version", "Id", "Statement"])?;
        if policy.get("Version").is_some_and(|version| version != "2012-10-17" && version != "2008-10-17") {
            return Err("the Version of a policy is \"2012-10-17\"".into());
        }
        let statements = one_or_more(policy, "Statement")?.iter();
        statements.map(|statement| Statement::parse(bucket, statement)).collect::<Result<_, _>>().map(Policy)
    }

    /// Returns true if some statement allows the principal an action that needs at least the access level
    /// `least`. The statement's resources do not matter.
    pub fn has_allowance(&self, principal: Option<&str>, least: crate::keys::Access) -> bool {
        self.0.iter().any(|statement| {
            statement.effect == Effect::Allow
                && statement
                    .actions
                    .iter()
                    .flat_map(|(_, actions)| actions)
                    .any(|action| action.access() >= least)
                && statement.principals.iter().any(|id| id == "*" || Some(id.as_str()) == principal)
        })
    }

    /// Returns the policy's effect on an action, or `None` if no statement applies. `principal` is `None` for
    /// a request without a signature.
    pub fn decide(
        &self,
        principal: Option<&str>,
        action: Action,
        bucket: &str,
        on: Resource,
    ) -> Option<Effect> {
        let name = match on {
            Resource::Bucket => bucket.into(),
            Resource::Object(key) | Resource::Folder(key) => format!("{bucket}/{key}"),
        };
        let applies = |statement: &&Statement| {
            // An `Allow` applies to a folder only if its pattern matches every possible key in the folder. A
            // `Deny` applies if its pattern can match any such key.
            let covers = |pattern: &String| match (on, statement.effect) {
                (Resource::Folder(_), Effect::Allow) => pattern.ends_with('*') && is_match(pattern, &name),
                (Resource::Folder(_), Effect::Deny) => can_match(pattern, &name),
                _ => is_match(pattern, &name),
            };
            statement.actions.iter().any(|(_, named)| named.contains(&action))
                && statement.principals.iter().any(|id| id == "*" || Some(id.as_str()) == principal)
                && statement.resources.iter().any(covers)
        };
        self.0.iter().filter(applies).map(|statement| statement.effect).max()
    }
}

impl Statement {
    fn parse(bucket: &str, statement: &Value) -> Result<Statement, String> {
        let statement =
            fields(statement, "a statement", &["Sid", "Effect", "Principal", "Action", "Resource"])?;
        let effect = match statement.get("Effect").and_then(Value::as_str) {
            Some("Allow") => Effect::Allow,
            Some("Deny") => Effect::Deny,
            _ => return Err("the Effect of a statement is \"Allow\" or \"Deny\"".into()),
        };
        let principals = match statement.get("Principal") {
            Some(principal @ Value::Object(_)) => {
                strings(fields(principal, "a Principal", &["AWS"])?, "AWS")?
            }
            _ => strings(statement, "Principal")?,
        };
        if let Some(other) = principals.iter().find(|id| **id != "*" && !is_valid_id(id)) {
            return Err(format!("the Principal {other:?} is neither \"*\" nor the id of an access key"));
        }
        let actions = strings(statement, "Action")?.into_iter().map(|name| Ok((name.into(), actions(name)?)));
        let actions = actions.collect::<Result<_, String>>()?;
        let resources = strings(statement, "Resource")?.into_iter().map(|name| resource(bucket, name));
        Ok(Statement {
            effect,
            principals: principals.into_iter().map(String::from).collect(),
            actions,
            resources: resources.collect::<Result<_, _>>()?,
        })
    }

    /// Checks that each action applies to some resource of the statement. Otherwise a denial could silently
    /// protect nothing, for example if it denies `GetObject` but names only the bucket as its resource.
    fn check_applicable(&self, bucket: &str) -> Result<(), String> {
        let folder = format!("{bucket}/");
        let has_bucket = self.resources.iter().any(|pattern| is_match(pattern, bucket));
        let has_objects = self.resources.iter().any(|pattern| {
            can_match(pattern, &folder) && (pattern.contains('*') || pattern.chars().count() > folder.len())
        });
        let applies = |action: &Action| if action.is_on_object() { has_objects } else { has_bucket };
        match self.actions.iter().find(|(_, named)| !named.is_empty() && !named.iter().any(applies)) {
            Some((pattern, _)) => Err(format!(
                "the Action {pattern:?} applies to no Resource of its statement: add arn:aws:s3:::{bucket}{}",
                if has_objects { "" } else { "/*" }
            )),
            None => Ok(()),
        }
    }
}

fn fields<'a>(value: &'a Value, what: &str, known: &[&str]) -> Result<&'a Map<String, Value>, String> {
    let fields = value.as_object().ok_or_else(|| format!("{what} is a JSON object"))?;
    match fields.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(format!("{name} cannot be enforced: {what} has only {}", known.join(", "))),
        None => Ok(fields),
    }
}

fn one_or_more<'a>(fields: &'a Map<String, Value>, name: &str) -> Result<&'a [Value], String> {
    match fields.get(name) {
        Some(Value::Array(values)) if values.is_empty() => Err(format!("{name} is empty")),
        Some(Value::Array(values)) => Ok(values),
        Some(value) => Ok(std::slice::from_ref(value)),
        None => Err(format!("{name} is missing")),
    }
}

fn strings<'a>(fields: &'a Map<String, Value>, name: &str) -> Result<Vec<&'a str>, String> {
    let strings: Option<_> = one_or_more(fields, name)?.iter().map(Value::as_str).collect();
    strings.ok_or_else(|| format!("{name} is a string or a list of strings"))
}

/// Returns the actions that a pattern matches, ignoring case.
fn actions(pattern: &str) -> Result<Vec<Action>, String> {
    let lower = pattern.to_ascii_lowercase();
    let is_named = |name: &str| is_match(&lower, &name.to_ascii_lowercase());
    let named: Vec<Action> = Action::ALL.iter().copied().filter(|action| is_named(action.name())).collect();
    match named.is_empty() && !INERT_ACTIONS.into_iter().any(is_named) {
        true => Err(format!("the Action {pattern:?} names nothing that this server does")),
        false => Ok(named),
    }
}

fn resource(bucket: &str, name: &str) -> Result<String, String> {
    if name.contains("${") {
        return Err(format!("the Resource {name:?} has a variable, which cannot be enforced"));
    }
    let pattern = if name == "*" { Some(name) } else { name.strip_prefix("arn:aws:s3:::") };
    let pattern =
        pattern.filter(|pattern| is_match(pattern, bucket) || can_match(pattern, &format!("{bucket}/")));
    let wrong =
        || format!("the Resource {name:?} is neither arn:aws:s3:::{bucket} nor arn:aws:s3:::{bucket}/KEY");
    pattern.map(String::from).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn statement(effect: &str, principal: Value, action: &str, resource: &str) -> Value {
        let resource = format!("arn:aws:s3:::{resource}");
        json!({"Effect": effect, "Principal": principal, "Action": [action], "Resource": resource})
    }

    fn parse(statements: &[Value]) -> Result<Policy, String> {
        Policy::parse("web", json!({"Version": "2012-10-17", "Statement": statements}).to_string().as_bytes())
    }

    #[test]
    fn principal_action_and_resource_must_all_match_and_a_denial_wins() {
        let policy = parse(&[
            statement("Deny", json!({"AWS": ["QK1"]}), "s3:*", "web/public/draft*"),
            statement("Allow", json!("*"), "s3:getobject", "web/public/*"),
        ]);
        let policy = policy.unwrap();
        let decide = |id, action, key| policy.decide(id, action, "web", Resource::Object(key));
        assert_eq!(decide(None, Action::GetObject, "public/draft"), Some(Effect::Allow));
        assert_eq!(decide(Some("QK2"), Action::GetObject, "public/draft"), Some(Effect::Allow));
        assert_eq!(decide(Some("QK1"), Action::GetObject, "public/draft"), Some(Effect::Deny));
        assert_eq!(decide(None, Action::GetObjectVersion, "public/a"), None);
        assert_eq!(decide(None, Action::GetObject, "Public/a"), None);
        assert_eq!(policy.decide(None, Action::GetObject, "web", Resource::Bucket), None);
    }

    #[test]
    fn a_folder_is_allowed_as_a_whole_and_denied_for_one_key() {
        let decide = |effect, resource| {
            let policy = parse(&[statement(effect, json!("*"), "s3:DeleteObject", resource)]).unwrap();
            policy.decide(None, Action::DeleteObject, "web", Resource::Folder("a/"))
        };
        assert_eq!(decide("Allow", "web/a/*"), Some(Effect::Allow));
        for partly in ["web/a/", "web/a/b/*", "web/*.txt", "web/a/?*"] {
            assert_eq!(
                (decide("Allow", partly), decide("Deny", partly)),
                (None, Some(Effect::Deny)),
                "{partly}"
            );
        }
        assert_eq!(decide("Deny", "web/b/*"), None);
    }

    #[test]
    fn a_new_policy_has_no_action_without_a_resource() {
        let outcome = |action, resource| {
            let text = json!({"Statement": statement("Deny", json!("*"), action, resource)}).to_string();
            assert!(Policy::parse("web", text.as_bytes()).is_ok(), "a stored one stays in force");
            Policy::validate("web", text.as_bytes())
        };
        for (action, resource) in [
            ("s3:GetObject", "web"),
            ("s3:GetObject", "web/"),
            ("s3:*Object", "w?b"),
            ("s3:AbortMultipartUpload", "web"),
            ("s3:ListBucket", "web/*"),
            ("s3:PutBucket*", "web/a"),
        ] {
            assert!(outcome(action, resource).unwrap_err().contains(action), "{action} {resource}");
        }
        for (action, resource) in [
            ("s3:*", "web"),
            ("s3:*", "web/*"),
            ("s3:GetObject", "web*"),
            ("s3:GetObject", "web/a"),
            ("s3:ListBucket", "web*"),
            ("s3:ListMultipartUploadParts", "web/*"),
            ("s3:ListAllMyBuckets", "web/*"),
        ] {
            assert_eq!(outcome(action, resource), Ok(()), "{action} {resource}");
        }
    }

    #[test]
    fn a_new_policy_has_no_name_twice() {
        let [deny, allow] = ["Deny", "Allow"].map(|effect| statement(effect, json!("*"), "s3:*", "web/*"));
        let text = format!(r#"{{"Statement": {deny}, "Statement": {allow}}}"#);
        assert!(
            Policy::validate("web", text.as_bytes()).unwrap_err().contains("\"Statement\" is there twice")
        );
        assert!(Policy::parse("web", text.as_bytes()).is_ok(), "a stored one stays in force");
    }

    #[test]
    fn what_cannot_be_enforced_is_refused_by_name() {
        let good = statement("Allow", json!("*"), "s3:GetObjectRetention", "web/*");
        assert!(parse(std::slice::from_ref(&good)).is_ok());
        for (field, value) in [
            ("Condition", json!({"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}})),
            ("NotAction", json!("s3:GetObject")),
            ("Effect", json!("allow")),
            ("Principal", json!({"Service": "logs"})),
            ("Principal", json!("arn:aws:iam::1:root")),
            ("Action", json!("s3:GetObjekt")),
            ("Action", json!([])),
            ("Action", json!([7])),
            ("Resource", json!("arn:aws:s3:::other/*")),
            ("Resource", json!("arn:aws:s3:::web/${aws:username}/*")),
        ] {
            let mut bad = good.clone();
            bad[field] = value;
            assert!(parse(&[bad]).unwrap_err().contains(field), "{field}");
        }
        assert!(parse(&[]).is_err() && Policy::parse("web", b"[").is_err());
    }
}
