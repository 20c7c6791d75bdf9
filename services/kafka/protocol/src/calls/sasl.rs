//! Logs a connection in with SASL/PLAIN (RFC 4616). SCRAM is not possible, because only bcrypt hashes of the
//! passwords are stored.

use std::io;

use bytes::Bytes;

use super::{Call, Reply, decode};
use crate::code::{Code, Refusal, report};
use crate::connection::Connection;
use crate::messages::{sasl_authenticate, sasl_handshake};
use crate::rights::Login;
use crate::wire::Reader;

const MECHANISM: &str = "PLAIN";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Sasl {
    #[default]
    Idle,
    /// The handshake is done, and the SASL token (name and password) comes in a `SaslAuthenticate` request.
    AwaitsRequest,
    /// The handshake was of version 0, so the next frame is the SASL token (name and password), without a
    /// header.
    AwaitsBareToken,
}

impl Call<'_> {
    pub(super) async fn sasl_handshake(&self, request: sasl_handshake::Request) -> sasl_handshake::Response {
        let (sasl, error) = match (&*request.mechanism, self.version()) {
            (MECHANISM, 0) => (Sasl::AwaitsBareToken, Code::NONE),
            (MECHANISM, _) => (Sasl::AwaitsRequest, Code::NONE),
            _ => (Sasl::Idle, Code::UNSUPPORTED_SASL_MECHANISM),
        };
        *self.connection.sasl.lock() = sasl;
        sasl_handshake::Response { error, mechanisms: vec![MECHANISM.into()] }
    }

    pub(super) async fn sasl_authenticate(self, reader: Reader) -> io::Result<Reply> {
        use sasl_authenticate::{Request, Response};
        let request: Request = decode(reader)?;
        let state = std::mem::take(&mut *self.connection.sasl.lock());
        let result = match state {
            Sasl::AwaitsRequest => self.connection.log_in(&request.auth_bytes).await,
            _ => Some(Err(Refusal::new(Code::ILLEGAL_SASL_STATE, "SaslHandshake must come first"))),
        };
        // If the password cannot be checked now, close the connection without an answer. Clients then
        // reconnect, whereas they treat a failed login as fatal.
        let Some(result) = result else { return Ok(Reply::last()) };
        let (error, message) = report(result);
        let reply = self.reply::<Request>(&Response { error, message, ..Response::default() });
        Ok(Reply { is_last: error != Code::NONE, ..reply })
    }
}

impl Connection<'_> {
    pub(super) fn expects_bare_token(&self) -> bool {
        *self.sasl.lock() == Sasl::AwaitsBareToken
    }

    pub(super) async fn take_bare_token(&self, token: &[u8]) -> Reply {
        *self.sasl.lock() = Sasl::Idle;
        match self.log_in(token).await {
            Some(Ok(())) => Reply { pieces: vec![Bytes::from_static(&[0; 4])], ..Reply::default() },
            _ => Reply::last(),
        }
    }

    /// Checks a SASL/PLAIN token, and logs the connection in as the token's user. While authentication is
    /// off, any name and password are accepted, but identify no user. Returns `None` if the password cannot
    /// be checked now.
    async fn log_in(&self, token: &[u8]) -> Option<Result<(), Refusal>> {
        let failed = |why| Some(Err(Refusal::new(Code::SASL_AUTHENTICATION_FAILED, why)));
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
            *self.login.lock() = Some(Login { name: name.into(), password_revision: Some(u64::MAX) });
            return Some(Ok(()));
        }
        if !users.is_password(&auth, name, password).await? {
            tracing::info!(user = name, "a wrong password was given");
            return failed("wrong user name or password");
        }
        let password_revision = Some(auth.user(name)?.password_revision);
        *self.login.lock() = Some(Login { name: name.into(), password_revision });
        Some(Ok(()))
    }
}
