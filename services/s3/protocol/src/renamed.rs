//! Adapts the settings of a bucket that is restored under another name.

use bytes::Bytes;

use crate::access::POLICY;
use crate::policy::Policy;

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
    Policy::parse(new, text.as_bytes())?;
    Ok(text.into())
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
}
