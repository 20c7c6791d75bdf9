//! A client of a cluster: connections, the login, and typed calls.
//!
//! Reads go from endpoint to endpoint until one answers ([`failover`]). Changes try the next endpoint only while no
//! connection could be made. Once a change has been sent, a lost answer does not tell whether it was applied, and repeating
//! it is the user's decision ([`ClientError::Unknown`]).
//!
//! | module | content |
//! |---|---|
//! | [`options`], [`tuning`] | the flags, and their variables |
//! | [`side`] | the flags for two clusters |
//! | [`deadline`] | how long answers are waited for |
//! | [`password`] | passwords from the terminal, a file or standard input |
//! | [`endpoint`], [`transport`], [`tls`] | addresses, and connections to them |
//! | [`stream`] | what a server says before it closes a connection |
//! | [`failover`] | connections to any endpoint, reads from any and from all |
//! | [`method`] | the calls of the API with their types |
//! | [`watcher`] | a watch that survives the loss of its server |
//! | [`error`] | errors, remedies and exit codes |

use std::error::Error as _;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use quorate_api::proto::etcdserverpb as pb;
use tokio::sync::mpsc;
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

mod deadline;
mod endpoint;
mod error;
mod failover;
pub(crate) mod method;
mod options;
pub(crate) mod password;
pub(crate) mod side;
mod stream;
pub(crate) mod tls;
mod transport;
mod tuning;
mod watcher;

use deadline::Deadline;
pub(crate) use endpoint::Endpoint;
pub(crate) use error::ClientError;
pub(crate) use failover::Reply;
use method::Method;
pub(crate) use options::{Options, truth};
use password::Secret;
use tls::TlsOptions;
use transport::Metadata;
use tuning::Tuning;
pub(crate) use watcher::Watcher;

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
    /// Sent instead of that of a login.
    token: Option<AsciiMetadataValue>,
    /// `None` for the default one.
    keyspace: Option<AsciiMetadataValue>,
    /// Of reads; `None` for linearizable ones.
    consistency: Option<AsciiMetadataValue>,
    dial_timeout: Duration,
    deadline: Deadline,
    /// For a whole command that moves data, which has no limit unless the user names one.
    whole_timeout: Option<Duration>,
    tuning: Tuning,
}

/// Shares its connections with its clones.
#[derive(Clone)]
pub(crate) struct Client {
    settings: Settings,
    session: Arc<Mutex<Session>>,
}

#[derive(Default)]
struct Session {
    channels: Vec<(Endpoint, Channel)>,
    token: Option<AsciiMetadataValue>,
}

/// A connection to one server, with a token if the client has a user.
#[derive(Clone)]
pub(crate) struct Connection {
    endpoint: Endpoint,
    client: Grpc<Channel>,
    metadata: Metadata,
    deadline: Deadline,
    /// In bytes.
    longest_request: usize,
    /// Each call is reported.
    debug: bool,
}

/// The responses of a call.
pub(crate) struct Responses<A> {
    responses: Streaming<Bytes>,
    /// Of a call whose requests are a stream too, which stays open as long as this exists.
    requests: Option<mpsc::Sender<Bytes>>,
    kind: PhantomData<fn() -> A>,
}

fn decode<A: Message + Default>(message: Bytes) -> Result<A, Status> {
    A::decode(message).map_err(|error| Status::internal(format!("the answer cannot be decoded: {error}")))
}

impl<A: Message + Default> Responses<A> {
    /// Returns the next message, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<A>, Status> {
        self.responses.message().await?.map(decode).transpose()
    }

    /// Sends another request. Returns false if the call has ended; then its responses say why.
    pub(crate) async fn send(&self, request: &impl Message) -> bool {
        match &self.requests {
            Some(requests) => requests.send(request.encode_to_vec().into()).await.is_ok(),
            None => false,
        }
    }

    /// Tells the server that there are no more requests.
    pub(crate) fn end_requests(&mut self) {
        self.requests = None;
    }
}

impl Connection {
    /// Makes a unary call.
    pub(crate) async fn call<Q: Message, A: Message + Default>(
        &self,
        method: &Method<Q, A>,
        request: &Q,
    ) -> Result<A, Status> {
        decode(self.call_raw(method.path, request.encode_to_vec().into()).await?)
    }

