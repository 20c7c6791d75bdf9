//! The four messages of a login (RFC 5802, sections 5 and 7), for servers and for clients.

use base64::Engine;

use crate::{BASE64, ITERATIONS, Mechanism, Verifier, nonce};

const MAX_MESSAGE_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("a message of SCRAM has a missing or invalid {0}")]
    Malformed(&'static str),
    #[error("a message of SCRAM exceeds 4 KiB")]
    TooLong,
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    #[error("wrong user name or password")]
    WrongProof,
    #[error("the server has not proved that it knows the password")]
    WrongSignature,
    #[error("the operating system supplies no random numbers")]
    NoRandomness,
}

fn text(message: &[u8]) -> Result<&str, Error> {
    if message.len() > MAX_MESSAGE_BYTES {
        return Err(Error::TooLong);
    }
    str::from_utf8(message).map_err(|_| Error::Malformed("UTF-8 sequence"))
}

fn value<'a>(field: Option<&'a str>, prefix: &str, what: &'static str) -> Result<&'a str, Error> {
    field.and_then(|it| it.strip_prefix(prefix)).filter(|it| !it.is_empty()).ok_or(Error::Malformed(what))
}

fn binary(field: Option<&str>, prefix: &str, what: &'static str) -> Result<Vec<u8>, Error> {
    BASE64.decode(value(field, prefix, what)?).map_err(|_| Error::Malformed(what))
}

fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}

/// A client's first message.
pub struct ClientFirst<'a> {
    pub user: String,
    header: &'a str,
    bare: &'a str,
    nonce: &'a str,
}

impl<'a> ClientFirst<'a> {
    /// # Errors
    /// Fails if the message is malformed, or asks for what is not supported.
    pub fn parse(message: &'a [u8]) -> Result<Self, Error> {
        let message = text(message)?;
        if message.starts_with("p=") {
            return Err(Error::Unsupported("channel binding"));
        }
        let parts = Vec::from_iter(message.splitn(3, ','));
        let ["n" | "y", acts_as, bare] = parts[..] else { return Err(Error::Malformed("GS2 header")) };
        let mut fields = bare.split(',');
        let escaped = value(fields.next(), "n=", "user name")?;
        let user = escaped.replace("=2C", ",").replace("=3D", "=");
        if escape(&user) != escaped {
            return Err(Error::Malformed("user name"));
        }
        if !acts_as.is_empty() && acts_as.strip_prefix("a=") != Some(escaped) {
            return Err(Error::Unsupported("acting as another user"));
        }
        let nonce = value(fields.next(), "r=", "nonce")?;
        if fields.any(|extension| extension == "tokenauth=true") {
            return Err(Error::Unsupported("a login with a delegation token"));
        }
        Ok(ClientFirst { user, header: &message[..message.len() - bare.len()], bare, nonce })
    }

    /// Returns the server's state, and its first message. `server_nonce` must never be used again.
    pub fn challenge(self, salt: &[u8], iterations: u32, server_nonce: &str) -> (Challenge, String) {
        let nonce = format!("{}{server_nonce}", self.nonce);
        let message = format!("r={nonce},s={},i={iterations}", BASE64.encode(salt));
        let transcript = format!("{},{message}", self.bare);
        (Challenge { user: self.user, header: self.header.into(), nonce, transcript }, message)
    }
}

/// A server that waits for the client's proof.
pub struct Challenge {
    pub user: String,
    header: String,
    nonce: String,
    transcript: String,
}

impl Challenge {
    /// Checks the client's final message, and returns the server's. `verifier` is `None` for an unknown user.
    ///
    /// # Errors
    /// Fails if the message is malformed, belongs to another exchange, or does not prove the password.
    pub fn verify(&self, message: &[u8], verifier: Option<&Verifier>) -> Result<String, Error> {
        let (signed, proof) = text(message)?.rsplit_once(',').ok_or(Error::Malformed("proof"))?;
        let proof = binary(Some(proof), "p=", "proof")?;
        let mut fields = signed.split(',');
        if binary(fields.next(), "c=", "channel binding")? != self.header.as_bytes() {
            return Err(Error::Malformed("channel binding"));
        }
        // Older releases of librdkafka repeat their own nonce in front. The proof covers it all the same.
        if !value(fields.next(), "r=", "nonce")?.ends_with(&self.nonce) {
            return Err(Error::Malformed("nonce"));
        }
        let verifier =
            verifier.filter(|it| it.mechanism.key_bytes() == proof.len()).ok_or(Error::WrongProof)?;
        let transcript = format!("{},{signed}", self.transcript);
        let sign = |key: &[u8]| verifier.mechanism.hmac(key, transcript.as_bytes());
        let client_key = xor(&proof, &sign(&verifier.stored_key));
        if !verifier.is_stored_key(&verifier.mechanism.hash(&client_key)) {
            return Err(Error::WrongProof);
        }
        Ok(format!("v={}", BASE64.encode(sign(&verifier.server_key))))
    }
}

/// The client's side of one login.
pub struct Client {
    mechanism: Mechanism,
    user: String,
    password: String,
    pub(crate) nonce: String,
    server_signature: Option<Vec<u8>>,
}

impl Client {
    /// # Errors
    /// Fails if the operating system supplies no random numbers.
    pub fn new(mechanism: Mechanism, user: &str, password: &str) -> Result<Self, Error> {
        Ok(Client {
            mechanism,
            user: escape(user),
            password: password.into(),
            nonce: nonce()?,
            server_signature: None,
        })
    }

    pub fn first(&self) -> String {
        format!("n,,n={},r={}", self.user, self.nonce)
    }

    /// Answers the server's first message.
    ///
    /// # Errors
    /// Fails if the message is malformed, or belongs to another exchange.
    pub fn respond(&mut self, message: &[u8]) -> Result<String, Error> {
        let message = text(message)?;
        let mut fields = message.split(',');
        let nonce = value(fields.next(), "r=", "nonce")?;
        if !nonce.starts_with(&self.nonce) {
            return Err(Error::Malformed("nonce"));
        }
        let salt = binary(fields.next(), "s=", "salt")?;
        let iterations = value(fields.next(), "i=", "iteration count")?.parse::<u32>().ok();
        let iterations =
            iterations.filter(|it| ITERATIONS.contains(it)).ok_or(Error::Malformed("iteration count"))?;
        let mechanism = self.mechanism;
        let salted = mechanism.salt_password(self.password.as_bytes(), &salt, iterations);
        let verifier = Verifier::of_salted(mechanism, &salted, &salt, iterations);
        let signed = format!("c=biws,r={nonce}");
        let transcript = format!("n={},r={},{message},{signed}", self.user, self.nonce);
        let sign = |key: &[u8]| mechanism.hmac(key, transcript.as_bytes());
        self.server_signature = Some(sign(&verifier.server_key));
        let proof = xor(&mechanism.hmac(&salted, b"Client Key"), &sign(&verifier.stored_key));
        Ok(format!("{signed},p={}", BASE64.encode(proof)))
    }

    /// Checks the server's final message.
    ///
    /// # Errors
    /// Fails unless the server has the user's verifier.
    pub fn finish(&self, message: &[u8]) -> Result<(), Error> {
        let signature = binary(text(message)?.split(',').next(), "v=", "signature")?;
        if Some(signature) == self.server_signature { Ok(()) } else { Err(Error::WrongSignature) }
    }
}
