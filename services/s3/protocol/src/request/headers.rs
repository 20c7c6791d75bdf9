//! Refuses the `x-amz-` headers that an operation would ignore. An operation that reads a header judges its
//! value itself.

use http::HeaderMap;
use s3s::{S3Error, S3Result, s3_error};

use super::{Kind, OWNER, XmlOperation};
use crate::checksum::Algorithm;
use crate::error::{Detailed, invalid_argument};

pub fn check_headers(headers: &HeaderMap, kind: Kind, is_write: bool) -> S3Result<()> {
    for (name, value) in headers {
        let Some(rest) = name.as_str().strip_prefix("x-amz-") else { continue };
        // Refuse a value that is not UTF-8: `s3s` would leave its header out when it verifies the signature.
        let value = str::from_utf8(value.as_bytes()).map_err(|_| {
            s3_error!(InvalidArgument, "the header {name} is not UTF-8").with("ArgumentName", name)
        })?;
        if rest.ends_with("expected-bucket-owner") && !rest.starts_with("meta-") && value != OWNER {
            return Err(s3_error!(AccessDenied, "the owner of every bucket is {OWNER:?}"));
        }
        // `s3s` would read only the leading digits of the value.
        if ["max-parts", "part-number-marker"].contains(&rest)
            && !value.is_empty()
            && value.parse::<i32>().is_err()
        {
            return Err(invalid_argument(name.as_str(), value, format!("the header {name} is not a number")));
        }
        if let Some(feature) = unsupported_feature(rest, value) {
            let error =
                s3_error!(NotImplemented, "{name} asks for {feature}, which this server does not support");
            return Err(error.with("Header", name));
        }
        if is_write && !has_place(rest, value, kind) {
            return Err(misplaced(name.as_str()));
        }
    }
    Ok(())
}

pub fn misplaced(name: &str) -> S3Error {
    s3_error!(NotImplemented, "this operation does not support the header {name}").with("Header", name)
}

/// Returns false if the header `x-amz-NAME` asks for something that only other kinds of write support.
fn has_place(name: &str, value: &str, kind: Kind) -> bool {
    let is_new_object = matches!(kind, Kind::Put | Kind::Copy | Kind::BeginUpload | Kind::Form);
    let is_new_bucket = kind == Kind::Xml(XmlOperation::CreateBucket);
    let takes_acl = is_new_object || is_new_bucket || kind == Kind::Xml(XmlOperation::PutAcl);
    // Some clients repeat the headers with which they have begun an upload in all of its requests.
    let is_in_upload =
        matches!(kind, Kind::PutPart | Kind::CopyPart | Kind::Xml(XmlOperation::CompleteUpload));
    match name {
        "acl" => {
            takes_acl
                || is_in_upload
                || ["", "private", "bucket-owner-read", "bucket-owner-full-control"].contains(&value)
        }
        "storage-class" => is_new_object || is_in_upload || ["", "STANDARD"].contains(&value),
        "object-ownership" => is_new_bucket || value == "BucketOwnerEnforced",
        "bucket-object-lock-enabled" => is_new_bucket || value.eq_ignore_ascii_case("false"),
        _ if name.starts_with("grant-") => takes_acl,
        _ if name.starts_with("object-lock-") => is_new_object,
        _ if name.starts_with("server-side-encryption") => {
            is_new_object || is_in_upload || kind == Kind::Transaction
        }
        _ if name.starts_with("copy-source-server-side-") => matches!(kind, Kind::Copy | Kind::CopyPart),
        _ if name.starts_with("copy-source") || name == "trailer" => kind != Kind::Form,
        _ => true,
    }
}

/// Returns the unsupported feature that the header `x-amz-NAME` requests, if any.
fn unsupported_feature(name: &str, value: &str) -> Option<&'static str> {
    let is_in = |family: &str| name.starts_with(family);
    Some(match name {
        "object-lock-mode" | "object-lock-retain-until-date" | "object-lock-legal-hold" => return None,
        _ if is_in("object-lock-") => "a kind of lock",
        "write-offset-bytes" => "appending",
        "website-redirect-location" => "a website",
        "mfa" => "a second factor",
        "bucket-namespace" if value != "global" => "a namespace",
        "checksum-algorithm" | "checksum-mode" | "checksum-type" | "rename-source-if-match" => return None,
        _ if is_in("checksum-") && Algorithm::parse(&name["checksum-".len()..]).is_err() => {
            "a kind of checksum"
        }
        _ if is_in("if-match-") || is_in("rename-source-if-") || name == "object-if-match" => {
            "a kind of condition"
        }
        _ => return None,
    })
}
