//! Tests of the language, through whole policies.

use serde_json::{Value, json};

use crate::action::Resource::{Bucket, Folder, Object};
use crate::action::{Action, Resource};
use crate::{Effect, Fact, Policy, Question};

/// Returns a policy whose one statement allows everything to everybody, with `changes` overriding its fields.
fn text(changes: &Value) -> String {
    let mut statement = changes.clone();
    for (name, value) in [("Effect", "Allow"), ("Principal", "*"), ("Action", "s3:*"), ("Resource", "*")] {
        if changes.get(name).or(changes.get(format!("Not{name}"))).is_none() {
            statement[name] = value.into();
        }
    }
    json!({"Version": "2012-10-17", "Statement": statement}).to_string().replace('@', "arn:aws:s3:::")
}

fn policy(changes: Value) -> Policy {
    Policy::validate("web", text(&changes).as_bytes()).unwrap()
}

fn applies_with(policy: &Policy, principal: Option<&str>, action: Action, on: Resource, fact: &Fact) -> bool {
    let question = Question { principal, action, is_alias: false, on, facts: &|_| fact.clone() };
    policy.says(Effect::Allow, &question) || policy.says(Effect::Deny, &question)
}

fn reads(policy: &Policy, principal: Option<&str>, on: Resource) -> bool {
    applies_with(policy, principal, Action::GetObject, on, &Fact::ABSENT)
}

/// Each line has an operator, the policy's values, requests that pass, and requests that fail. Commas
/// separate the values of one key, and `-` is a request without the key.
const OPERATORS: &str = "\
    StringEquals | a*,b | a* b | ab B -
    StringNotEquals | a,b | c - | a b
    StringEqualsIgnoreCase | Ä | ä | a -
    StringNotEqualsIgnoreCase | A | b - | a
    StringLike | a?*z,${*} | aüz abzbz * | az abza -
    StringNotLike | a* | b - | a
    StringLikeIfExists | a* | ab - | b
    StringEquals | ${aws:username}/ | ann/ | bob/
    ForAllValues:StringEquals | a,b | a a,b - | a,c
    ForAnyValue:StringEquals | a,b | a,c | c -
    ForAllValues:StringNotEquals | a | b,c - | a,b
    ForAnyValue:StringNotEquals | a | a,b | a -
    ForAnyValue:StringLikeIfExists | a | a,b - | b
    NumericEquals | 10 | 10.0 | 1 x -
    NumericNotEquals | 10 | 9 - | 10
    NumericLessThan | 10 | 9 | 10 -
    NumericLessThanEquals | 10 | 10 | 11
    NumericGreaterThan | 1.5 | 2 | 1.5 inf
    NumericGreaterThanEquals | 10 | 10 | 9
    DateEquals | 2020-01-01 | 1577836800 2020 2020-01-01T01:00+01:00 | 2020-01-01T00:00:00.5Z -
    DateLessThan | 2020-01-01T00:00:00Z | 2019-12 | 2020-01 9223372036854775807
    Bool | False | false | true -
    BoolIfExists | false | false - | true
    IpAddress | 192.0.2.9/24 | 192.0.2.255 ::ffff:192.0.2.0 | 192.0.3.0 ::192.0.2.1 -
    IpAddress | ::ffff:192.0.2.0/120,2001:DB8::/32 | 192.0.2.1 2001:db8:1::1 | 192.0.3.1 2001:db9::
    IpAddress | ::/0 | ::1 | 192.0.2.1
    IpAddress | 0.0.0.0/0 | 192.0.2.1 | ::1
    NotIpAddress | 192.0.2.1 | 192.0.2.0 ::1 - | 192.0.2.1
    ArnNotLike | arn:aws:iam::*:user/a* | arn:aws:iam::1:user/b - | arn:aws:iam::1:user/ann
    Null | true | - | a
    Null | false | a | -";

#[test]
fn operators_have_the_semantics_of_iam() {
    let values = |list: &str| list.split(',').filter(|it| *it != "-").map(String::from).collect::<Vec<_>>();
    for line in OPERATORS.lines() {
        let parts: Vec<_> = line.trim().split(" | ").collect();
        for effect in ["Allow", "Deny"] {
            let policy =
                policy(json!({"Effect": effect, "Condition": {parts[0]: {"AWS:referer": values(parts[1])}}}));
            let holds = |fact| applies_with(&policy, Some("ann"), Action::GetObject, Object("a"), &fact);
            assert!(parts[2].split(' ').all(|it| holds(Fact::Values(values(it)))), "{line}");
            assert!(!parts[3].split(' ').any(|it| holds(Fact::Values(values(it)))), "{line}");
            assert_eq!(
                [Fact::Unknown, Fact::CheckedElsewhere].map(holds),
                [effect == "Deny", effect == "Allow"]
            );
        }
    }
}

