//! A client of a cluster: connections, the login, and typed calls.
//!
//! A read is tried at one endpoint after another until one answers ([`Client::read`]). A write goes to the
//! next endpoint only if it has not been sent yet. If a write was sent and its answer is lost, the client
//! cannot tell whether it was applied, so repeating the write is the user's decision
//! ([`ClientError::Unknown`]).
//!
//! | module | content |
//! |---|---|
//! | `options`, `tuning` | the flags, and their environment variables |
//! | `side` | the flags of commands that talk to two clusters |
//! | `deadline` | how long answers are waited for |
//! | `password` | passwords from the terminal, a file or standard input |
//! | `endpoint`, `transport`, `tls` | addresses, and connections to them |
//! | `stream` | reads a server's reason for closing a connection |
//! | `failover` | connects to any endpoint, and reads from any one or from all |
//! | `raw` | plain calls over one connection; tests use them directly |
//! | `watcher` | a watch that survives the loss of its server |
//! | `error` | errors, remedies and exit codes |
#![forbid(unsafe_code)]

use std::error::Error as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::rpc::{Bidirectional, Rpc, ServerStreaming};
use tonic::client::Grpc;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::transport::Channel;
use tonic::{Code, Status};

mod deadline;
mod endpoint;
mod error;
mod failover;
pub mod memory;
mod options;
pub mod password;
pub mod progress;
mod raw;
pub mod side;
mod stream;
pub mod tls;
mod transport;
mod tuning;
mod watcher;

use deadline::Deadline;
pub use endpoint::Endpoint;
pub use error::ClientError;
pub use failover::Reply;
pub use options::{Options, truth};
use password::Secret;
use raw::decode;
pub use raw::{Raw, Responses};
use tls::TlsOptions;
use tuning::Tuning;
pub use watcher::Watcher;

/// The gRPC metadata keys that carry a call's token, keyspace and consistency level.
const METADATA: [&str; 3] = ["token", "quorate-keyspace", "quorate-consistency"];

#[derive(Clone)]
struct Credentials {
    name: String,
    password: Secret,
}

#[derive(Clone)]
struct Settings {
    endpoints: Vec<Endpoint>,
    tls: TlsOptions,
    credentials: Option<Credentials>,
    /// The token from `--auth-jwt-token`. If it is set, the client does not log in.
    token: Option<AsciiMetadataValue>,
    admin_token: Option<AsciiMetadataValue>,
    /// The keyspace; `None` for the default one.
    keyspace: Option<AsciiMetadataValue>,
    /// The consistency of reads; `None` for linearizable reads.
    consistency: Option<AsciiMetadataValue>,
    /// If true (`--force`), the server skips its safety checks, and runs even commands that make data
    /// unavailable.
    is_forced: bool,
    dial_timeout: Duration,
    deadline: Deadline,
    /// The time limit for the whole of a command that transfers data. `None`, unless `--command-timeout` is
    /// given.
    whole_timeout: Option<Duration>,
    tuning: Tuning,
}

/// A client of a cluster. Clones share their connections.
#[derive(Clone)]
pub struct Client {
    settings: Settings,
    session: Arc<Mutex<Session>>,
}

#[derive(Default)]
struct Session {
    channels: Vec<(Endpoint, Channel)>,
    preferred: Option<failover::Preferred>,
    token: Option<AsciiMetadataValue>,
}

/// A connection to one server, with a token if the client has a user.
#[derive(Clone)]
pub struct Connection {
    endpoint: Endpoint,
    raw: Raw,
    deadline: Deadline,
    /// The maximum size of a request, in bytes.
    longest_request: usize,
    /// If true, the outcome and the duration of each unary call are printed to standard error.
    debug: bool,
}

impl Connection {
    /// Makes a unary call.
    pub async fn call<Q: Rpc>(&self, request: &Q) -> Result<Q::Response, Status> {
        decode(self.call_raw(Q::PATH, request.encode_to_vec().into()).await?)
    }

