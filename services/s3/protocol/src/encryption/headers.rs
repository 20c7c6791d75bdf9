//! The headers `x-amz-server-side-encryption*`. No error quotes the value of a customer's header.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, StatusCode};
use quorate_s3_encryption::{Key, Mode};
use s3s::{S3Error, S3Result, s3_error};

use super::Wanted;
use crate::error::{Detailed, custom};
use crate::text::header;

pub const SERVER_SIDE: &str = "x-amz-server-side-encryption";
pub const AES256: &str = "AES256";

/// The headers with the algorithm, a customer's key, and the MD5 of that key.
pub const OF_OBJECT: [&str; 3] = [
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];
pub const OF_SOURCE: [&str; 3] = [
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
];

pub fn no_kms() -> S3Error {
    s3_error!(NotImplemented, "encryption with KMS (aws:kms) is not supported: use AES256")
}

fn invalid(message: impl Into<String>) -> S3Error {
    S3Error::with_message(s3s::S3ErrorCode::InvalidArgument, message.into()).with("ArgumentName", SERVER_SIDE)
}

pub fn customer_key(headers: &HeaderMap, names: [&str; 3], is_tls: bool) -> S3Result<Option<Key>> {
    if !names.iter().any(|name| headers.contains_key(*name)) {
        return Ok(None);
    }
    if !is_tls {
        return Err(invalid("a customer's key (SSE-C) must be sent over TLS"));
    }
    let [algorithm, key, md5] =
        names.map(|name| header(headers, name).ok_or_else(|| invalid(format!("{name} is missing"))));
    if algorithm? != AES256 {
        let error = custom(
            "InvalidEncryptionAlgorithmError",
            StatusCode::BAD_REQUEST,
            "the algorithm must be AES256",
        );
        return Err(error.with("ArgumentName", SERVER_SIDE));
    }
    let key = Key::from_base64(key?).ok_or_else(|| invalid("a customer's key is 32 bytes in base64"))?;
    if md5? != STANDARD.encode(fast_md5::digest(key.secret())) {
        return Err(invalid(format!("{} is not the MD5 of the key", names[2])));
    }
    Ok(Some(key))
}

/// Parses the headers of a request that creates an object.
pub fn wanted(headers: &HeaderMap, is_tls: bool) -> S3Result<Wanted> {
    let method = header(headers, SERVER_SIDE);
    if matches!(method, Some("aws:kms" | "aws:kms:dsse")) {
        return Err(no_kms());
    }
    for name in headers.keys().map(|name| name.as_str()).filter(|name| !OF_OBJECT.contains(name)) {
        match name.strip_prefix(SERVER_SIDE) {
            // As in S3, the choice of a bucket key matters only with KMS.
            None | Some("" | "-bucket-key-enabled") => {}
            Some("-aws-kms-key-id" | "-context") => {
                return Err(invalid(format!("{name} needs KMS (aws:kms), which is not supported")));
            }
            Some(_) => return Err(s3_error!(NotImplemented, "the header {name} is not supported")),
        }
    }
    match (method, customer_key(headers, OF_OBJECT, is_tls)?) {
        (None, None) => Ok(Wanted::BucketDefault),
        (None, Some(key)) => Ok(Wanted::CustomerKey(key)),
        (Some(AES256), None) => Ok(Wanted::BucketKey),
        (Some(other), None) => {
            Err(invalid("the method of encryption must be AES256").with("ArgumentValue", other))
        }
        (Some(method), Some(_)) => {
            Err(invalid(format!("a request has {SERVER_SIDE} or a customer's key, not both"))
                .with("ArgumentValue", method))
        }
    }
}

/// Tells the client how an object is encrypted. A customer's key in `request` must have been verified.
pub fn set_headers(answer: &mut HeaderMap, mode: Option<Mode>, request: &HeaderMap) {
    match mode {
        None => {}
        Some(Mode::Bucket) => _ = answer.insert(SERVER_SIDE, HeaderValue::from_static(AES256)),
        Some(Mode::Customer) => {
            let [algorithm, _, md5] = OF_OBJECT;
            for name in [algorithm, md5] {
                if let Some(value) = request.get(name) {
                    answer.insert(name, value.clone());
                }
            }
        }
    }
}
