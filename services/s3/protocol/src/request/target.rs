//! The target of a request: its bucket, key and operation.
//!
//! Most operations bypass the routing of the S3 library `s3s`. They are served as a custom route, for which
//! `s3s` only verifies the signature:
//!
//! | operations | why the routing of `s3s` is not used |
//! |---|---|
//! | reads and writes of objects | `s3s` would look up every S3 header, and refuse `Expires: 0`, which S3 accepts |
//! | those with XML in their request | `s3s` would skip parts of the XML |
//! | CreateMultipartUpload | it takes the same headers as a write, and some metadata makes `s3s` panic |
//! | copies | a slow copy begins its answer before it has finished, and a `+` in the name of a copy's source is a space |
//! | the listing of versions | `s3s` would separate versions from delete markers |

use http::Method;
use http::request::Parts;
use s3s::host::{S3Host, VirtualHost};
use s3s::{S3Result, s3_error};

use super::names::{is_lacking, matters_to_read};
use crate::error::Detailed;
use crate::text::{header, parse_query, percent_decode};

/// The domains under which `bucket.domain` names a bucket. With any other host name, the bucket is the first
/// segment of the path (S3's path style).
#[derive(Clone)]
pub struct Domains(Vec<String>);

impl Domains {
    pub fn new(domains: &[String]) -> Domains {
        let domains = domains.iter().map(|domain| without_port(domain).to_ascii_lowercase());
        Domains(domains.chain(["localhost".into()]).collect())
    }

    pub fn bucket<'a>(&self, host: &'a str) -> Option<&'a str> {
        let host = without_port(host);
        let before = |domain: &String| {
            let (before, end) = host.split_at_checked(host.len().checked_sub(domain.len())?)?;
            (end.eq_ignore_ascii_case(domain) && (before.is_empty() || before.ends_with('.')))
                .then_some(before)
        };
        // The longest matching domain wins.
        let bucket = self.0.iter().filter_map(before).min_by_key(|before| before.len())?.strip_suffix('.');
        bucket.filter(|_| host.parse::<std::net::IpAddr>().is_err())
    }
}

fn without_port(host: &str) -> &str {
    host.rsplit_once(':').map_or(host, |(name, _)| name)
}

impl S3Host for Domains {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        Ok(self.bucket(host).into_iter().fold(VirtualHost::new(host), VirtualHost::with_bucket))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// GetObject and HeadObject.
    Read,
    Attributes,
    Put,
    BeginUpload,
    PutPart,
    Copy,
    CopyPart,
    Rename,
    Transaction,
    ListVersions,
    Xml(XmlOperation),
    /// Reads or deletes a bucket setting that this server does not support, such as `website`.
    Absent(&'static str),
    /// A browser's form upload.
    Form,
    /// An operation that `s3s` routes.
    Other,
}

/// An operation with XML in its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum XmlOperation {
    CreateBucket,
    PutVersioning,
    PutLifecycle,
    PutCors,
    PutEncryption,
    PutOwnership,
    PutLock,
    PutRetention,
    PutLegalHold,
    PutBucketTagging,
    PutObjectTagging,
    /// Sets the ACL of a bucket or an object.
    PutAcl,
    DeleteObjects,
    CompleteUpload,
}

#[derive(Clone, Debug, Default)]
pub struct Target {
    /// The bucket's name: empty for the list of buckets, and otherwise valid.
    pub bucket: String,
    /// The object's key; empty for the bucket itself.
    pub key: String,
    /// The query's parameters. A read has only those that can change its answer.
    pub query: Vec<(String, String)>,
    /// True if the host names the bucket.
    pub is_virtual_hosted: bool,
}

const MAX_KEY_BYTES: usize = 1024;

pub(super) fn check_key_length(key: &str) -> S3Result {
    if key.len() <= MAX_KEY_BYTES {
        return Ok(());
    }
    let error = s3_error!(KeyTooLongError, "a key has {MAX_KEY_BYTES} bytes at most");
    Err(error.with("Size", key.len()).with("MaxSizeAllowed", MAX_KEY_BYTES))
}

