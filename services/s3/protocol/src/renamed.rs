//! Adapts the settings of a bucket that is restored under another name.

use bytes::Bytes;
use quorate_s3_policy::Policy;
use serde_json::Value;

use crate::access::POLICY;

/// Adapts one of a bucket's configuration documents when the bucket is renamed from `old` to `new`. `name`
/// says which document `text` is. Only the bucket policy changes: it contains the bucket's name, so an
/// unchanged policy would no longer allow or deny anything.
///
/// # Errors
/// Fails if the adapted policy would not apply to `new`, for example because it refers to `old` by a pattern.
pub fn document_for(name: &str, text: Bytes, old: &str, new: &str) -> Result<Bytes, String> {
    if name != POLICY {
        return Ok(text);
    }
    let mut text = String::from_utf8_lossy(&text).into_owned();
    // After the bucket's name comes the closing quote, a wildcard, or a slash, which JSON may write as `\/`.
    for end in ['"', '*', '/', '\\'] {
        text = text.replace(&format!("\"arn:aws:s3:::{old}{end}"), &format!("\"arn:aws:s3:::{new}{end}"));
    }
    let mut policy: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    if rename_sources(&mut policy, false, old, new) {
        text = policy.to_string();
    }
    Policy::parse(new, text.as_bytes())?;
    Ok(text.into())
}

/// Replaces the bucket name `old` with `new` in a policy's conditions on `s3:x-amz-copy-source`. Returns true
/// if it has replaced any.
fn rename_sources(value: &mut Value, is_source: bool, old: &str, new: &str) -> bool {
    match value {
        Value::Object(fields) => fields.iter_mut().fold(false, |is_changed, (name, value)| {
            is_changed | rename_sources(value, name.eq_ignore_ascii_case("s3:x-amz-copy-source"), old, new)
        }),
        Value::Array(values) => values
            .iter_mut()
            .fold(false, |is_changed, value| is_changed | rename_sources(value, is_source, old, new)),
        Value::String(source)
            if is_source && source.trim_start_matches('/').split('/').next() == Some(old) =>
        {
            *source = source.replacen(old, new, 1);
            true
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn policy(resource: &str) -> Bytes {
        let resource = format!("arn:aws:s3:::{resource}");
        let statement = json!({"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": resource});
        json!({"Version": "2012-10-17", "Statement": [statement]}).to_string().into()
    }

    #[test]
    fn a_policy_follows_its_bucket_or_is_refused() {
        let renamed = |resource| document_for(POLICY, policy(resource), "web", "old-web");
        assert_eq!(renamed("web"), Ok(policy("old-web")));
        assert_eq!(renamed("web/web/*"), Ok(policy("old-web/web/*")));
        assert!(renamed("we?/*").is_err());
        assert_eq!(document_for("cors", policy("web"), "web", "old-web"), Ok(policy("web")));
    }

    #[test]
    fn so_does_the_source_of_a_copy() {
        let policy = |source: &str| {
            let keys = json!({"s3:x-amz-copy-source": [source, "website/*"], "s3:prefix": "web/*"});
            let mut policy: Value = serde_json::from_slice(&policy("*")).unwrap();
            policy["Statement"][0]["Condition"] = json!({"StringLike": keys});
            Bytes::from(policy.to_string())
        };
        assert_eq!(document_for(POLICY, policy("/web/web/*"), "web", "old"), Ok(policy("/old/web/*")));
    }
}