    async fn call_raw(&self, path: &'static str, message: Bytes) -> Result<Bytes, Status> {
        let (length, limit) = (message.len(), self.longest_request);
        if length > limit {
            return Err(Status::resource_exhausted(format!(
                "the request has {length} bytes, and the limit is {limit}"
            )));
        }
        let (begun, time) = (Instant::now(), self.deadline.left());
        let answer = transport::unary(self.client.clone(), path, message, self.metadata.clone(), time).await;
        let answer = answer.unwrap_or_else(|| {
            let timeout = self.deadline.timeout;
            Err(Status::deadline_exceeded(format!("no answer within {timeout:?} (--command-timeout)")))
        });
        if self.debug {
            let code = answer.as_ref().map_or_else(Status::code, |_| Code::Ok);
            eprintln!("quorate: {} {path}: {code:?} after {:?}", self.endpoint, begun.elapsed());
        }
        answer
    }

    /// Begins a call with one request that returns a stream.
    pub(crate) async fn receive<Q: Message, A>(
        &self,
        method: &Method<Q, A>,
        request: &Q,
    ) -> Result<Responses<A>, Status> {
        let (client, metadata) = (self.client.clone(), self.metadata.clone());
        let message = request.encode_to_vec().into();
        let responses = transport::server_streaming(client, method.path, message, metadata).await?;
        Ok(Responses { responses, requests: None, kind: PhantomData })
    }

    /// Begins a call with a stream of requests, of which this is the first.
    pub(crate) async fn converse<Q: Message, A>(
        &self,
        method: &Method<Q, A>,
        request: &Q,
    ) -> Result<Responses<A>, Status> {
        let (client, metadata) = (self.client.clone(), self.metadata.clone());
        let message = request.encode_to_vec().into();
        let (requests, responses) = transport::streaming(client, method.path, message, metadata).await?;
        Ok(Responses { responses, requests: Some(requests), kind: PhantomData })
    }

    /// Returns the names and values of the metadata that calls have.
    pub(crate) fn metadata(&self) -> Vec<(&'static str, String)> {
        let value = |(name, value): (&'static str, &Option<AsciiMetadataValue>)| {
            Some((name, value.as_ref()?.to_str().ok()?.to_owned()))
        };
        self.metadata.entries().into_iter().filter_map(value).collect()
    }

    /// Wraps an error that this server returned.
    pub(crate) fn refused(&self, status: &Status) -> ClientError {
        // The text of a failed transport is in its cause.
        let message = match status.source() {
            Some(cause) => format!("{}: {}", status.message(), transport::root_cause(cause)),
            None => status.message().to_owned(),
        };
        ClientError::Refused { endpoint: self.endpoint.to_string(), code: status.code(), message }
    }
}

impl Client {
    fn new(settings: Settings) -> Client {
        Client { settings, session: Arc::default() }
    }

    pub(crate) fn endpoints(&self) -> &[Endpoint] {
        &self.settings.endpoints
    }

    /// Returns how to talk TLS to an endpoint, or `None` for one in the clear.
    pub(crate) fn tls(&self, endpoint: &Endpoint) -> Result<Option<Arc<quorate_tls::Client>>, ClientError> {
        let tls = &self.settings.tls;
        let client = endpoint.is_secure(tls.is_set()).then(|| tls.client()).transpose();
        client.map_err(|error| ClientError::Input(format!("{endpoint}: {error}")))
    }

    /// Returns a client of other endpoints of the same cluster, with the same login.
    pub(crate) fn with_endpoints(&self, endpoints: Vec<Endpoint>) -> Client {
        let settings = Settings { endpoints, ..self.settings.clone() };
        Client { settings, session: self.session.clone() }
    }

    /// Returns a client whose reads have this consistency.
    pub(crate) fn with_consistency(&self, consistency: AsciiMetadataValue) -> Client {
        let settings = Settings { consistency: Some(consistency), ..self.settings.clone() };
        Client { settings, session: self.session.clone() }
    }