    async fn call_raw(&self, path: &'static str, message: Bytes) -> Result<Bytes, Status> {
        let (length, limit) = (message.len(), self.longest_request);
        if length > limit {
            return Err(Status::resource_exhausted(format!(
                "the request has {length} bytes, and the limit is {limit}"
            )));
        }
        let (begun, time) = (Instant::now(), self.deadline.left());
        // Tell the server the timeout, so that it can drop a request that is no longer awaited. The server
        // gets 100 ms more, so that the client times out first and its error names `--command-timeout`.
        let raw = self.raw.with_timeout(time + Duration::from_millis(100));
        let answer = tokio::time::timeout(time, raw.call_at(path, message)).await.unwrap_or_else(|_| {
            let timeout = self.deadline.timeout;
            Err(Status::deadline_exceeded(format!("no answer within {timeout:?} (--command-timeout)")))
        });
        if self.debug {
            let code = answer.as_ref().map_or_else(Status::code, |_| Code::Ok);
            eprintln!("quorate: {} {path}: {code:?} after {:?}", self.endpoint, begun.elapsed());
        }
        Ok(answer?.into_inner())
    }

    /// Begins a call that sends one request and receives a stream of responses.
    pub async fn receive<Q: Rpc<ServerStreaming>>(
        &self,
        request: &Q,
    ) -> Result<Responses<Q::Response>, Status> {
        self.raw.receive(request).await
    }

    /// Begins a call with a stream of requests. The call has the metadata `hasleader`, so a server that loses
    /// contact with the leader ends the call.
    pub async fn converse<Q: Rpc<Bidirectional>>(&self, first: &Q) -> Result<Responses<Q::Response>, Status> {
        self.raw.with("hasleader", "true").converse(first).await
    }

    /// Returns a connection whose calls go to a keyspace, with this connection's token. Unlike
    /// [`Client::with_keyspace`], it never logs in to that keyspace.
    pub fn to_keyspace(&self, name: &str) -> Result<Connection, ClientError> {
        let keyspace =
            name.parse().map_err(|_| ClientError::Input(format!("{name}: no keyspace has this name")))?;
        let mut connection = self.clone();
        connection.raw.metadata.insert("quorate-keyspace", keyspace);
        Ok(connection)
    }

    /// Returns a connection whose calls set this key of the metadata to `true`.
    pub fn with_flag(&self, name: &'static str) -> Connection {
        Connection { raw: self.raw.with(name, "true"), ..self.clone() }
    }

    /// Returns the names and values of the metadata that is sent with each call.
    pub fn metadata(&self) -> Vec<(&'static str, String)> {
        let entry = |name| Some((name, self.raw.metadata.get(name)?.to_str().ok()?.to_owned()));
        METADATA.into_iter().filter_map(entry).collect()
    }

    /// Converts the status of a failed call into a `ClientError` that names this endpoint.
    pub fn refused(&self, status: &Status) -> ClientError {
        // The text of a transport failure is in the error's source.
        let message = match status.source() {
            Some(cause) => format!("{}: {}", status.message(), transport::root_cause(cause)),
            None => status.message().to_owned(),
        };
        let reason =
            status.metadata().get_bin(quorate_api::metadata::REASON).and_then(|it| it.to_bytes().ok());
        let message = match reason {
            Some(reason) => format!("{message}: {}", String::from_utf8_lossy(&reason)),
            None => message,
        };
        ClientError::Refused { endpoint: self.endpoint.to_string(), code: status.code(), message }
    }
}

impl Client {
    fn new(settings: Settings) -> Client {
        Client { settings, session: Arc::default() }
    }

    /// Returns a client that uses TLS, has no credentials, and ignores the environment. Without `cacert`, it
    /// does not verify the servers. `timeout` applies to each connection attempt and to each answer.
    pub fn for_endpoints(endpoints: Vec<Endpoint>, cacert: Option<PathBuf>, timeout: Duration) -> Client {
        Client::new(Settings {
            endpoints,
            tls: TlsOptions::trusting(cacert),
            credentials: None,
            token: None,
            admin_token: None,
            keyspace: None,
            consistency: None,
            is_forced: false,
            dial_timeout: timeout,
            deadline: Deadline::for_each_answer(timeout),
            whole_timeout: None,
            tuning: Tuning::default(),
        })
    }

