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
//! | copies | a slow copy begins its answer before it has finished, and a `+` in the name of a copy's source is ambiguous |
//! | the listing of versions | `s3s` would separate versions from delete markers |

use http::Method;
use http::request::Parts;
use s3s::host::{S3Host, VirtualHost};
use s3s::path::{ParseS3PathError, S3Path, parse_virtual_hosted_style};
use s3s::{S3Result, s3_error};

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

    fn bucket<'a>(&self, host: &'a str) -> Option<&'a str> {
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
    Put,
    BeginUpload,
    PutPart,
    Copy,
    CopyPart,
    Rename,
    Transaction,
    ListVersions,
    Xml(XmlOperation),
    /// A browser's form upload. `Form` and `Other` are routed by the library `s3s`.
    Form,
    Other,
}

/// An operation with XML in its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum XmlOperation {
    CreateBucket,
    PutVersioning,
    PutLifecycle,
    PutCors,
    PutBucketTagging,
    PutObjectTagging,
    /// Sets the ACL of a bucket or an object.
    PutAcl,
    DeleteObjects,
    CompleteUpload,
}

#[derive(Clone, Debug)]
pub struct Target {
    /// The bucket's name: empty for the list of buckets, and otherwise valid.
    pub bucket: String,
    /// The object's key; empty for the bucket itself.
    pub key: String,
    pub query: Vec<(String, String)>,
}

impl Target {
    pub fn parse(request: &Parts, domains: &Domains) -> S3Result<Target> {
        let not_utf8 = || s3_error!(InvalidURI, "the address is not UTF-8 once it is decoded");
        let path = percent_decode(request.uri.path()).ok_or_else(not_utf8)?;
        let query = parse_query(request.uri.query().unwrap_or_default()).ok_or_else(not_utf8)?;
        let bucket = header(&request.headers, "host").and_then(|host| domains.bucket(host));
        let (bucket, key) = match parse_virtual_hosted_style(bucket, &path) {
            Ok(S3Path::Root) => Default::default(),
            Ok(S3Path::Bucket { bucket }) => (bucket.into(), String::new()),
            Ok(S3Path::Object { bucket, key }) => (bucket.into(), key.into()),
            Err(ParseS3PathError::InvalidPath) => {
                return Err(s3_error!(InvalidURI, "a path begins with a slash"));
            }
            Err(ParseS3PathError::KeyTooLong) => {
                return Err(s3_error!(KeyTooLongError, "a key has 1024 bytes at most"));
            }
            Err(ParseS3PathError::InvalidBucketName) => {
                return Err(s3_error!(
                    InvalidBucketName,
                    "the name of a bucket has 3 to 63 small letters, digits, dots and dashes, and begins and ends \
                     with a letter or a digit"
                ));
            }
        };
        Ok(Target { bucket, key, query })
    }

    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// Returns the kind of the request. `subresource` is the parameter that selects the operation, if there
    /// is one.
    pub(super) fn kind(&self, request: &Parts, subresource: Option<&str>) -> Kind {
        let is_form = |text: &str| text.to_ascii_lowercase().trim_start().starts_with("multipart/form-data");
        let is_copy = || request.headers.contains_key("x-amz-copy-source");
        match (&request.method, self.key.is_empty(), subresource) {
            (&Method::GET | &Method::HEAD, false, None) => Kind::Read,
            (&Method::GET, true, Some("versions")) => Kind::ListVersions,
            (&Method::PUT, false, None) if is_copy() => Kind::Copy,
            (&Method::PUT, false, None) => Kind::Put,
            (&Method::PUT, false, Some("uploadId")) if is_copy() => Kind::CopyPart,
            (&Method::PUT, false, Some("uploadId")) => Kind::PutPart,
            (&Method::PUT, false, Some("renameObject")) => Kind::Rename,
            // Match a form before the other POSTs. Its signature authorizes only the upload that its policy
            // allows, so it must never be taken for another operation.
            (&Method::POST, ..) if header(&request.headers, "content-type").is_some_and(is_form) => {
                Kind::Form
            }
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
