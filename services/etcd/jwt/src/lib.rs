//! Signed tokens: JSON Web Tokens (RFC 7519), as `header.claims.signature`.
//!
//! The claims are the same as in etcd: `username`, `revision` and `exp`. `revision` is the auth revision (the
//! version of the users and roles) at which the token was issued. Tokens may come from another issuer that
//! has the key. A token for a keyspace also has the claim `keyspace`, the id of the keyspace's group. A token
//! is refused unless it is signed with the configured algorithm, so the algorithm `none` is refused too.
//!
//! The crate `jsonwebtoken` is not used, because it would pull in a second cryptographic library beside
//! `ring`.
#![forbid(unsafe_code)]

mod signing_key;

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use bytes::Bytes;
use quorate_api::ApiError;
use serde_json::{Value, json};

use quorate_config::JwtOptions;
use quorate_group::{FIRST_GROUP, GroupId};
use signing_key::SigningKey;

pub use signing_key::KeyError;

pub struct Jwt {
    key: SigningKey,
    /// The name of the signing method.
    algorithm: &'static str,
    ttl: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Claims {
    pub user: Bytes,
    pub revision: u64,
    /// The id of the keyspace to which the user belongs.
    pub group: GroupId,
    /// The token's expiry in unix seconds; `None` for a token that never expires.
    pub expires: Option<u64>,
}

impl Jwt {
    /// Reads the keys that sign and verify tokens.
    ///
    /// # Errors
    /// Returns a [`KeyError`] if a key is missing, unreadable or unusable, or if the public and private keys
    /// do not match.
    pub fn load(options: &JwtOptions) -> Result<Self, KeyError> {
        Ok(Jwt { key: SigningKey::load(options)?, algorithm: options.method.name(), ttl: options.ttl })
    }

    /// Returns a signed token for `user` in the keyspace `group`.
    ///
    /// # Errors
    /// Returns [`ApiError::TokenVerifyOnly`] if the configured key can only verify tokens.
    pub fn sign(&self, group: GroupId, user: &str, revision: u64, now: u64) -> Result<String, ApiError> {
        let header = json!({ "alg": self.algorithm, "typ": "JWT" });
        let expires = now.saturating_add(self.ttl.as_secs());
        let mut claims = json!({ "exp": expires, "revision": revision, "username": user });
        if group != FIRST_GROUP {
            claims["keyspace"] = group.into();
        }
        let mut token = BASE64.encode(header.to_string());
        token.push('.');
        BASE64.encode_string(claims.to_string(), &mut token);
        let signature = self.key.sign(token.as_bytes()).ok_or(ApiError::TokenVerifyOnly)?;
        token.push('.');
        BASE64.encode_string(signature, &mut token);
        Ok(token)
    }

    /// Returns the claims of a valid token.
    pub fn verify(&self, token: &[u8], now: u64) -> Option<Claims> {
        let token = str::from_utf8(token).ok()?;
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let header = object(header)?;
        // `crit` lists extensions that a verifier must understand. None is supported, so refuse such a token.
        if header.get("alg")?.as_str()? != self.algorithm || header.get("crit").is_some() {
            return None;
        }
        if !self.key.is_signed(signed.as_bytes(), &BASE64.decode(signature).ok()?) {
            return None;
        }
        let claims = object(claims)?;
        let seconds = |name: &str| match claims.get(name) {
            Some(value) => value.as_f64().map(|seconds| Some(seconds.max(0.0) as u64)),
            None => Some(None),
        };
        let (expires, not_before) = (seconds("exp")?, seconds("nbf")?);
        if expires.is_some_and(|expires| now >= expires) || not_before.is_some_and(|start| now < start) {
            return None;
        }
        let user = claims.get("username")?.as_str()?.to_owned().into();
        let revision = claims.get("revision")?.as_f64()? as u64;
        let group = match claims.get("keyspace") {
            Some(id) => GroupId::try_from(id.as_u64()?).ok()?,
            None => FIRST_GROUP,
        };
        Some(Claims { user, revision, group, expires })
    }
}

fn object(part: &str) -> Option<Value> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_config::SignMethod;

    fn jwt(directory: &tempfile::TempDir, secret: &str) -> Jwt {
        let file = directory.path().join(secret);
        std::fs::write(&file, secret).expect("a file");
        let ttl = Duration::from_secs(60);
        let options =
            JwtOptions { method: SignMethod::Hs256, public_key: None, private_key: Some(file), ttl };
        Jwt::load(&options).expect("a key")
    }

    #[test]
    fn a_token_is_verified_until_it_expires() {
        let directory = tempfile::tempdir().expect("a directory");
        let jwt = jwt(&directory, "secret");
        let token = jwt.sign(FIRST_GROUP, "u", 7, 1_000).expect("a token");
        let claims = Some(Claims { user: "u".into(), revision: 7, group: FIRST_GROUP, expires: Some(1_060) });
        assert_eq!(jwt.verify(token.as_bytes(), 1_059), claims);
        assert_eq!(jwt.verify(token.as_bytes(), 1_060), None, "expired");
        assert_eq!(self::jwt(&directory, "other").verify(token.as_bytes(), 1_000), None, "another key");
        let others = jwt.sign(9, "u", 7, 1_000).expect("a token");
        assert_eq!(jwt.verify(others.as_bytes(), 1_000).map(|claims| claims.group), Some(9));
        // Changing any one character makes the token invalid.
        for at in 0..token.len() {
            let mut forged = token.clone().into_bytes();
            forged[at] = if forged[at] == b'A' { b'B' } else { b'A' };
            assert_eq!(jwt.verify(&forged, 1_000), None, "{at}");
        }
    }

    /// Tokens with a wrong method, with missing or invalid claims, or without a signature are refused.
    #[test]
    fn other_tokens_are_refused() {
        let directory = tempfile::tempdir().expect("a directory");
        let jwt = jwt(&directory, "secret");
        let signed = |header: Value, claims: Value| {
            let signed =
                format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
            let signature = BASE64.encode(jwt.key.sign(signed.as_bytes()).expect("a key"));
            format!("{signed}.{signature}")
        };
        let user = json!({ "username": "u", "revision": 7 });
        let header = json!({ "alg": "HS256" });
        assert!(jwt.verify(signed(header.clone(), user.clone()).as_bytes(), 0).is_some(), "exp is optional");
        let refused = [
            signed(json!({ "alg": "none" }), user.clone()),
            signed(json!({ "alg": "HS384" }), user.clone()),
            signed(json!({}), user.clone()),
            signed(json!({ "alg": "HS256", "crit": ["x"] }), user),
            signed(header.clone(), json!({ "username": "u" })),
            signed(header.clone(), json!({ "username": 7, "revision": 7 })),
            signed(header.clone(), json!({ "username": "u", "revision": 7, "exp": "never" })),
            signed(header.clone(), json!({ "username": "u", "revision": 7, "nbf": 10 })),
            signed(header.clone(), json!({ "username": "u", "revision": 7, "keyspace": "a" })),
            signed(header, json!([])),
            format!("{}..", BASE64.encode(r#"{"alg":"none"}"#)),
            "..".into(),
            String::new(),
        ];
        for token in refused {
            assert_eq!(jwt.verify(token.as_bytes(), 5), None, "{token}");
        }
        assert_eq!(jwt.verify(&[0xff; 9], 5), None);
    }
}
