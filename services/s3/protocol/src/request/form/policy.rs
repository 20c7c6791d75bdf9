//! The policy of a form: the signed document that says until when the form holds, and what its fields may be.

use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_s3_policy::check_unique_names;
use s3s::{S3Error, S3Result, s3_error};
use serde_json::{Map, Value};

use super::{FILE_NAME, Fields};
use crate::MAX_PUT_BYTES;
use crate::text::parse_iso_date;

/// The form fields that are allowed without a condition in the form's policy, besides `x-ignore-*`.
const EXEMPT: [&str; 5] = ["awsaccesskeyid", "policy", "signature", "submit", "x-amz-signature"];

struct Policy {
    expiration: i64,
    conditions: Vec<Condition>,
    sizes: RangeInclusive<u64>,
}

struct Condition {
    field: String,
    value: String,
    is_prefix: bool,
}

fn invalid(why: impl std::fmt::Display) -> S3Error {
    s3_error!(InvalidPolicyDocument, "the form's policy is not valid: {why}")
}

/// Returns the error for a form that violates its policy, in Amazon's wording, which upload widgets match on.
fn denied(why: impl std::fmt::Display) -> S3Error {
    s3_error!(AccessDenied, "Invalid according to Policy: {why}")
}

/// Converts a form's policy to strict JSON. Amazon also allows the escapes `\$` and `\v`, and trailing
/// commas.
fn to_json(mut text: &[u8]) -> Vec<u8> {
    let mut json = Vec::new();
    let mut is_in_string = false;
    loop {
        let (written, read): (&[u8], usize) = match text {
            [] => return json,
            [b'\\', b'$', ..] => (b"$", 2),
            [b'\\', b'v', ..] => (b"\\u000b", 2),
            [b'\\', _, ..] => (&text[..2], 2),
            [b',', rest @ ..] if !is_in_string && matches!(rest.trim_ascii_start(), [b']' | b'}', ..]) => {
                (b"", 1)
            }
            _ => (&text[..1], 1),
        };
        is_in_string ^= written == b"\"";
        json.extend_from_slice(written);
        text = &text[read..];
    }
}

fn scalar(value: &Value) -> Option<String> {
    value
        .as_str()
        .map(String::from)
        .or_else(|| (value.is_number() || value.is_boolean()).then(|| value.to_string()))
}

impl Policy {
    fn parse(encoded: &str) -> S3Result<Policy> {
        let json = to_json(&STANDARD.decode(encoded.replace(['\r', '\n'], "")).map_err(invalid)?);
        check_unique_names(&json).map_err(invalid)?;
        let document: Map<String, Value> = serde_json::from_slice(&json).map_err(invalid)?;
        let expiration = document.get("expiration").and_then(Value::as_str).and_then(parse_iso_date);
        let conditions = document.get("conditions").and_then(Value::as_array);
        let (Some(expiration), Some(conditions), 2) = (expiration, conditions, document.len()) else {
            return Err(invalid(
                "it has an \"expiration\" such as 2030-01-31T12:00:00Z and a list \"conditions\"",
            ));
        };
        let mut policy = Policy { expiration, conditions: Vec::new(), sizes: 0..=MAX_PUT_BYTES };
        for condition in conditions {
            policy.add(condition).ok_or_else(|| invalid(format!("{condition} is not a condition")))?;
        }
        Ok(policy)
    }

    fn add(&mut self, condition: &Value) -> Option<()> {
        let mut require = |field: &str, value, is_prefix| {
            self.conditions.push(Condition {
                field: field.to_ascii_lowercase(),
                value: scalar(value)?,
                is_prefix,
            });
            Some(())
        };
        if let Some(pairs) = condition.as_object().filter(|pairs| !pairs.is_empty()) {
            return pairs.iter().try_for_each(|(field, value)| require(field, value, false));
        }
        let [operator, first, second] = &condition.as_array()?[..] else { return None };
        match operator.as_str()?.to_ascii_lowercase().as_str() {
            "eq" => require(first.as_str()?.strip_prefix('$')?, second, false),
            "starts-with" => require(first.as_str()?.strip_prefix('$')?, second, true),
            "content-length-range" => {
                let [least, most] = [first, second].map(|size| scalar(size)?.parse::<u64>().ok());
                self.sizes = least?.max(*self.sizes.start())..=most?.min(*self.sizes.end());
                Some(())
            }
            _ => None,
        }
    }
}

impl Condition {
    fn holds(&self, found: &str, file_name: &str) -> bool {
        if self.value.matches(FILE_NAME).count() * file_name.len() > found.len() {
            return false;
        }
        let wanted = self.value.replace(FILE_NAME, file_name);
        match self.is_prefix {
            false => found == wanted,
            // A browser takes the last of several types, so `image/png,text/html` is not an image.
            true if self.field == "content-type" => {
                found.split(',').all(|it| it.trim_start().starts_with(&wanted))
            }
            true => found.starts_with(&wanted),
        }
    }
}

impl Fields {
    /// Checks the fields against the policy at the Unix time `now`. Returns the sizes that the file may have.
    pub fn check_policy(&self, bucket: &str, now: i64) -> S3Result<RangeInclusive<u64>> {
        if self.get("bucket").is_some_and(|named| named != bucket) {
            return Err(denied("the field bucket names another bucket than the address"));
        }
        let Some(policy) = self.get("policy").map(Policy::parse).transpose()? else {
            return Ok(0..=MAX_PUT_BYTES);
        };
        if now >= policy.expiration {
            return Err(denied("Policy expired."));
        }
        for condition @ Condition { field, value, is_prefix } in &policy.conditions {
            let found = if field == "bucket" { bucket } else { self.get(field).unwrap_or_default() };
            if !condition.holds(found, &self.file_name) {
                let operator = if *is_prefix { "starts-with" } else { "eq" };
                return Err(denied(format!(
                    "Policy Condition failed: [{operator:?}, \"${field}\", {value:?}]"
                )));
            }
        }
        let is_covered = |name: &str| {
            EXEMPT.contains(&name)
                || name.starts_with("x-ignore-")
                || policy.conditions.iter().any(|it| it.field == name)
        };
        match self.values.keys().map(String::as_str).chain(["bucket"]).find(|name| !is_covered(name)) {
            Some(name) => Err(denied(format!("Extra input fields: {name}"))),
            None => Ok(policy.sizes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: &[u8] = br#"{"expiration": "1970-01-01T00:00:09.000Z", "conditions": [{"Bucket": "b"},
        ["EQ", "$key", "\$\",]\\"], ["content-length-range", "1", 9], ["content-length-range", 0, 5], ]}"#;

    fn check(policy: &[u8], now: i64) -> Option<RangeInclusive<u64>> {
        let values = [("policy".into(), STANDARD.encode(policy)), ("key".into(), "$\",]\\".into())].into();
        Fields { values, ..Fields::default() }.check_policy("b", now).ok()
    }

    #[test]
    fn a_policy_holds_until_it_expires() {
        assert_eq!([check(POLICY, 8), check(POLICY, 9)], [Some(1..=5), None]);
    }

    #[test]
    fn no_mutation_panics_or_drops_a_condition() {
        for at in 0..POLICY.len() {
            assert_eq!(check(&POLICY[..at], 0), None);
            for byte in b"\\\",]}$-\xff" {
                let mut policy = POLICY.to_vec();
                policy[at] = *byte;
                assert!(check(&policy, 0).is_none_or(|sizes| sizes == (1..=5)));
            }
        }
    }
}