    /// Returns a client of another keyspace. The login stays that of this one.
    pub(crate) fn with_keyspace(&self, name: &str) -> Result<Client, ClientError> {
        let keyspace =
            name.parse().map_err(|_| ClientError::Input(format!("{name}: no keyspace has this name")))?;
        let settings = Settings { keyspace: Some(keyspace), ..self.settings.clone() };
        Ok(Client { settings, session: self.session.clone() })
    }

    /// Returns a client that waits this long for each answer.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Client {
        self.with_deadline(Deadline::for_each_answer(timeout))
    }

    /// Returns a client that waits for each answer as long as for a whole command: for commands that go on.
    pub(crate) fn without_end(&self) -> Client {
        self.with_timeout(self.settings.deadline.timeout)
    }

    /// Returns a client for one command, whose answers share the time.
    pub(crate) fn for_one_command(&self) -> Client {
        self.with_deadline(Deadline::for_all_answers(self.settings.deadline.timeout))
    }

    fn with_deadline(&self, deadline: Deadline) -> Client {
        let settings = Settings { deadline, ..self.settings.clone() };
        Client { settings, session: self.session.clone() }
    }

    pub(crate) fn whole_timeout(&self) -> Option<Duration> {
        self.settings.whole_timeout
    }

    fn session(&self) -> std::sync::MutexGuard<'_, Session> {
        self.session.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Connects to one endpoint. A connection that was made before is used again; it reconnects by itself.
    async fn channel(&self, endpoint: &Endpoint) -> Result<Channel, ClientError> {
        let known =
            self.session().channels.iter().find(|(at, _)| at == endpoint).map(|(_, channel)| channel.clone());
        if let Some(channel) = known {
            return Ok(channel);
        }
        let made = transport::connect(endpoint, &self.settings).await;
        let channel = made.map_err(|refusal| ClientError::Unreachable(vec![refusal]))?;
        self.session().channels.push((endpoint.clone(), channel.clone()));
        Ok(channel)
    }

    /// Connects to one endpoint, and logs in if there is a user.
    pub(crate) async fn open(&self, endpoint: &Endpoint) -> Result<Connection, ClientError> {
        let channel = self.channel(endpoint).await?;
        let Settings { keyspace, consistency, deadline, tuning, token, .. } = self.settings.clone();
        let metadata = Metadata { token: token.or(self.session().token.clone()), keyspace, consistency };
        let [longest_request, longest_answer] = tuning.limits();
        let mut connection = Connection {
            endpoint: endpoint.clone(),
            client: Grpc::new(channel).max_decoding_message_size(longest_answer),
            metadata,
            deadline,
            longest_request,
            debug: tuning.debug,
        };
        if let (None, Some(credentials)) = (&connection.metadata.token, &self.settings.credentials) {
            connection.metadata.token = log_in(&connection, credentials).await?;
            self.session().token = connection.metadata.token.clone();
        }
        Ok(connection)
    }

    /// Forgets the connection to an endpoint, so that the next one is made, and its server greeted, anew.
    fn disconnect(&self, endpoint: &Endpoint) {
        self.session().channels.retain(|(at, _)| at != endpoint);
    }

    /// Forgets all connections and the login, so that the next call finds an endpoint that is there. Calls under way go on.
    pub(crate) fn start_over(&self) {
        *self.session() = Session::default();
    }

    /// Forgets the login, so that the next connection makes a new one.
    fn log_out(&self) {
        self.session().token = None;
    }

    /// Sends a request that changes something, once.
    pub(crate) async fn write<Q: Message, A: Message + Default>(
        &self,
        method: &Method<Q, A>,
        request: &Q,
    ) -> Result<A, ClientError> {
        let connection = self.connect().await?;
        connection.call(method, request).await.map_err(|status| match error::is_answer_lost(&status) {
            true => ClientError::Unknown(Box::new(connection.refused(&status))),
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
    match connection.call(&method::AUTHENTICATE, &request).await {
        Ok(answer) => {
            let token = answer.token.parse();
            token.map(Some).map_err(|_| ClientError::Input("the server's token is no valid header".into()))
        }
        Err(status) if status.message().contains("authentication is not enabled") => Ok(None),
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
