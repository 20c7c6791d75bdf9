//! Logs a connection in with SASL/PLAIN (RFC 4616) or SCRAM (KIP-84).
//!
//! OAUTHBEARER is not offered. Its clients get their tokens from an identity provider, which the cluster has
//! no setting to trust.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use quorate_scram::{Challenge, ClientFirst, Mechanism};

use super::{Call, Reply, decode};
use crate::code::{Code, Refusal, report};
use crate::connection::Connection;
use crate::messages::{sasl_authenticate, sasl_handshake};
use crate::rights::Login;
use crate::wire::Reader;

const PLAIN: &str = "PLAIN";

/// The delay of the answer to a wrong proof, as by Kafka's `connection.failed.authentication.delay.ms`.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Sasl {
    expected: Option<Token>,
    /// The handshake was of version 0, so tokens come in frames of their own, without a header.
    is_bare: bool,
}

enum Token {
    Plain,
    ScramFirst(Mechanism),
    ScramFinal(Mechanism, Box<Challenge>),
}

/// The answer to a token, or `None` if it cannot be checked now. The connection is then closed without an
/// answer. That makes clients reconnect, whereas they treat a failed login as fatal.
type Answer = Option<Result<Bytes, Refusal>>;

fn failed(why: impl ToString) -> Answer {
    Some(Err(Refusal::new(Code::SASL_AUTHENTICATION_FAILED, why.to_string())))
}

impl Call<'_> {
    pub(super) async fn sasl_handshake(&self, request: sasl_handshake::Request) -> sasl_handshake::Response {
        let expected = match &*request.mechanism {
            PLAIN => Some(Token::Plain),
            other => Mechanism::named(other).map(Token::ScramFirst),
        };
        let error = if expected.is_some() { Code::NONE } else { Code::UNSUPPORTED_SASL_MECHANISM };
        *self.connection.sasl.lock() = Sasl { expected, is_bare: self.version() == 0 };
        let mechanisms = [PLAIN].into_iter().chain(Mechanism::ALL.map(Mechanism::name));
        sasl_handshake::Response { error, mechanisms: mechanisms.map(String::from).collect() }
    }

    pub(super) async fn sasl_authenticate(self, reader: Reader) -> io::Result<Reply> {
        use sasl_authenticate::{Request, Response};
        let request: Request = decode(reader)?;
        let Some(result) = self.connection.take_token(&request.auth_bytes).await else {
            return Ok(Reply::last());
        };
        let auth_bytes = result.clone().unwrap_or_default();
        let (error, message) = report(result);
        let reply = self.reply::<Request>(&Response { error, message, auth_bytes, ..Response::default() });
        Ok(Reply { is_last: error != Code::NONE, ..reply })
    }
}

impl Connection<'_> {
    pub(super) fn expects_bare_token(&self) -> bool {
        let sasl = self.sasl.lock();
        sasl.is_bare && sasl.expected.is_some()
    }

    pub(super) async fn take_bare_token(&self, token: &[u8]) -> Reply {
        let Some(Ok(answer)) = Box::pin(self.take_token(token)).await else { return Reply::last() };
        let frame = [&(answer.len() as u32).to_be_bytes()[..], &answer[..]].concat();
        Reply { pieces: vec![frame.into()], ..Reply::default() }
    }

    async fn take_token(&self, token: &[u8]) -> Answer {
        let expected = self.sasl.lock().expected.take();
        match expected {
            None => Some(Err(Refusal::new(Code::ILLEGAL_SASL_STATE, "SaslHandshake must come first"))),
            Some(Token::Plain) => self.check_password(token).await,
            Some(Token::ScramFirst(mechanism)) => self.challenge(mechanism, token),
            Some(Token::ScramFinal(mechanism, challenge)) => {
                self.check_proof(mechanism, &challenge, token).await
            }
        }
    }

    fn log_in(&self, name: &str, password_revision: u64, answer: Bytes) -> Answer {
        *self.login.lock() = Some(Login { name: name.into(), password_revision: Some(password_revision) });
        Some(Ok(answer))
    }

    /// Checks a SASL/PLAIN token. While authentication is off, any name and password are accepted, but
    /// identify no user.
    async fn check_password(&self, token: &[u8]) -> Answer {
        let parts: Vec<&str> = str::from_utf8(token).unwrap_or_default().splitn(4, '\0').collect();
        let [acts_as, name, password] = parts[..] else {
            return failed("the token is not one of SASL/PLAIN");
        };
        if !acts_as.is_empty() && acts_as != name {
            return failed("a user cannot act as another");
        }
        let users = &self.service.users;
        let auth = users.auth()?;
        if !auth.is_enabled() {
            // No password has the revision `u64::MAX`, so the client must log in again once authentication is
            // on.
            return self.log_in(name, u64::MAX, Bytes::new());
        }
        if !users.is_password(&auth, name, password).await? {
            tracing::info!(user = name, "a wrong password was given");
            return failed("wrong user name or password");
        }
        self.service.verifiers.add_if_missing(users, &auth, name, password);
        self.log_in(name, auth.user(name)?.password_revision, Bytes::new())
    }

    fn challenge(&self, mechanism: Mechanism, token: &[u8]) -> Answer {
        let first = match ClientFirst::parse(token) {
            Ok(first) => first,
            Err(error) => return failed(error),
        };
        let auth = self.service.users.auth()?;
        let (salt, iterations) = self.service.verifiers.parameters(&auth, &first.user, mechanism)?;
        let (challenge, answer) = first.challenge(&salt, iterations, &quorate_scram::nonce().ok()?);
        self.sasl.lock().expected = Some(Token::ScramFinal(mechanism, Box::new(challenge)));
        Some(Ok(answer.into()))
    }

    /// Checks a proof against the user's present verifier, which may be newer than the challenge.
    async fn check_proof(&self, mechanism: Mechanism, challenge: &Challenge, token: &[u8]) -> Answer {
        let user = &*challenge.user;
        let auth = self.service.users.auth()?;
        let verifier = self.service.verifiers.get(&auth, user, mechanism).await;
        match challenge.verify(token, verifier.as_ref()) {
            Ok(answer) => self.log_in(user, auth.user(user)?.password_revision, answer.into()),
            Err(quorate_scram::Error::WrongProof) => {
                let mechanism = mechanism.name();
                let cause = match (auth.user(user), verifier) {
                    (None, _) => "there is no such user",
                    (_, None) => "the user has no verifier",
                    _ => "a wrong password was given",
                };
                tracing::info!(user, mechanism, "a login is refused: {cause}");
                tokio::time::sleep(FAILURE_DELAY).await;
                failed(format_args!(
                    "wrong user name or password, or the user has no verifier for {mechanism} yet: it gets \
                     one when its password is set, or when it logs in with PLAIN"
                ))
            }
            Err(error) => failed(error),
        }
    }
}
