//! AWS Signature Version 4, in the `Authorization` header or in a URL. Every header of a request is signed.

use std::time::{SystemTime, UNIX_EPOCH};

use ring::digest::{SHA256, digest};
use ring::hmac::{self, HMAC_SHA256, Key};

use super::Request;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const PAYLOAD: &str = "UNSIGNED-PAYLOAD";

pub(super) struct Signer {
    key_id: String,
    secret: String,
    /// The cached signing key, with its credential scope. It is valid for the date in that scope.
    derived: Option<(String, Key)>,
}

impl Signer {
    pub(super) fn new(key_id: &str, secret: &str) -> Signer {
        Signer { key_id: key_id.into(), secret: secret.into(), derived: None }
    }

    /// Signs a request. Returns all headers to send with it, including the signature.
    pub(super) fn sign(&mut self, request: &Request, host: &str, now: SystemTime) -> Vec<(String, String)> {
        let time = timestamp(now);
        let mut headers = request.headers.clone();
        let length = request.body.len().to_string();
        let length =
            (request.method == "PUT" || request.method == "POST").then_some(("content-length", &*length));
        let implied = [("host", host), ("x-amz-content-sha256", PAYLOAD), ("x-amz-date", &time)];
        for (name, value) in implied.into_iter().chain(length) {
            if !headers.iter().any(|(given, _)| given == name) {
                headers.push((name.into(), value.into()));
            }
        }
        headers.sort();
        let names = headers.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(";");
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let payload =
            headers.iter().find(|(name, _)| name == "x-amz-content-sha256").map_or("", |(_, value)| value);
        let (method, path, query) = (request.method, &request.path, request.query_string());
        let canonical = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{payload}");
        let scope = scope(&time);
        let signature = self.signature(&canonical, &time);
        let credential = format!("Credential={}/{scope}", self.key_id);
        let authorization = format!("{ALGORITHM} {credential}, SignedHeaders={names}, Signature={signature}");
        headers.push(("authorization".into(), authorization));
        headers
    }

    /// Returns the path and query of a URL with which anybody may GET an object for this many seconds.
    pub(super) fn presign(&mut self, path: &str, host: &str, seconds: u32, now: SystemTime) -> String {
        let time = timestamp(now);
        let request = Request::new("GET", path)
            .query("X-Amz-Algorithm", ALGORITHM)
            .query("X-Amz-Credential", &format!("{}/{}", self.key_id, scope(&time)))
            .query("X-Amz-Date", &time)
            .query("X-Amz-Expires", &seconds.to_string())
            .query("X-Amz-SignedHeaders", "host");
        let query = request.query_string();
        let canonical = format!("GET\n{}\n{query}\nhost:{host}\n\nhost\n{PAYLOAD}", request.path);
        format!("{}?{query}&X-Amz-Signature={}", request.path, self.signature(&canonical, &time))
    }

    fn signature(&mut self, canonical: &str, time: &str) -> String {
        let scope = scope(time);
        let text =
            format!("{ALGORITHM}\n{time}\n{scope}\n{}", hex(digest(&SHA256, canonical.as_bytes()).as_ref()));
        hex(hmac::sign(self.key(&scope), text.as_bytes()).as_ref())
    }

    fn key(&mut self, scope: &str) -> &Key {
        self.derived.take_if(|(derived_for, _)| derived_for != scope);
        let derive = || {
            let first = Key::new(HMAC_SHA256, format!("AWS4{}", self.secret).as_bytes());
            let step =
                |key: Key, part: &str| Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
            (scope.to_owned(), scope.split('/').fold(first, step))
        };
        &self.derived.get_or_insert_with(derive).1
    }
}

fn scope(time: &str) -> String {
    format!("{}/us-east-1/s3/aws4_request", &time[..8])
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

/// Formats a time as in `20130524T000000Z`.
pub(super) fn timestamp(time: SystemTime) -> String {
    let seconds = time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let leap_days = |year: u64| {
        u64::from(year.is_multiple_of(4) && !year.is_multiple_of(100) || year.is_multiple_of(400))
    };
    let (mut year, mut month, mut day) = (1970, 1, seconds / 86_400);
    while day >= 365 + leap_days(year) {
        (day, year) = (day - 365 - leap_days(year), year + 1);
    }
    for days in [31, 28 + leap_days(year), 31, 30, 31, 30, 31, 31, 30, 31, 30] {
        if day < days {
            break;
        }
        (day, month) = (day - days, month + 1);
    }
    let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    format!("{year}{month:02}{:02}T{hour:02}{minute:02}{second:02}Z", day + 1)
}
