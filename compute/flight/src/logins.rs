//! Checks passwords and tokens. A client logs in with HTTP's scheme `Basic`, and may then use a bearer token.

use std::collections::HashMap;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use ring::hmac::{self, HMAC_SHA256, Key, Tag};
use ring::rand::SystemRandom;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// Attempts are not throttled, so a password must withstand guessing.
const MIN_PASSWORD_CHARS: usize = 16;

pub struct Logins {
    /// The keys for passwords and for tokens. They are random, so a restart ends all tokens.
    keys: [Key; 2],
    /// The HMAC of each user's password, or `None` if no login is needed.
    users: Option<HashMap<String, Tag>>,
}

impl Logins {
    /// Reads a file with a line `NAME:PASSWORD` for each user. Without a file, everyone is admitted.
    pub fn read(path: Option<&Path>) -> Result<Self, String> {
        let key = || {
            Key::generate(HMAC_SHA256, &SystemRandom::new()).map_err(|_| "the system gives no random numbers")
        };
        let keys = [key()?, key()?];
        let read = |path: &Path| {
            let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
            text.and_then(|text| users(&text, &keys[0]))
                .map_err(|cause| format!("{}: {cause}", path.display()))
        };
        Ok(Logins { users: path.map(read).transpose()?, keys })
    }

    /// Returns the name of the user who has sent a request.
    pub fn user(&self, headers: &MetadataMap) -> Result<String, Status> {
        let Some(users) = &self.users else { return Ok(String::new()) };
        let header = headers.get("authorization").and_then(|value| value.to_str().ok()?.split_once(' '));
        let (scheme, encoded) =
            header.ok_or_else(|| Status::unauthenticated("log in with a user name and a password"))?;
        // Go's driver leaves out the padding.
        let decoded = BASE64_STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')).unwrap_or_default();
        let (name, secret) =
            decoded.split_at(decoded.iter().position(|byte| *byte == b':').unwrap_or(decoded.len()));
        let (name, secret) =
            (String::from_utf8_lossy(name).into_owned(), secret.get(1..).unwrap_or_default());
        if scheme.eq_ignore_ascii_case("bearer") {
            let verified = hmac::verify(&self.keys[1], name.as_bytes(), secret);
            return verified
                .map(|()| name)
                .map_err(|_| Status::unauthenticated("the token is not valid: log in again"));
        }
        let verified = hmac::verify(&self.keys[0], secret, users.get(&name).map_or(&[], Tag::as_ref));
        verified.map(|()| name).map_err(|_| Status::unauthenticated("the user name or the password is wrong"))
    }

    pub fn token(&self, user: &str) -> String {
        let tag = hmac::sign(&self.keys[1], user.as_bytes());
        BASE64_STANDARD.encode([user.as_bytes(), b":", tag.as_ref()].concat())
    }
}

fn users(text: &str, key: &Key) -> Result<HashMap<String, Tag>, String> {
    let mut users = HashMap::new();
    for (line, number) in
        text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty() && !line.starts_with('#'))
    {
        let (name, password) =
            line.split_once(':').ok_or_else(|| format!("line {number} is not NAME:PASSWORD"))?;
        if password.chars().count() < MIN_PASSWORD_CHARS {
            return Err(format!(
                "the password in line {number} has fewer than {MIN_PASSWORD_CHARS} characters"
            ));
        }
        if users.insert(name.to_owned(), hmac::sign(key, password.as_bytes())).is_some() {
            return Err(format!("line {number} repeats the user {name}"));
        }
    }
    if users.is_empty() { Err("it names no user".into()) } else { Ok(users) }
}
