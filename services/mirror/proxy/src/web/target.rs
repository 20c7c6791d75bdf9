//! The target (path and query) of a request: which targets are refused, and what is passed on to the origin.

use std::net::IpAddr;

use percent_encoding::percent_decode;

/// The maximum number of times that the servers in front of an origin are assumed to percent-decode a path.
const DECODINGS: usize = 4;

/// The query parameters in presigned URLs of S3, Google, CloudFront and Azure that only authorize the
/// request, and do not affect which content is returned.
const SIGNATURE_PARAMETERS: &str = "algorithm credential date expires signedheaders signature security-token \
    awsaccesskeyid googleaccessid policy key-pair-id jwt \
    sig se st sp sv sr spr sip si ss srt skoid sktid skt ske sks skv";

/// Returns whether some server could find a `..` segment in this path. Servers differ: some decode twice,
/// split at backslashes, drop what follows a `;` or a NUL, or accept `%u002e` and overlong UTF-8.
pub fn climbs(path: &str) -> bool {
    let mut path = path.as_bytes().to_vec();
    for _ in 0..=DECODINGS {
        let decoded: Vec<u8> = percent_decode(&path).collect();
        if decoded == path {
            let is_disguised = |bytes: &[u8]| {
                matches!(bytes, [0xc0 | 0xc1, 0x80..0xc0, ..] | [0xe0 | 0xf0, 0x80 | 0x81, ..])
                    || matches!(bytes, [b'%', b'u' | b'U', b'0', b'0', ..])
            };
            let is_parent =
                |segment: &[u8]| matches!(segment, b".." | [b'.', b'.', ..=b' ' | b';' | b'?' | b'#', ..]);
            return (0..path.len()).any(|at| is_disguised(&path[at..]))
                || path.split(|byte| b"/\\".contains(byte)).any(is_parent);
        }
        path = decoded;
    }
    true
}

/// Returns whether a host name means this machine regardless of DNS. A web page can point any other name at
/// loopback (DNS rebinding).
pub fn is_local(host: &str) -> bool {
    let is_own = |address: IpAddr| address.to_canonical().is_loopback() || address.is_unspecified();
    host == "localhost" || host.ends_with(".localhost") || host.parse().is_ok_and(is_own)
}

/// Drops the parameter with which containerd names the registry to a mirror.
pub fn for_origin(target: &str) -> String {
    without_parameters(target, &|name| name == "ns" && target.starts_with("/v2/"))
}

/// Returns whether this is the one call with which Hugging Face's library reads by POST.
pub fn reads_by_post(target: &str) -> bool {
    let segments = Vec::from_iter(target.split('/'));
    let ["", "api", "models" | "datasets" | "spaces", name @ .., "paths-info", _] = &segments[..] else {
        return false;
    };
    name.len() <= 2 && !target.contains(['?', ';']) && !name.concat().contains('%')
}

/// Returns the registry that containerd names.
pub fn registry(target: &str) -> Option<String> {
    let name = parameters(target.strip_prefix("/v2/")?).find_map(|pair| pair.strip_prefix("ns="))?;
    Some(percent_decode(name.as_bytes()).decode_utf8_lossy().to_ascii_lowercase())
}

/// Returns whether a URL is signed for S3, Google, CloudFront or Azure, none of which count its uses.
pub fn is_presigned(target: &str) -> bool {
    let has = |name: &str| parameters(target).any(|pair| pair.starts_with(name));
    ["X-Amz-Signature=", "X-Goog-Signature=", "AWSAccessKeyId=", "GoogleAccessId=", "Key-Pair-Id="]
        .into_iter()
        .any(has)
        || has("sv=") && has("sig=")
}

fn parameters(target: &str) -> impl Iterator<Item = &str> {
    target.split_once('?').unwrap_or_default().1.split('&')
}

/// Removes the signature parameters from a presigned URL, so that two such URLs of one file are equal.
pub fn unsigned(target: &str) -> String {
    let is_among = |names: &str, name: &str| {
        let name = name.to_ascii_lowercase();
        let name = name.trim_start_matches("x-amz-").trim_start_matches("x-goog-");
        names.split(' ').any(|known| known == name)
    };
    let is_signed = without_parameters(target, &|name| is_among("sig signature", name)) != target;
    without_parameters(target, &|name| is_signed && is_among(SIGNATURE_PARAMETERS, name))
}

fn without_parameters(target: &str, is_dropped: &dyn Fn(&str) -> bool) -> String {
    let Some((path, query)) = target.split_once('?') else { return target.into() };
    let kept: Vec<_> =
        query.split('&').filter(|pair| !pair.split('=').next().is_some_and(is_dropped)).collect();
    if kept.is_empty() { path.into() } else { format!("{path}?{}", kept.join("&")) }
}
