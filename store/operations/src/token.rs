//! The token with which a machine joins a cluster.
//!
//! It has the fingerprint of the cluster's authority, so that the machine can tell the cluster from an
//! impostor before it shows the token. From level 8 on, a token is valid only while the directory lists its
//! fingerprint, so all valid tokens can be shown and revoked. A machine that has the authority's key needs no
//! listed token, and [proves](JoinToken::proof_of_key) that instead.
//!
//! A token's secret is random. Only a token that is made before level 8, or before the first member runs, has
//! an HMAC of the authority's key there, which a member verifies as long as it has no list.
//!
//! ```text
//! Q1. · base64url( SHA-256 of the authority's chain (32) · expiry (8) · secret (32) · checksum (4) · endpoints )
//! ```

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use quorate_kv::trust::{Fingerprint, Trust};
use quorate_tls::authority::{ClusterAuthority, Folder};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hmac};

const PREFIX: &str = "Q1.";

#[derive(Clone)]
pub struct JoinToken {
    pin: [u8; 32],
    /// In seconds since the Unix epoch.
    pub expires: u64,
    secret: [u8; 32],
    /// The client ports of some members, each as `host:port`.
    pub endpoints: Vec<String>,
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    digest::digest(&digest::SHA256, bytes).as_ref().try_into().expect("it has 32 bytes")
}

fn key(authority: &ClusterAuthority) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, authority.key().as_bytes())
}

/// Returns the file in which `quorate init` leaves its token, for the first member to list.
pub fn first_token_file(folder: &Folder) -> PathBuf {
    folder.0.join("first-token")
}

impl JoinToken {
    pub fn new(authority: &ClusterAuthority, endpoints: Vec<String>, expires: u64) -> JoinToken {
        let mut token =
            JoinToken { pin: sha256(authority.chain().as_bytes()), expires, secret: [0; 32], endpoints };
        let signature = hmac::sign(&key(authority), &token.claims());
        token.secret.copy_from_slice(signature.as_ref());
        token
    }

    /// Returns a token with a random secret, or `None` if the system gives no random numbers.
    pub fn random(authority: &ClusterAuthority, endpoints: Vec<String>, expires: u64) -> Option<JoinToken> {
        let mut token = JoinToken::new(authority, endpoints, expires);
        SystemRandom::new().fill(&mut token.secret).ok().map(|()| token)
    }

    /// Returns true if the token is for the authority with this certificate.
    pub fn pins(&self, chain: &str) -> bool {
        sha256(chain.as_bytes()) == self.pin
    }

    /// Returns what the directory lists. It does not reveal the secret.
    pub fn fingerprint(&self) -> Fingerprint {
        sha256(&[&self.claims()[..], &self.secret].concat()).into()
    }

    /// Returns what only a holder of the authority's key can show beside this token.
    pub fn proof_of_key(&self, authority: &ClusterAuthority) -> Vec<u8> {
        hmac::sign(&key(authority), &self.proved()).as_ref().into()
    }

    fn proved(&self) -> Vec<u8> {
        [&b"holder of the key"[..], &self.claims()].concat()
    }

    /// Checks the token at the time `now`, in seconds since the Unix epoch. `trust` is `None` below level 8.
    ///
    /// # Errors
    /// Returns why the token is refused.
    pub fn verify(
        &self,
        authority: &ClusterAuthority,
        trust: Option<&Trust>,
        proof_of_key: &[u8],
        now: u64,
    ) -> Result<(), String> {
        let is_signed = |message: &[u8], tag: &[u8]| hmac::verify(&key(authority), message, tag).is_ok();
        if !self.pins(authority.chain()) || trust.is_none() && !is_signed(&self.claims(), &self.secret) {
            return Err("the token was not made by this cluster, or is older than its authority".into());
        }
        if let Some(seconds) = now.checked_sub(self.expires) {
            return Err(format!("the token expired {seconds} s ago: `quorate token` makes a new one"));
        }
        let is_listed = trust.is_none_or(|trust| trust.tokens.contains_key(&self.fingerprint()));
        match is_listed || is_signed(&self.proved(), proof_of_key) {
            true => Ok(()),
            false => Err("the token is revoked, or was never listed: `quorate token` makes a new one".into()),
        }
    }

    fn claims(&self) -> Vec<u8> {
        [&self.pin[..], &self.expires.to_be_bytes()].concat()
    }

    fn encode(&self) -> Vec<u8> {
        let head = [&self.claims()[..], &self.secret].concat();
        let endpoints = self.endpoints.join(",");
        let checksum = sha256(&[&head, endpoints.as_bytes()].concat());
        [&head, &checksum[..4], endpoints.as_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<JoinToken> {
        let (&pin, rest) = bytes.split_first_chunk()?;
        let (&expires, rest) = rest.split_first_chunk()?;
        let (&secret, rest) = rest.split_first_chunk()?;
        let endpoints = str::from_utf8(rest.get(4..)?).ok()?.split(',').map(String::from).collect();
        Some(JoinToken { pin, expires: u64::from_be_bytes(expires), secret, endpoints })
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
        assert_eq!(token.verify(&own, None, &[], 99), Ok(()));
        assert!(token.verify(&own, None, &[], 107).unwrap_err().contains("expired 7 s ago"));
        assert!(token.verify(&other, None, &[], 99).unwrap_err().contains("not made by this cluster"));
        assert!(
            JoinToken { expires: 200, ..token }
                .verify(&own, None, &[], 107)
                .unwrap_err()
                .contains("not made")
        );
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            assert!(text[..at].parse::<JoinToken>().is_err());
            assert!([&text[..at], other, &text[at + 1..]].concat().parse::<JoinToken>().is_err());
        }
    }

    #[test]
    fn from_level_8_on_a_token_needs_its_listing_or_the_key() {
        let [own, other] = [(); 2].map(|()| ClusterAuthority::generate().unwrap());
        let [listed, twin] = [(); 2].map(|()| JoinToken::random(&own, Vec::new(), 100).unwrap());
        let signed = JoinToken::new(&own, Vec::new(), 100);
        let trust = Trust { tokens: [(listed.fingerprint(), Default::default())].into(), ..Trust::default() };
        let admits = |token: &JoinToken, proof: &[u8]| token.verify(&own, Some(&trust), proof, 99).is_ok();
        assert!(admits(&listed, &[]) && !admits(&twin, &[]));
        assert!(!admits(&JoinToken { expires: 200, ..listed }, &[]));
        assert!(admits(&signed, &signed.proof_of_key(&own)));
        for proof in [&[][..], &signed.secret, &signed.proof_of_key(&other)] {
            assert!(!admits(&signed, proof));
        }
    }
}