impl Target {
    pub fn parse(request: &Parts, domains: &Domains) -> S3Result<Target> {
        let not_utf8 = || s3_error!(InvalidURI, "the address is not UTF-8 once it is decoded");
        let path = percent_decode(request.uri.path()).ok_or_else(not_utf8)?;
        let path =
            path.strip_prefix('/').ok_or_else(|| s3_error!(InvalidURI, "a path begins with a slash"))?;
        let in_host = header(&request.headers, "host").and_then(|host| domains.bucket(host));
        let (bucket, key) =
            in_host.map(|bucket| (bucket, path)).or(path.split_once('/')).unwrap_or((path, ""));
        if (in_host.is_some() || !path.is_empty()) && !crate::is_bucket_name(bucket) {
            let rule = "the name of a bucket has 3 to 63 small letters, digits, dots and dashes, and begins \
                        and ends with a letter or a digit";
            return Err(s3_error!(InvalidBucketName, "{rule}").with("BucketName", bucket));
        }
        check_key_length(key)?;
        let is_read = matches!(request.method, Method::GET | Method::HEAD | Method::OPTIONS);
        let mut query = Vec::new();
        for pair in request.uri.query().into_iter().flat_map(|query| query.split('&')) {
            let name = pair.split('=').next().and_then(percent_decode);
            if !is_read || name.is_some_and(|name| matters_to_read(&name, !key.is_empty())) {
                query.extend(parse_query(pair).ok_or_else(not_utf8)?);
            }
        }
        Ok(Target { bucket: bucket.into(), key: key.into(), query, is_virtual_hosted: in_host.is_some() })
    }

    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// Returns the kind of the request. `subresource` is the parameter that selects the operation, if there
    /// is one.
    pub(super) fn kind(&self, request: &Parts, subresource: Option<&'static str>) -> Kind {
        let is_copy = || request.headers.contains_key("x-amz-copy-source");
        match (&request.method, self.key.is_empty(), subresource) {
            (&Method::GET | &Method::HEAD, false, None) => Kind::Read,
            (&Method::GET, true, Some("versions")) => Kind::ListVersions,
            (&Method::PUT, false, None) if is_copy() => Kind::Copy,
            (&Method::PUT, false, None) => Kind::Put,
            (&Method::PUT, false, Some("uploadId")) if is_copy() => Kind::CopyPart,
            (&Method::PUT, false, Some("uploadId")) => Kind::PutPart,
            (&Method::PUT, false, Some("renameObject")) => Kind::Rename,
            (&Method::GET, false, Some("attributes")) => Kind::Attributes,
            (_, _, Some(setting)) if is_lacking(setting) => Kind::Absent(setting),
            (&Method::POST, true, None) => Kind::Form,
            (&Method::POST, false, Some("uploads")) => Kind::BeginUpload,
            (&Method::POST, true, Some("transaction")) => Kind::Transaction,
            (method, ..) => self.xml_operation(method, subresource).map_or(Kind::Other, Kind::Xml),
        }
    }

    fn xml_operation(&self, method: &Method, subresource: Option<&str>) -> Option<XmlOperation> {
        Some(match (method, subresource) {
            (&Method::PUT, None) if !self.bucket.is_empty() => XmlOperation::CreateBucket,
            (&Method::PUT, Some("versioning")) => XmlOperation::PutVersioning,
            (&Method::PUT, Some("lifecycle")) => XmlOperation::PutLifecycle,
            (&Method::PUT, Some("cors")) => XmlOperation::PutCors,
            (&Method::PUT, Some("encryption")) => XmlOperation::PutEncryption,
            (&Method::PUT, Some("ownershipControls")) => XmlOperation::PutOwnership,
            (&Method::PUT, Some("object-lock")) => XmlOperation::PutLock,
            (&Method::PUT, Some("retention")) => XmlOperation::PutRetention,
            (&Method::PUT, Some("legal-hold")) => XmlOperation::PutLegalHold,
            (&Method::PUT, Some("tagging")) if self.key.is_empty() => XmlOperation::PutBucketTagging,
            (&Method::PUT, Some("tagging")) => XmlOperation::PutObjectTagging,
            (&Method::PUT, Some("acl")) => XmlOperation::PutAcl,
            (&Method::POST, Some("delete")) => XmlOperation::DeleteObjects,
            (&Method::POST, Some("uploadId")) => XmlOperation::CompleteUpload,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(host: &str, uri: &str) -> Result<(String, String), String> {
        let request = http::Request::get(uri).header("host", host).body(()).unwrap().into_parts().0;
        let domains = Domains::new(&["example.com".into(), "S3.example.com:9000".into()]);
        Target::parse(&request, &domains)
            .map(|it| (it.bucket, it.key))
            .map_err(|it| it.code().as_str().into())
    }

    #[test]
    fn only_a_host_within_a_domain_names_a_bucket() {
        for host in
            ["localhost:1", "s3.example.com", "192.0.2.1:80", "[::1]:80", "notlocalhost", "a.example.org"]
        {
            assert_eq!(target(host, "/web/a"), Ok(("web".into(), "a".into())), "{host}");
        }
        for host in ["my.web.localhost:1", "my.web.s3.Example.com", "my.web.example.com"] {
            assert_eq!(target(host, "/web/a"), Ok(("my.web".into(), "web/a".into())), "{host}");
        }
    }

    #[test]
    fn keys_stay_as_they_are() {
        assert_eq!(target("localhost", "/web//../a+%2B%2541%00"), Ok(("web".into(), "/../a++%41\0".into())));
    }

    #[test]
    fn no_address_names_a_bucket_of_the_store() {
        for (host, uri) in [("localhost", "/.keys/a"), ("localhost", "/%2Ekeys"), (".keys.localhost", "/a")] {
            assert_eq!(target(host, uri), Err("InvalidBucketName".into()), "{host}{uri}");
        }
    }
}
