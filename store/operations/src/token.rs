//! The token with which a machine joins a cluster.
//!
//! It has the fingerprint of the cluster's authority, so that the machine can tell the cluster from an
//! impostor before it shows the token. Its expiry is signed with the authority's key, so members store
//! nothing, and a token can be made before the first member runs.
//!
//! ```text
//! Q1. · base64url( SHA-256 of ca.pem (32) · expiry (8) · HMAC of both (32) · checksum (4) · endpoints )
//! ```

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use quorate_tls::authority::ClusterAuthority;
use ring::{digest, hmac};

const PREFIX: &str = "Q1.";

#[derive(Clone)]
pub struct JoinToken {
    fingerprint: [u8; 32],
    /// In seconds since the Unix epoch.
    expires: u64,
    signature: [u8; 32],
    /// The client ports of some members, each as `host:port`.
    pub endpoints: Vec<String>,
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    digest::digest(&digest::SHA256, bytes).as_ref().try_into().expect("it has 32 bytes")
}

fn key(authority: &ClusterAuthority) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, authority.key().as_bytes())
}

impl JoinToken {
    pub fn new(authority: &ClusterAuthority, endpoints: Vec<String>, expires: u64) -> JoinToken {
        let mut token = JoinToken {
            fingerprint: sha256(authority.chain().as_bytes()),
            expires,
            signature: [0; 32],
            endpoints,
        };
        let signature = hmac::sign(&key(authority), &token.claims());
        token.signature.copy_from_slice(signature.as_ref());
        token
    }

    /// Returns true if the token is for the authority with this certificate.
    pub fn pins(&self, chain: &str) -> bool {
        sha256(chain.as_bytes()) == self.fingerprint
    }

    /// Checks the token at the time `now`, in seconds since the Unix epoch.
    ///
    /// # Errors
    /// Returns why the token is refused.
    pub fn verify(&self, authority: &ClusterAuthority, now: u64) -> Result<(), String> {
        if hmac::verify(&key(authority), &self.claims(), &self.signature).is_err() {
            return Err("the token was not made by this cluster".into());
        }
        match now.checked_sub(self.expires) {
            Some(seconds) => {
                Err(format!("the token expired {seconds} s ago: `quorate token` makes a new one"))
            }
            None => Ok(()),
        }
    }

    fn claims(&self) -> Vec<u8> {
        [&self.fingerprint[..], &self.expires.to_be_bytes()].concat()
    }

    fn encode(&self) -> Vec<u8> {
        let head = [&self.claims()[..], &self.signature].concat();
        let endpoints = self.endpoints.join(",");
        let checksum = sha256(&[&head, endpoints.as_bytes()].concat());
        [&head, &checksum[..4], endpoints.as_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<JoinToken> {
        let (&fingerprint, rest) = bytes.split_first_chunk()?;
        let (&expires, rest) = rest.split_first_chunk()?;
        let (&signature, rest) = rest.split_first_chunk()?;
        let endpoints = str::from_utf8(rest.get(4..)?).ok()?.split(',').map(String::from).collect();
        Some(JoinToken { fingerprint, expires: u64::from_be_bytes(expires), signature, endpoints })
            .filter(|token| token.encode() == bytes)
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(self.encode()))
    }
}

impl FromStr for JoinToken {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let encoded = text.trim().strip_prefix(PREFIX).ok_or("this is not a token: one begins with Q1.")?;
        let token = BASE64_URL_SAFE_NO_PAD.decode(encoded).ok().and_then(|bytes| JoinToken::decode(&bytes));
        token.ok_or("the token is damaged or incomplete: copy it again")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_refused_with_its_cause() {
        let [own, other] = [(); 2].map(|()| ClusterAuthority::generate().unwrap());
        let text = JoinToken::new(&own, vec!["a:1".into(), "[::1]:2".into()], 100).to_string();
        let token: JoinToken = text.parse().unwrap();
        assert_eq!(token.endpoints, ["a:1", "[::1]:2"]);
        assert!(token.pins(own.chain()) && !token.pins(other.chain()));
        assert_eq!(token.verify(&own, 99), Ok(()));
        assert!(token.verify(&own, 107).unwrap_err().contains("expired 7 s ago"));
        assert!(token.verify(&other, 99).unwrap_err().contains("not made by this cluster"));
        assert!(JoinToken { expires: 200, ..token }.verify(&own, 107).unwrap_err().contains("not made"));
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            assert!(text[..at].parse::<JoinToken>().is_err());
            assert!([&text[..at], other, &text[at + 1..]].concat().parse::<JoinToken>().is_err());
        }
    }
}
