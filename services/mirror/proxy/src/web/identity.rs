//! Decides from a probe whether a file may be cached, and which other requests share its pieces.
//!
//! Sharing grants access: a request can read the pieces that are cached under its file's identity, and may
//! supply them to other requests. So two paths share a file only if the origin has named the digest in a
//! header. A digest in a path may have been chosen by any uploader: the bytes are checked against it, but the
//! path stays a part of the identity.

use http::HeaderMap;
use percent_encoding::percent_decode;
use quorate_mirror::{Digest, File, PIECE_BYTES};

use super::headers::{is_encoded, items, strong_etag, text};
use super::target;
use super::url::Url;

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

/// Returns the hash that the whole body of this answer must have.
pub fn digest(path: &str, answer: &HeaderMap) -> Option<Digest> {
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

/// Returns true if the request's signature covers the `Range` header. A successful probe then does not prove
/// that the client may read the rest of the file.
fn signs_range(probe: Probe) -> bool {
    let authorizations = probe.request.get_all("authorization").iter().map(|value| value.as_bytes());
    authorizations.chain([probe.asked, probe.reached].map(|url| url.target.as_bytes())).any(|credentials| {
        let credentials = percent_decode(credentials).decode_utf8_lossy().to_ascii_lowercase();
        let mut lists = credentials.split("signedheaders=").skip(1);
        // A signature with one of Azure's shared keys always covers `Range`.
        credentials.starts_with("sharedkey ")
            || lists.any(|list| list.split([';', '&', ',', ' ']).any(|name| name == "range"))
    })
}

/// Derives from a probe the identity under which the file is cached. Returns `None` if the file cannot be
/// cached, and must be relayed.
pub fn identify(probe: Probe) -> Option<File> {
    let Probe { request, answer, size, .. } = probe;
    let directives = items(answer, "cache-control");
    let says = |directive: &str| directives.iter().any(|said| said == directive);
    if says("no-store") || is_encoded(answer) || signs_range(probe) || size / PIECE_BYTES >= u32::MAX.into() {
        return None;
    }
    let origin = probe.origin.to_string();
    let target = target::unsigned(&probe.asked.target);
    let reached = target::unsigned(&probe.reached.to_string());
    let varying = items(answer, "vary");
    let digest = digest(probe.asked.path(), answer);
    let mut fields = vec![origin.as_bytes(), probe.first_bytes];
    match &digest {
        Some(digest) if named_digest(answer) == Some(*digest) => fields.extend([&b"digest"[..], &digest.0]),
        Some(_) => fields.extend(["path", &target, strong_etag(answer).unwrap_or("")].map(str::as_bytes)),
        None if says("private") => return None,
        None => {
            fields.extend(["etag", &target, &reached, strong_etag(answer)?].map(str::as_bytes));
            for name in varying.iter().map(String::as_str) {
                if name == "*" || (["authorization", "cookie"].contains(&name) && request.contains_key(name))
                {
                    return None;
                }
                for value in request.get_all(name) {
                    fields.extend([name.as_bytes(), value.as_bytes()]);
                }
            }
        }
    }
    Some(File::identified_by(&fields, size))
}
