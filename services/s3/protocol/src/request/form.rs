//! Inspects the fields of a POST form that the S3 library `s3s` does not pass on. This module looks for
//! fields that must be refused, and for the name of the uploaded file.
//!
//! It discards all other values that it parses. An upload takes its key, headers and bytes from `s3s`, which
//! has checked them against the form's signed policy.

use http::{HeaderMap, HeaderName, HeaderValue};
use s3s::{S3Result, s3_error};

use super::validate::check_headers;

/// The maximum size of a form, which `s3s` keeps whole in memory.
pub const MAX_FORM_BYTES: usize = 32 << 20;

/// The maximum size of the form fields that precede the file. S3 has the same limit.
pub const MAX_FIELD_BYTES: usize = 20 << 10;

/// The name of the uploaded file, which replaces `${filename}` in the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileName(pub String);

/// Returns the value of `name=` or `filename=` in the headers of a field.
fn parameter<'a>(headers: &'a str, name: &str) -> Option<&'a str> {
    let value =
        headers.split([';', '\r']).find_map(|it| it.trim_start().strip_prefix(name)?.strip_prefix('='))?;
    Some(value.trim_matches('"'))
}

pub fn validate_form(form: &[u8]) -> S3Result<FileName> {
    let beginning = String::from_utf8_lossy(&form[..form.len().min(MAX_FIELD_BYTES)]);
    let (boundary, fields) = beginning.trim_start().split_once("\r\n").unwrap_or_default();
    let mut said = HeaderMap::new();
    for field in fields.split(&format!("\r\n{boundary}\r\n")) {
        let Some((headers, value)) = field.split_once("\r\n\r\n") else { break };
        let name = match parameter(headers, "name").unwrap_or_default().to_ascii_lowercase().as_str() {
            "file" => {
                check_headers(&said)?;
                let path = parameter(headers, "filename").unwrap_or_default();
                return Ok(FileName(path.rsplit(['/', '\\']).next().unwrap_or_default().into()));
            }
            "tagging" | "redirect" => {
                return Err(s3_error!(
                    NotImplemented,
                    "use the fields x-amz-tagging and success_action_redirect"
                ));
            }
            "acl" => HeaderName::try_from("x-amz-acl"),
            name => HeaderName::try_from(name),
        };
        if let Ok(name) = name {
            said.append(name, HeaderValue::try_from(value).unwrap_or(HeaderValue::from_static("?")));
        }
    }
    Err(s3_error!(
        MalformedPOSTRequest,
        "a form has the field \"file\" within its first {MAX_FIELD_BYTES} bytes"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(name: &str, value: &str) -> S3Result<FileName> {
        let field = |rest: &str| format!("--x\r\nContent-Disposition: form-data; name={rest}\r\n");
        let file = field("\"file\"; filename=\"C:\\ü.txt\"\r\nContent-Type: text/plain\r\n\r\nbytes");
        validate_form((field(&format!("\"{name}\"\r\n\r\n{value}")) + &file + "--x--\r\n").as_bytes())
    }

    #[test]
    fn a_form_asks_for_nothing_that_a_put_may_not() {
        assert_eq!(form("acl", "private").unwrap(), FileName("ü.txt".into()));
        assert!(form("ACL", "public-read").is_err());
        assert!(form("x-amz-server-side-encryption", "AES256").is_err());
        assert!(form("key", &"k".repeat(MAX_FIELD_BYTES)).is_err());
        assert!(validate_form(b"").is_err());
    }
}