#[test]
fn principals_are_ids_or_arns() {
    let [root, ann] = ["root", "user/ann"].map(|name| format!("arn:aws:iam::111122223333:{name}"));
    for (changes, expected) in [
        (json!({"Principal": "ann"}), [false, true, false]),
        (json!({"Principal": {"AWS": ann}}), [false, true, false]),
        (json!({"Principal": {"AWS": root}}), [false; 3]),
        (json!({"Effect": "Deny", "Principal": {"AWS": root}}), [false, true, true]),
        (json!({"Effect": "Deny", "NotPrincipal": {"AWS": [root, ann]}}), [true, false, true]),
        (json!({"Condition": {"ArnEquals": {"aws:PrincipalArn": ann}}}), [false, true, false]),
    ] {
        let policy = policy(changes);
        assert_eq!(
            [None, Some("ann"), Some("bob")].map(|id| reads(&policy, id, Object("a"))),
            expected,
            "{policy:?}"
        );
    }
}

#[test]
fn a_variable_is_no_wildcard_and_gives_nothing_to_the_public() {
    let own = policy(json!({"Resource": "@web/${aws:userid}/*"}));
    assert!(reads(&own, Some("ann"), Object("ann/a")) && reads(&own, Some("ann"), Folder("ann/")));
    for (id, key) in [(Some("*"), "ann/a"), (Some("ann"), "Ann/a"), (None, "/a"), (None, "anonymous/a")] {
        assert!(!reads(&own, id, Object(key)), "{id:?} {key}");
    }
    let default = policy(json!({"Resource": "@web/${aws:username, '*'}"}));
    assert_eq!(
        [Object("*"), Object("a"), Folder("*")].map(|on| reads(&default, None, on)),
        [true, false, false]
    );
}

#[test]
fn a_folder_is_allowed_as_a_whole_and_denied_for_one_key() {
    let outcome = |field: &str, pattern: &str| {
        ["Allow", "Deny"].map(|it| reads(&policy(json!({"Effect": it, field: pattern})), None, Folder("a/")))
    };
    for (field, is_inside) in [("Resource", true), ("NotResource", false)] {
        assert_eq!(outcome(field, "@web/a/*"), [is_inside; 2]);
        assert_eq!(outcome(field, "@web/b/*"), [!is_inside; 2]);
        for partly in ["@web/a/", "@web/a/b/*", "@web/*.txt", "@web/a/?*"] {
            assert_eq!(outcome(field, partly), [false, true], "{field} {partly}");
        }
    }
}

#[test]
fn no_wildcard_allows_turning_on_locks_acls_or_encryption() {
    use Action::*;
    for action in [PutBucketObjectLockConfiguration, PutBucketOwnershipControls, PutEncryptionConfiguration] {
        let applies = |changes| applies_with(&policy(changes), None, action, Bucket, &Fact::ABSENT);
        assert!(!applies(json!({})) && !applies(json!({"NotAction": "s3:GetObject"})));
        assert!(applies(json!({"Action": action.name()})) && applies(json!({"Effect": "Deny"})));
    }
}

#[test]
fn only_what_release_0_3_can_read_is_stored_at_level_5() {
    for action in ["*", "s3:getobject", "s3:PutObjectRetention", "s3:ListAllMyBuckets"] {
        assert!(!policy(json!({"Action": action, "Principal": {"AWS": "ann"}})).needs_level_6(), "{action}");
    }
    for changes in [
        json!({"Condition": {}}),
        json!({"NotResource": "@web"}),
        json!({"Action": "s3:*Attributes"}),
        json!({"Action": "s3:ReplicateTags"}),
        json!({"Resource": "@web/${*}"}),
        json!({"Principal": "arn:aws:iam::1:user/ann"}),
    ] {
        assert!(policy(changes.clone()).needs_level_6(), "{changes}");
    }
}

