//! Failover between endpoints. A connection goes to the first endpoint that accepts it. A read-only request
//! goes to one endpoint after another until one answers, or to all at once.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_api::proto::etcdserverpb::StatusRequest;
use quorate_api::rpc::Rpc;
use tokio::task::{JoinError, JoinSet};

use crate::{Client, ClientError, Connection, Endpoint, decode, error};

/// How long a connection attempt may take before the next endpoint is tried in parallel.
const DIAL_PAUSE: Duration = Duration::from_millis(250);

/// One endpoint's result for a request that was sent to all endpoints.
pub struct Reply<A> {
    pub endpoint: Endpoint,
    pub took: Duration,
    pub answer: Result<A, ClientError>,
}

/// The result of asking one endpoint. A success has the connection and the answer. A failure has the error
/// and a flag, which is true if another endpoint may succeed.
type Attempt = Result<(Connection, Bytes), (ClientError, bool)>;

impl Client {
    /// Sends a read-only or idempotent request to one endpoint after another until one answers.
    pub async fn read<Q: Rpc>(&self, request: &Q) -> Result<Q::Response, ClientError> {
        let (connection, answer) = self.read_raw(Q::PATH, request.encode_to_vec().into()).await?;
        decode(answer).map_err(|status| connection.refused(&status))
    }

    async fn read_raw(&self, path: &'static str, message: Bytes) -> Result<(Connection, Bytes), ClientError> {
        let share = self.settings.deadline.left() / u32::try_from(self.endpoints().len()).unwrap_or(1).max(1);
        self.first(share, |endpoint| self.clone().ask(endpoint, path, message.clone())).await
    }

    /// Connects to the first endpoint that accepts a connection. An endpoint that hangs does not keep the
    /// others from being tried.
    pub async fn connect(&self) -> Result<Connection, ClientError> {
        let endpoint = self.first(DIAL_PAUSE, |endpoint| {
            let client = self.clone();
            async move {
                let connected = client.channel(&endpoint).await;
                connected.map(|_| endpoint).map_err(|error| (error, true))
            }
        });
        self.open(&endpoint.await?).await
    }

    /// Runs `try_at` on one endpoint after another, and returns the first success. The next attempt starts
    /// when one fails, or after `pause`; earlier attempts keep running. `try_at` pairs each error with a flag
    /// that says whether another endpoint may succeed. If the flag is false, the error is returned at once,
    /// except that `Unreachable` never ends the search.
    async fn first<T, F>(&self, pause: Duration, try_at: impl Fn(Endpoint) -> F) -> Result<T, ClientError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, (ClientError, bool)>> + Send + 'static,
    {
        let mut next = self.endpoints().iter();
        let mut tried = JoinSet::new();
        let (mut refusals, mut refused) = (Vec::new(), None);
        loop {
            if let Some(endpoint) = next.next() {
                tried.spawn(try_at(endpoint.clone()));
            }
            let result = tokio::select! {
                result = tried.join_next() => result,
                () = tokio::time::sleep(pause), if next.len() > 0 => continue,
            };
            match result {
                None => return Err(refused.unwrap_or(ClientError::Unreachable(refusals))),
                Some(Ok(Ok(success))) => return Ok(success),
                Some(Ok(Err((ClientError::Unreachable(refusal), _)))) => refusals.extend(refusal),
                Some(Ok(Err((error, true)))) => refused = Some(error),
                Some(Ok(Err((error, false)))) => return Err(error),
                Some(Err(error)) => return Err(failed(error)),
            }
        }
    }

    async fn ask(self, endpoint: Endpoint, path: &'static str, message: Bytes) -> Attempt {
        let connection = self.open(&endpoint).await.map_err(|error| {
            let is_transient = error.is_transient();
            (error, is_transient)
        })?;
        match connection.call_raw(path, message).await {
            Ok(answer) => Ok((connection, answer)),
            Err(status) => {
                let (refused, is_lost) = (connection.refused(&status), error::is_answer_lost(&status));
                let is_transient = is_lost || refused.is_transient();
                Err((refused, is_transient))
            }
        }
    }

    /// Sends a request to all endpoints at once. The answers come in the order of the endpoints.
    pub async fn each<Q: Rpc>(&self, request: &Q) -> Vec<Reply<Q::Response>> {
        let replies = self.each_raw(Q::PATH, request.encode_to_vec().into()).await.into_iter();
        let decoded = replies.map(|Reply { endpoint, took, answer }| {
            let answer = answer.and_then(|bytes| {
                decode(bytes)
                    .map_err(|status| ClientError::Input(format!("{endpoint}: {}", status.message())))
            });
            Reply { endpoint, took, answer }
        });
        decoded.collect()
    }

    /// Returns the endpoint that reports itself as the leader, and its member id.
    pub async fn leader(&self) -> Option<(Endpoint, u64)> {
        self.each(&StatusRequest {}).await.into_iter().find_map(|reply| {
            let status = reply.answer.ok()?;
            (status.header?.member_id == status.leader).then_some((reply.endpoint, status.leader))
        })
    }

    async fn each_raw(&self, path: &'static str, message: Bytes) -> Vec<Reply<Bytes>> {
        let ask = |endpoint: &Endpoint| {
            let (client, endpoint, message) = (self.clone(), endpoint.clone(), message.clone());
            tokio::spawn(async move {
                let begun = Instant::now();
                let answer = client.ask(endpoint, path, message).await;
                (begun.elapsed(), answer.map(|(_, answer)| answer).map_err(|(error, _)| error))
            })
        };
        // Log in once first, so that the parallel calls share the token.
        if self.settings.credentials.is_some() {
            let _ = self.connect().await;
        }
        let asked: Vec<_> = self.endpoints().iter().map(ask).collect();
        let mut replies = Vec::new();
        for (endpoint, task) in self.endpoints().iter().zip(asked) {
            let (took, answer) = task.await.unwrap_or_else(|error| (Duration::ZERO, Err(failed(error))));
            replies.push(Reply { endpoint: endpoint.clone(), took, answer });
        }
        replies
    }
}

fn failed(error: JoinError) -> ClientError {
    ClientError::Input(error.to_string())
}
