//! A connection to one broker, with one request at a time. The caller sets the timeouts.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_kafka::Code;
use quorate_kafka::messages::{Request, api_versions, sasl_authenticate, sasl_handshake};
use quorate_kafka::wire::{Reader, Writer};
use quorate_scram::Mechanism;
use quorate_tls::rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::brokers::Address;
use crate::failure::{Failure, Result};
use crate::security::Login;

const MAX_RESPONSE_BYTES: u32 = 128 << 20;
const HINT: &str = "check the port and the security protocol";

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

pub struct Connection {
    stream: Box<dyn Stream>,
    client_id: &'static str,
    versions: Vec<api_versions::ResponseApiKey>,
    correlation_id: i32,
    /// When half of the SASL session's lifetime has passed (KIP-368).
    expires: Option<Instant>,
}

impl Connection {
    pub async fn open(
        (host, port): &Address,
        client_id: &'static str,
        tls: Option<&quorate_tls::Client>,
        login: Option<&Login>,
    ) -> Result<Self> {
        let socket = TcpStream::connect((host.as_str(), *port)).await.map_err(Failure::transient)?;
        socket.set_nodelay(true).map_err(Failure::transient)?;
        let stream: Box<dyn Stream> = match tls {
            None => Box::new(socket),
            Some(tls) => {
                let name = ServerName::try_from(host.clone()).map_err(Failure::permanent)?;
                let secured = TlsConnector::from(tls.config()).connect(name, socket).await;
                Box::new(secured.map_err(|error| Failure::transient(error).about("TLS"))?)
            }
        };
        let mut connection =
            Connection { stream, client_id, versions: Vec::new(), correlation_id: 0, expires: None };
        connection.versions = connection.exchange(0, &api_versions::Request::default()).await?.api_keys;
        if let Some(login) = login {
            connection.log_in(login).await?;
        }
        Ok(connection)
    }

    pub fn is_expired(&self) -> bool {
        self.expires.is_some_and(|time| time <= Instant::now())
    }

    /// Sends a request in the highest version up to `max_version` that the broker has.
    pub async fn call<R: Request>(&mut self, max_version: i16, request: &R) -> Result<R::Response> {
        let offered =
            self.versions.iter().find(|it| it.api_key == R::API.key && it.min_version <= max_version);
        let version =
            offered.map(|it| it.max_version.min(max_version)).filter(|it| R::API.versions.contains(it));
        let lacking = || Failure::permanent(format!("the broker has no usable version of {}", R::API.name));
        self.exchange(version.ok_or_else(lacking)?, request).await
    }

    async fn exchange<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        // A broker that expects TLS or a login closes the connection at the first or second request.
        let hint = if (1..=2).contains(&self.correlation_id) { format!("; {HINT}") } else { String::new() };
        let broken =
            |error: std::io::Error| Failure::transient(format!("the connection broke: {error}{hint}"));
        let frame = Writer::request(version, self.correlation_id, self.client_id, request).pieces.concat();
        self.stream.write_all(&frame).await.map_err(broken)?;
        self.stream.flush().await.map_err(broken)?;
        let length = self.stream.read_u32().await.map_err(broken)?;
        if length > MAX_RESPONSE_BYTES {
            return Err(Failure::permanent(format!("the answer is not Kafka's, or exceeds 128 MiB{hint}")));
        }
        let mut body = vec![0; length as usize];
        self.stream.read_exact(&mut body).await.map_err(broken)?;
        match Reader::response::<R>(body.into(), version) {
            Ok((id, response)) if id == self.correlation_id => Ok(response),
            _ => Err(Failure::permanent(format!("the answer to {} is malformed{hint}", R::API.name))),
        }
    }

    async fn log_in(&mut self, Login { mechanism, user, password }: &Login) -> Result<()> {
        let answer = self.call(1, &sasl_handshake::Request { mechanism: (*mechanism).into() }).await?;
        if answer.error != Code::NONE {
            let offered = answer.mechanisms.join(", ");
            return Err(Failure::permanent(format!("the port does not offer {mechanism}, but [{offered}]")));
        }
        let Some(mechanism) = Mechanism::named(mechanism) else {
            return self.authenticate(format!("\0{user}\0{password}")).await.map(drop);
        };
        let mut scram = quorate_scram::Client::new(mechanism, user, password).map_err(Failure::permanent)?;
        let challenge = self.authenticate(scram.first()).await?;
        let signature = self.authenticate(scram.respond(&challenge).map_err(Failure::permanent)?).await?;
        scram.finish(&signature).map_err(Failure::permanent)
    }

    async fn authenticate(&mut self, message: String) -> Result<Bytes> {
        let answer = self.call(2, &sasl_authenticate::Request { auth_bytes: message.into() }).await?;
        if answer.error != Code::NONE {
            return Err(Failure::permanent(answer.message.unwrap_or_default()).about("the login was refused"));
        }
        if let Ok(lifetime_ms @ 1..) = u64::try_from(answer.session_lifetime_ms) {
            self.expires = Instant::now().checked_add(Duration::from_millis(lifetime_ms / 2));
        }
        Ok(answer.auth_bytes)
    }
}
