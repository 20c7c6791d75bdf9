//! Why a request is relayed, and not answered from the cache.

use http::HeaderMap;

use super::headers::items;
use super::identity::PROBE_BYTES;
use super::range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bypass {
    ConnectionLogin,
    ClientRequest,
    SeveralRanges,
    ShortRange,
    SignedRange,
    NoStore,
    Private,
    Encoded,
    NoValidator,
    NoRanges,
    ProbeFailed,
    OtherAnswer,
    PiecesFailed,
    CacheUnusable,
}

impl Bypass {
    /// Each reason in the order of its declaration, with its label for metrics and its text for the log.
    pub const ALL: [(Bypass, &str, &str); 14] = [
        (Bypass::ConnectionLogin, "connection_login", "the client has logged in with Negotiate or NTLM"),
        (Bypass::ClientRequest, "client_request", "the client asks for the origin's own answer"),
        (Bypass::SeveralRanges, "several_ranges", "the request has several ranges, or a malformed one"),
        (Bypass::ShortRange, "short_range", "the range costs the origin less than its probe or its piece"),
        (Bypass::SignedRange, "signed_range", "the request's signature covers Range"),
        (Bypass::NoStore, "no_store", "the answer has Cache-Control: no-store"),
        (Bypass::Private, "private", "the answer is private or varies by credentials, and has no digest"),
        (Bypass::Encoded, "encoded", "the answer has a Content-Encoding"),
        (Bypass::NoValidator, "no_validator", "the answer has neither a strong ETag nor a digest"),
        (Bypass::NoRanges, "no_ranges", "the origin serves no ranges of the file, or names no size"),
        (
            Bypass::ProbeFailed,
            "probe_failed",
            "the origin refuses a second request: a one-use URL, or a limit",
        ),
        (Bypass::OtherAnswer, "other_answer", "the request gets another range or version than its probe"),
        (Bypass::PiecesFailed, "pieces_failed", "the origin does not serve the file's pieces"),
        (Bypass::CacheUnusable, "cache_unusable", "the cache is full or broken, or has dropped the file"),
    ];

    /// Returns a reason that the request's headers alone give.
    pub fn of_request(request: &HeaderMap) -> Option<Bypass> {
        // Every answer is validated, which is all that `no-cache` demands (RFC 9111, section 5.2.1.4). Maven
        // sends it always. But no digest checks a range, so there the client may want to get past wrong
        // bytes.
        let bypasses = |it: &String| it == "no-store" || it == "no-cache" && request.contains_key("range");
        let name = if request.contains_key("cache-control") { "cache-control" } else { "pragma" };
        if items(request, name).iter().any(bypasses) {
            return Some(Bypass::ClientRequest);
        }
        request.get("range")?;
        match range::requested(request) {
            None => Some(Bypass::SeveralRanges),
            Some(range) => (range.end - range.start <= PROBE_BYTES).then_some(Bypass::ShortRange),
        }
    }
}
