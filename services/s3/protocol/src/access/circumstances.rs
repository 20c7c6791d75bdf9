//! The facts about a request that are known before its operation runs.

use std::net::IpAddr;

use http::request::Parts;
use http::{Extensions, HeaderMap, HeaderValue, Method};
use quorate_s3_policy::{Fact, Key, parse_date_ms};
use s3s::auth::Credentials;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::request::Target;
use crate::text::header;

#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// The id of the access key whose signature `s3s` has verified.
    pub(super) id: Option<&'a str>,
    /// The secret with which it was verified.
    pub(super) secret: Option<&'a str>,
    pub(super) circumstances: Option<&'a Circumstances>,
}

impl<'a> Caller<'a> {
    pub fn new(credentials: Option<&'a Credentials>, extensions: &'a Extensions) -> Caller<'a> {
        Caller {
            id: credentials.map(|it| it.access_key.as_str()),
            secret: credentials.map(|it| it.secret_key.expose()),
            circumstances: extensions.get(),
        }
    }

    pub fn is_signed(self) -> bool {
        self.id.is_some()
    }
}

#[derive(Clone)]
pub struct Circumstances {
    source: Option<IpAddr>,
    is_tls: bool,
    pub(super) now_ms: i64,
    referer: Option<HeaderValue>,
    user_agent: Option<HeaderValue>,
    signature: Signature,
    /// The prefix, delimiter and `max-keys`, if the request may be a listing.
    listing: Option<[Option<String>; 3]>,
}

/// How the request is signed, if it is.
#[derive(Clone)]
struct Signature {
    /// The place of the signature, as `s3:authType` names it.
    place: &'static str,
    is_version_4: bool,
    signed_ms: Option<i64>,
    /// The value of `x-amz-content-sha256`, if the body is verified by it.
    payload: Option<HeaderValue>,
}

const IN_HEADER: &str = "REST-HEADER";

/// Parses a date such as `20260131T120000Z`.
fn signed_ms(date: Option<&str>) -> Option<i64> {
    let [year, month, day_and_hour, minute, second] =
        [0..4, 4..6, 6..11, 11..13, 13..16].map(|at| date?.get(at));
    parse_date_ms(&format!("{}-{}-{}:{}:{}", year?, month?, day_and_hour?, minute?, second?))
}

pub(super) fn date_fact(time_ms: i64) -> Fact {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time_ms) * 1_000_000);
    time.ok().and_then(|time| time.format(&Rfc3339).ok()).map_or(Fact::Unknown, Fact::one)
}

impl Signature {
    /// Determines how a request is signed. A request with several signatures has already been refused.
    fn of(headers: &HeaderMap, target: &Target) -> Signature {
        let Some(authorization) = headers.get("authorization") else {
            let is_version_4 = target.parameter("X-Amz-Signature").is_some();
            return Signature::presigned("REST-QUERY-STRING", is_version_4, target.parameter("X-Amz-Date"));
        };
        let is_version_4 = authorization.as_bytes().starts_with(b"AWS4-");
        let payload = headers.get("x-amz-content-sha256").filter(|_| is_version_4).cloned();
        Signature { place: IN_HEADER, is_version_4, signed_ms: None, payload }
    }

    /// Describes the signature of a presigned URL or a form. AWS Signature Version 2 does not cover a date,
    /// so the age of such a signature is unknown.
    fn presigned(place: &'static str, is_version_4: bool, date: Option<&str>) -> Signature {
        Signature { place, is_version_4, signed_ms: signed_ms(date.filter(|_| is_version_4)), payload: None }
    }
}

impl Circumstances {
    pub fn new(request: &Parts, target: &Target, source: Option<IpAddr>, is_tls: bool) -> Circumstances {
        let parameter = |name| target.parameter(name).map(String::from);
        let limit = if target.parameter("uploads").is_some() { "max-uploads" } else { "max-keys" };
        let may_list = request.method == Method::GET && target.key.is_empty();
        Circumstances {
            source,
            is_tls,
            now_ms: (OffsetDateTime::now_utc().unix_timestamp_nanos() / 1_000_000) as i64,
            referer: request.headers.get("referer").cloned(),
            user_agent: request.headers.get("user-agent").cloned(),
            signature: Signature::of(&request.headers, target),
            listing: may_list.then(|| ["prefix", "delimiter", limit].map(parameter)),
        }
    }

    /// Takes the signature from a form's fields.
    pub fn set_form(&mut self, fields: &HeaderMap) {
        let is_version_4 = fields.contains_key("x-amz-signature");
        self.signature = Signature::presigned("POST", is_version_4, header(fields, "x-amz-date"));
    }

    /// Returns the request's value for a policy condition key such as `aws:SourceIp`, or `None` if the key is
    /// not one of those that `Circumstances` records.
    pub(super) fn fact(&self, key: &Key, is_signed: bool) -> Option<Fact> {
        let text = |value: &HeaderValue| Fact::one(String::from_utf8_lossy(value.as_bytes()));
        let Signature { place, is_version_4, signed_ms, payload } = &self.signature;
        Some(match (key, &self.listing) {
            (Key::SourceIp, _) => self.source.map_or(Fact::Unknown, |it| Fact::one(it.to_canonical())),
            (Key::SecureTransport, _) => Fact::one(self.is_tls),
            (Key::Referer, _) => self.referer.as_ref().map_or(Fact::ABSENT, text),
            (Key::UserAgent, _) => self.user_agent.as_ref().map_or(Fact::ABSENT, text),
            (Key::CurrentTime, _) => date_fact(self.now_ms),
            (Key::EpochTime, _) => Fact::one(self.now_ms / 1000),
            (Key::ContentSha256, _) => payload.as_ref().map_or_else(|| Fact::one("UNSIGNED-PAYLOAD"), text),
            (Key::AuthType | Key::SignatureVersion | Key::SignatureAge, _) if !is_signed => Fact::ABSENT,
            (Key::AuthType, _) => Fact::one(place),
            (Key::SignatureVersion, _) => Fact::one(if *is_version_4 { "AWS4-HMAC-SHA256" } else { "AWS" }),
            (Key::SignatureAge, _) if *place == IN_HEADER => Fact::one(0),
            (Key::SignatureAge, _) => {
                signed_ms.map_or(Fact::Unknown, |at| Fact::one((self.now_ms - at).max(0)))
            }
            (Key::Prefix, Some([prefix, ..])) => Fact::one(prefix.as_deref().unwrap_or_default()),
            (Key::Delimiter, Some([_, delimiter, _])) => Fact::optional(delimiter.as_ref()),
            (Key::MaxKeys, Some([.., Some(limit)])) => limit.parse::<u32>().map_or(Fact::Unknown, Fact::one),
            _ => return None,
        })
    }
}