    /// Returns the file of `--cacert`.
    pub fn cacert(&self) -> Option<&Path> {
        self.settings.tls.cacert.as_deref()
    }

    pub fn endpoints(&self) -> &[Endpoint] {
        &self.settings.endpoints
    }

    /// Returns the keyspace that calls name, if any.
    pub fn keyspace(&self) -> Option<&str> {
        self.settings.keyspace.as_ref()?.to_str().ok()
    }

    /// Returns the TLS configuration for an endpoint, or `None` for a plaintext endpoint.
    pub fn tls(&self, endpoint: &Endpoint) -> Result<Option<Arc<quorate_tls::Client>>, ClientError> {
        let tls = &self.settings.tls;
        let client = endpoint.is_secure(tls.is_set()).then(|| tls.client()).transpose();
        client.map_err(|error| ClientError::Input(format!("{endpoint}: {error}")))
    }

    /// Returns a client of other endpoints of the same cluster, with the same login.
    pub fn with_endpoints(&self, endpoints: Vec<Endpoint>) -> Client {
        let settings = Settings { endpoints, ..self.settings.clone() };
        Client { settings, session: self.session.clone() }
    }

    /// Returns a client whose reads have this consistency.
    pub fn with_consistency(&self, consistency: AsciiMetadataValue) -> Client {
        let settings = Settings { consistency: Some(consistency), ..self.settings.clone() };
        Client { settings, session: self.session.clone() }
    }

    /// Returns a client that sets `--force`: the server runs its commands even if they make data unavailable.
    pub fn forced(&self) -> Client {
        Client {
            settings: Settings { is_forced: true, ..self.settings.clone() },
            session: self.session.clone(),
        }
    }

    /// Returns a client of another keyspace. It keeps the login of this client.
    pub fn with_keyspace(&self, name: &str) -> Result<Client, ClientError> {
        let keyspace =
            name.parse().map_err(|_| ClientError::Input(format!("{name}: no keyspace has this name")))?;
        let settings = Settings { keyspace: Some(keyspace), ..self.settings.clone() };
        Ok(Client { settings, session: self.session.clone() })
    }

    /// Returns a client that waits this long for each answer.
    pub fn with_timeout(&self, timeout: Duration) -> Client {
        self.with_deadline(Deadline::for_each_answer(timeout))
    }

    /// Returns a client for long-running commands: the timeout applies to each answer separately, not to the
    /// whole command.
    pub fn without_end(&self) -> Client {
        self.with_timeout(self.settings.deadline.timeout)
    }

    /// Returns a client for one command. All of the command's calls share one deadline.
    pub fn for_one_command(&self) -> Client {
        self.with_deadline(Deadline::for_all_answers(self.settings.deadline.timeout))
    }

    fn with_deadline(&self, deadline: Deadline) -> Client {
        let settings = Settings { deadline, ..self.settings.clone() };
        Client { settings, session: self.session.clone() }
    }

    pub fn whole_timeout(&self) -> Option<Duration> {
        self.settings.whole_timeout
    }

    fn session(&self) -> std::sync::MutexGuard<'_, Session> {
        self.session.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn known_channel(&self, endpoint: &Endpoint) -> Option<Channel> {
        self.session().channels.iter().find(|(at, _)| at == endpoint).map(|(_, channel)| channel.clone())
    }

    /// Connects to one endpoint. An existing connection is reused; it reconnects by itself.
    async fn channel(&self, endpoint: &Endpoint) -> Result<Channel, ClientError> {
        if let Some(channel) = self.known_channel(endpoint) {
            return Ok(channel);
        }
        let made = transport::connect(endpoint, &self.settings).await;
        let channel = made.map_err(|refusal| ClientError::Unreachable(vec![refusal]))?;
        self.session().channels.push((endpoint.clone(), channel.clone()));
        Ok(channel)
    }

