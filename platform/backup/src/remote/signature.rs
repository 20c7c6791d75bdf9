//! AWS Signature Version 4 in the header `Authorization`. The body is signed too, so the store refuses one
//! that was damaged in transit.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_cli::{date, hex, timestamp};
use ring::hmac;
use sha2::{Digest, Sha256};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

pub struct Signer {
    pub key_id: String,
    pub secret: String,
    pub token: Option<String>,
    pub region: String,
}

impl Signer {
    /// Adds the headers of the signature. `target` is the method, the encoded path and the canonical query.
    pub fn sign(&self, target: [&str; 3], headers: &mut Vec<(&str, String)>, body: &[u8], now_ms: u64) {
        let time = timestamp(now_ms).replace(['-', ':'], "");
        let payload = hex(&Sha256::digest(body));
        headers.extend([("x-amz-content-sha256", payload.clone()), ("x-amz-date", time.clone())]);
        headers.extend(self.token.clone().map(|token| ("x-amz-security-token", token)));
        headers.sort();
        let names = Vec::from_iter(headers.iter().map(|(name, _)| *name)).join(";");
        let lines = String::from_iter(headers.iter().map(|(name, value)| format!("{name}:{value}\n")));
        let canonical = format!("{}\n{lines}\n{names}\n{payload}", target.join("\n"));
        let scope = format!("{}/{}/s3/aws4_request", date(now_ms).replace('-', ""), self.region);
        let text = format!("{ALGORITHM}\n{time}\n{scope}\n{}", hex(&Sha256::digest(canonical)));
        let mac = |key: Vec<u8>, part: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        };
        let key = scope.split('/').fold(format!("AWS4{}", self.secret).into_bytes(), mac);
        let signature = hex(&mac(key, &text));
        let credential = format!("{}/{scope}", self.key_id);
        let value =
            format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}");
        headers.push(("authorization", value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_amazons_reference_has_its_signature() {
        let secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".into();
        let signer = Signer { key_id: "id".into(), secret, token: None, region: "us-east-1".into() };
        let mut headers =
            vec![("host", "examplebucket.s3.amazonaws.com".into()), ("range", "bytes=0-9".into())];
        signer.sign(["GET", "/test.txt", ""], &mut headers, b"", 1_369_353_600_000);
        assert!(headers[4].1.ends_with("f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"));
    }
}