#[test]
fn a_policy_is_public_unless_it_names_keys_or_networks() {
    for (operator, key, value, is_public) in [
        ("IpAddress", "aws:SourceIp", "192.0.2.0/24", false),
        ("IpAddress", "aws:SourceIp", "0.0.0.0/1", true),
        ("NotIpAddress", "aws:SourceIp", "192.0.2.0/24", true),
        ("StringLike", "aws:userid", "ann", false),
        ("StringLike", "aws:userid", "a*", true),
        ("StringEquals", "aws:Referer", "a", true),
    ] {
        assert_eq!(
            policy(json!({"Condition": {operator: {key: value}}})).is_public(),
            is_public,
            "{operator} {value}"
        );
    }
}

#[test]
fn a_stored_policy_stays_in_force_though_it_would_be_refused_now() {
    let twice = text(&json!({"Effect": "Deny"})).replace("\"Effect\"", "\"Effect\": 1, \"Effect\"");
    let idle = [
        ("s3:GetObject", "@web"),
        ("s3:GetObject", "@web/"),
        ("s3:*Object", "@w?b"),
        ("s3:AbortMultipartUpload", "@web"),
        ("s3:BypassGovernanceRetention", "@web"),
        ("s3:ListBucket", "@web/*"),
        ("s3:PutBucket*", "@web/a"),
    ];
    let idle = idle.map(|(it, on)| (text(&json!({"Effect": "Deny", "Action": it, "Resource": on})), it));
    for (text, word) in idle.into_iter().chain([(twice, "twice")]) {
        assert!(Policy::parse("web", text.as_bytes()).is_ok());
        assert!(Policy::validate("web", text.as_bytes()).unwrap_err().contains(word), "{text}");
    }
    for (action, on) in
        [("s3:*", "@web"), ("s3:GetObject", "@web*"), ("s3:GetEncryptionConfiguration", "@web/*")]
    {
        policy(json!({"Action": action, "Resource": on}));
    }
}

#[test]
fn what_cannot_be_enforced_is_refused_by_name() {
    let condition = |operator: &str, key: &str, value: Value| json!({"Condition": {operator: {key: value}}});
    for (changes, word) in [
        (condition("StringEquals", "aws:SourceVpc", json!("a")), "aws:SourceVpc"),
        (condition("BinaryEquals", "s3:prefix", json!("a")), "BinaryEquals"),
        (condition("NullIfExists", "s3:prefix", json!(true)), "NullIfExists"),
        (condition("StringEquals", "s3:prefix", json!([])), "empty"),
        (condition("IpAddress", "aws:SourceIp", json!("192.0.2.0/33")), "/33"),
        (condition("DateEquals", "aws:CurrentTime", json!("today")), "today"),
        (json!({"Action": "s3:GetObject", "Condition": {"Null": {"s3:prefix": true}}}), "s3:prefix"),
        (json!({"Action": "*", "NotAction": "*"}), "not both"),
        (json!({"NotPrincipal": "ann"}), "NotPrincipal"),
        (json!({"Effect": "allow"}), "Effect"),
        (json!({"Principal": {"Service": "logs"}}), "Service"),
        (json!({"Principal": "arn:aws:iam::1:role/a"}), "role/a"),
        (json!({"Action": "s3:GetObjekt"}), "GetObjekt"),
        (json!({"Action": [7]}), "Action"),
        (json!({"Resource": "@other/*"}), "other"),
        (json!({"Resource": "@web/${jwt:sub}"}), "jwt:sub"),
    ] {
        assert!(Policy::validate("web", text(&changes).as_bytes()).unwrap_err().contains(word), "{changes}");
    }
}

#[test]
fn no_mutation_of_a_policy_panics() {
    let conditions = json!({
        "DateLessThan": {"aws:CurrentTime": ["2020-01-01T00:00Z", "2020-01", 9_000_000_000_000_000_i64]},
        "NotIpAddress": {"aws:SourceIp": "::ffff:192.0.2.0/120"},
    });
    let original = text(&json!({"Resource": "@web/${aws:username, 'a'}?*", "Condition": conditions}));
    for at in 0..original.len() {
        for piece in ["", "ü", "99", "${", "}", "'", "/", "-", "*"] {
            let mutated = [&original[..at], piece, &original[at + 1..]].concat();
            if let Ok(policy) = Policy::validate("web", mutated.as_bytes()) {
                applies_with(&policy, None, Action::GetObject, Folder("aü"), &Fact::one("2019"));
            }
        }
    }
}