    /// Connects to one endpoint, and logs in if there is a user.
    pub async fn open(&self, endpoint: &Endpoint) -> Result<Connection, ClientError> {
        let channel = self.channel(endpoint).await?;
        let Settings { keyspace, consistency, deadline, tuning, token, .. } = self.settings.clone();
        let token = token.or(self.session().token.clone());
        let credentials = self.settings.credentials.as_ref().filter(|_| token.is_none());
        let mut metadata = MetadataMap::new();
        for (name, value) in METADATA.into_iter().zip([token, keyspace, consistency]) {
            if let Some(value) = value {
                metadata.insert(name, value);
            }
        }
        if let Some(token) = &self.settings.admin_token {
            metadata.insert(quorate_api::metadata::ADMIN_TOKEN, token.clone());
        }
        if self.settings.is_forced {
            metadata.insert(quorate_api::metadata::FORCE, AsciiMetadataValue::from_static("true"));
        }
        let [longest_request, longest_answer] = tuning.limits();
        let raw = Raw { grpc: Grpc::new(channel).max_decoding_message_size(longest_answer), metadata };
        let mut connection =
            Connection { endpoint: endpoint.clone(), raw, deadline, longest_request, debug: tuning.debug };
        if let Some(credentials) = credentials
            && let Some(token) = log_in(&connection, credentials).await?
        {
            connection.raw.metadata.insert("token", token.clone());
            self.session().token = Some(token);
        }
        Ok(connection)
    }

    /// Drops the connection to an endpoint. The next call then connects again, and waits for the server's
    /// first HTTP/2 frame.
    fn disconnect(&self, endpoint: &Endpoint) {
        self.session().channels.retain(|(at, _)| at != endpoint);
    }

    /// Drops all connections and the login, so that the next call finds a live endpoint. Calls in progress
    /// continue.
    pub fn start_over(&self) {
        self.session().channels.clear();
        self.log_out();
        self.expire_last_answer();
    }

    /// Forgets the login, so that the next connection logs in again.
    fn log_out(&self) {
        self.session().token = None;
    }

    /// Sends a request that changes something. The request is never retried.
    pub async fn write<Q: Rpc>(&self, request: &Q) -> Result<Q::Response, ClientError> {
        self.write_on(&self.connect().await?, request).await
    }

    /// Like [`write`](Self::write), on a connection of this client.
    ///
    /// # Errors
    /// Fails as that does.
    pub async fn write_on<Q: Rpc>(
        &self,
        connection: &Connection,
        request: &Q,
    ) -> Result<Q::Response, ClientError> {
        connection.call(request).await.map_err(|status| match error::is_answer_lost(&status) {
            true => {
                self.avoid(&connection.endpoint);
                ClientError::Unknown(Box::new(connection.refused(&status)))
            }
            false => connection.refused(&status),
        })
    }
}

/// Returns a token for the calls of a user, or `None` if the cluster has no authentication.
async fn log_in(
    connection: &Connection,
    credentials: &Credentials,
) -> Result<Option<AsciiMetadataValue>, ClientError> {
    let Credentials { name, password } = credentials.clone();
    let request = pb::AuthenticateRequest { name, password: password.0 };
    match connection.call(&request).await {
        Ok(answer) => {
            let token = answer.token.parse();
            token.map(Some).map_err(|_| ClientError::Input("the server's token is not a valid header".into()))
        }
        Err(status) if status.message().contains("authentication is not enabled") => Ok(None),
        Err(status) if status.code() == Code::DeadlineExceeded || status.message().contains("timed out") => {
            let hint = "a login with a password needs a majority; /health/cluster answers without one";
            Err(connection.refused(&Status::new(status.code(), format!("{}: {hint}", status.message()))))
        }
        Err(status) => Err(connection.refused(&status)),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        options: Options,
    }

    #[tokio::test]
    async fn nobody_there_names_every_endpoint() {
        let free = std::net::TcpListener::bind("127.0.0.1:0").expect("listen").local_addr().expect("address");
        let cli = Cli::parse_from(["x", "--endpoints", &free.to_string()]);
        let error = cli.options.client().expect("a client").connect().await;
        let error = error.err().expect("nobody listens").to_string();
        assert!(error.contains(&free.to_string()) && error.contains("refused"), "{error}");
    }
}
