//! Decides from a probe whether a file may be cached, and which other requests share its pieces.
//!
//! Sharing grants access: a request can read the pieces that are cached under its file's identity, and may
//! supply them to other requests. So two paths share a file only if the origin has named the digest in a
//! header. A digest in a path may have been chosen by any uploader: the bytes are checked against it, but the
//! path stays a part of the identity.

use base64::prelude::{BASE64_STANDARD, Engine};
use http::HeaderMap;
use percent_encoding::percent_decode;
use quorate_mirror::{Digest, File, PIECE_BYTES};
use sha2::{Digest as _, Sha256};

use super::bypass::Bypass;
use super::headers::{is_encoded, items, strong_etag, text};
use super::url::Url;
use super::{range, target};

pub const PROBE_BYTES: u64 = 16 << 10;

#[derive(Clone, Copy)]
pub struct Probe<'a> {
    pub origin: &'a Url,
    pub asked: &'a Url,
    /// The final URL, after all redirects.
    pub reached: &'a Url,
    pub request: &'a HeaderMap,
    pub answer: &'a HeaderMap,
    /// The file's first bytes. They tell apart most files whose ETags collide, as ETags made of time and size
    /// can.
    pub first_bytes: &'a [u8],
    pub size: u64,
}

pub fn to_hex(bytes: &[u8]) -> String {
    hex_simd::encode_to_string(bytes, hex_simd::AsciiCase::Lower)
}

pub fn from_hex(text: &str) -> Option<[u8; 32]> {
    hex_simd::decode_to_vec(text).ok()?.try_into().ok()
}

pub fn sha256(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

/// Returns what stands for a text that must not be shown, such as a path, which may contain a token.
pub fn short_hash(text: &str) -> String {
    to_hex(&sha256(text.as_bytes()).0[..6])
}

/// Returns whether a URL is that of a registry's blob, which holds no token.
pub fn is_blob(url: &Url) -> bool {
    url.target.starts_with("/v2/")
        && url.target == url.path()
        && url.target.rsplit_once("/blobs/sha256:").is_some_and(|(_, hash)| from_hex(hash).is_some())
}

/// Returns the hash that the whole file of this answer must have.
pub fn digest(path: &str, answer: &HeaderMap) -> Option<Digest> {
    file_digest(path, answer).or_else(|| checksum(answer).filter(|_| !is_encoded(answer)))
}

/// Returns a SHA-256 that the bytes are checked against, but that is not a part of the identity: an uploader
/// may have chosen it.
fn checksum(answer: &HeaderMap) -> Option<Digest> {
    let decode = |text: &str| BASE64_STANDARD.decode(text).ok()?.try_into().ok();
    let mut members =
        answer.get_all("repr-digest").iter().flat_map(|it| it.to_str().unwrap_or("").split(','));
    let standard =
        members.find_map(|member| decode(member.trim().strip_prefix("sha-256=:")?.split(':').next()?));
    // S3's checksum may be that of one part, or a hash of the hashes of all parts. No part is as small
    // as a probe.
    let is_whole = range::content_range(answer)
        .is_none_or(|(given, size)| given == (0..size) || given == (0..PROBE_BYTES))
        && text(answer, "x-amz-checksum-type") != Some("COMPOSITE");
    let of_s3 = text(answer, "x-amz-checksum-sha256").filter(|_| is_whole).and_then(decode);
    standard.or(text(answer, "x-checksum-sha256").and_then(from_hex)).or(of_s3).map(Digest)
}

/// Returns the digest by which a registry or a hub names the file.
pub fn file_digest(path: &str, answer: &HeaderMap) -> Option<Digest> {
    // The digest of a signed manifest of Docker's first schema leaves out the signature.
    if is_encoded(answer) || text(answer, "content-type").is_some_and(|kind| kind.contains("prettyjws")) {
        return None;
    }
    let in_path = path.rsplit_once("/blobs/").or(path.rsplit_once("/manifests/")).and_then(|(_, name)| {
        from_hex(["sha256:", "sha256%3A", "sha256%3a"].iter().find_map(|prefix| name.strip_prefix(prefix))?)
    });
    in_path.map(Digest).or(named_digest(answer))
}

pub fn named_digest(answer: &HeaderMap) -> Option<Digest> {
    let of_registry = text(answer, "docker-content-digest").and_then(|digest| digest.strip_prefix("sha256:"));
    from_hex(of_registry.or(text(answer, "x-linked-etag"))?.trim_matches('"')).map(Digest)
}

/// Returns true if the request's signature covers the `Range` header. No other range can be fetched then.
pub fn signs_range(request: &HeaderMap, url: &Url) -> bool {
    let authorizations = request.get_all("authorization").iter().map(|value| value.as_bytes());
    authorizations.chain([url.target.as_bytes()]).any(|credentials| {
        let credentials = percent_decode(credentials).decode_utf8_lossy().to_ascii_lowercase();
        let mut lists = credentials.split("signedheaders=").skip(1);
        // A signature with one of Azure's shared keys always covers `Range`.
        credentials.starts_with("sharedkey ")
            || lists.any(|list| list.split([';', '&', ',', ' ']).any(|name| name == "range"))
    })
}

/// Derives from a probe the identity under which the file is cached.
pub fn identify(probe: Probe) -> Result<File, Bypass> {
    let Probe { request, answer, size, .. } = probe;
    let directives = items(answer, "cache-control");
    let says = |directive: &str| directives.iter().any(|said| said == directive);
    if says("no-store") {
        return Err(Bypass::NoStore);
    } else if is_encoded(answer) {
        return Err(Bypass::Encoded);
    } else if signs_range(request, probe.asked) || signs_range(request, probe.reached) {
        return Err(Bypass::SignedRange);
    } else if size / PIECE_BYTES >= u32::MAX.into() {
        return Err(Bypass::CacheUnusable);
    }
    let origin = probe.origin.to_string();
    let target = target::unsigned(&probe.asked.target);
    let reached = target::unsigned(&probe.reached.to_string());
    let varying = items(answer, "vary");
    let digest = file_digest(probe.asked.path(), answer);
    let mut fields = vec![origin.as_bytes(), probe.first_bytes];
    match &digest {
        Some(digest) if named_digest(answer) == Some(*digest) => fields.extend([&b"digest"[..], &digest.0]),
        Some(_) => fields.extend(["path", &target, strong_etag(answer).unwrap_or("")].map(str::as_bytes)),
        None if says("private") => return Err(Bypass::Private),
        None => {
            let etag = strong_etag(answer).ok_or(Bypass::NoValidator)?;
            fields.extend(["etag", &target, &reached, etag].map(str::as_bytes));
            for name in varying.iter().map(String::as_str) {
                // A redirect may have set the cookie.
                let is_sent =
                    request.contains_key(name) || name == "cookie" && answer.contains_key("set-cookie");
                if name == "*" || ["authorization", "cookie"].contains(&name) && is_sent {
                    return Err(Bypass::Private);
                }
                for value in request.get_all(name) {
                    fields.extend([name.as_bytes(), value.as_bytes()]);
                }
            }
        }
    }
    Ok(File::identified_by(&fields, size))
}
