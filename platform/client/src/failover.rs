//! Failover between endpoints.
//!
//! A call begins at the *preferred* endpoint, which is the one that has answered last. Unless that was just
//! now, the client first probes the endpoints, and prefers the first that responds. So a member that hangs or
//! has lost power costs [`PROBE_PAUSE`] once, and gets no write. The request itself is not hedged that early:
//! a write must not be sent twice, and a slow read would load all members.
//!
//! A read-only request then goes to one endpoint after another until one answers, or to all at once.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_api::proto::etcdserverpb::StatusRequest;
use quorate_api::proto::health::HealthCheckRequest;
use quorate_api::proto::health::health_check_response::ServingStatus;
use quorate_api::rpc::Rpc;
use tokio::task::{JoinError, JoinSet};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::{Client, ClientError, Connection, Endpoint, Raw, decode, error};

/// How long a probe may take before the next endpoint is probed in parallel.
const PROBE_PAUSE: Duration = Duration::from_millis(250);

/// For this long after an answer, the preferred endpoint is used without a probe.
const PROBE_AFTER: Duration = Duration::from_millis(100);

pub(crate) struct Preferred {
    endpoint: Endpoint,
    /// `None` if the next call must probe.
    answered: Option<Instant>,
}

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
        self.find_responsive().await?;
        let ask = |endpoint| self.clone().ask(endpoint, path, message.clone());
        let (connection, answer) = self.first(self.time_per_endpoint(), ask).await?;
        self.prefer(&connection.endpoint, Some(Instant::now()));
        Ok((connection, answer))
    }

    /// Connects to an endpoint that responds, and logs in if there is a user. An endpoint that hangs does not
    /// keep the others from being tried.
    pub async fn connect(&self) -> Result<Connection, ClientError> {
        if let [only] = self.endpoints() {
            return self.open(only).await;
        }
        self.find_responsive().await?;
        let open = |endpoint| self.clone().try_open(endpoint);
        let connection = self.first(self.time_per_endpoint(), open).await?;
        if self.ordered_endpoints().first() != Some(&connection.endpoint) {
            self.prefer(&connection.endpoint, None);
        }
        Ok(connection)
    }

    fn time_per_endpoint(&self) -> Duration {
        self.settings.deadline.left() / u32::try_from(self.endpoints().len()).unwrap_or(1).max(1)
    }

    /// Returns the endpoints, beginning with the preferred one.
    fn ordered_endpoints(&self) -> Vec<Endpoint> {
        let mut endpoints = self.endpoints().to_vec();
        if let Some(preferred) = &self.session().preferred
            && let Some(at) = endpoints.iter().position(|endpoint| *endpoint == preferred.endpoint)
        {
            endpoints.rotate_left(at);
        }
        endpoints
    }

    fn prefer(&self, endpoint: &Endpoint, answered: Option<Instant>) {
        // A client of one endpoint had no choice, and may share its session with a client of all.
        if self.endpoints().len() > 1 {
            self.session().preferred = Some(Preferred { endpoint: endpoint.clone(), answered });
        }
    }

    /// Drops the connection to an endpoint at which a call has failed. The next call begins at another one.
    pub(crate) fn avoid(&self, failed: &Endpoint) {
        self.disconnect(failed);
        if let Some(other) = self.ordered_endpoints().iter().find(|endpoint| *endpoint != failed) {
            self.prefer(other, None);
        }
    }

    /// Returns true if `error` says that the connection's member has corrupt data. The next connection then
    /// goes to another endpoint.
    pub fn avoid_if_corrupt(&self, connection: &Connection, error: &ClientError) -> bool {
        let is_corrupt = error.says("corrupt cluster");
        if is_corrupt {
            self.avoid(&connection.endpoint);
        }
        is_corrupt
    }

    /// Makes the next call probe the endpoints.
    pub(crate) fn expire_last_answer(&self) {
        if let Some(preferred) = &mut self.session().preferred {
            preferred.answered = None;
        }
    }

    /// Prefers an endpoint that has just responded, if there is a choice.
    async fn find_responsive(&self) -> Result<(), ClientError> {
        let is_known = self.session().preferred.as_ref().is_some_and(|preferred| {
            self.endpoints().contains(&preferred.endpoint)
                && preferred.answered.is_some_and(|at| at.elapsed() < PROBE_AFTER)
        });
        if !is_known && self.endpoints().len() > 1 {
            let endpoint = self.first(PROBE_PAUSE, |endpoint| self.clone().probe(endpoint)).await?;
            self.prefer(&endpoint, Some(Instant::now()));
        }
        Ok(())
    }

    /// Waits until the server responds. It also succeeds at the deadline, and leaves it to the request to
    /// report the timeout.
    async fn probe(self, endpoint: Endpoint) -> Result<Endpoint, (ClientError, bool)> {
        let begun = Instant::now();
        if let Some(channel) = self.known_channel(&endpoint) {
            if self.check_health(channel, begun).await.is_ok() {
                return Ok(endpoint);
            }
            self.disconnect(&endpoint);
        }
        let channel = self.channel(&endpoint).await.map_err(|error| (error, true))?;
        match self.check_health(channel, begun).await {
            Ok(()) => Ok(endpoint),
            Err(status) => {
                Err((ClientError::Unreachable(vec![format!("{endpoint}: {}", status.message())]), true))
            }
        }
    }

    /// Makes gRPC's health check, which needs no login. Fails if the connection does. A member that is not
    /// serving is only delayed, so that others win: as the last resort, it can still report its status.
    async fn check_health(&self, channel: Channel, begun: Instant) -> Result<(), Status> {
        let deadline = &self.settings.deadline;
        let left = deadline.left().min(deadline.timeout.saturating_sub(begun.elapsed()));
        match tokio::time::timeout(left, Raw::new(channel).call(HealthCheckRequest::default())).await {
            Ok(Err(status)) if error::is_answer_lost(&status) => return Err(status),
            Ok(Err(status)) if status.code() != Code::Unavailable => {}
            Ok(Ok(health)) if health.status() != ServingStatus::NotServing => {}
            Ok(_) => tokio::time::sleep(self.time_per_endpoint().min(self.settings.dial_timeout)).await,
            Err(_) => {}
        }
        Ok(())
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
        let mut next = self.ordered_endpoints().into_iter();
        let mut tried = JoinSet::new();
        let (mut refusals, mut refused) = (Vec::new(), None);
        loop {
            if let Some(endpoint) = next.next() {
                tried.spawn(try_at(endpoint));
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

    async fn try_open(self, endpoint: Endpoint) -> Result<Connection, (ClientError, bool)> {
        self.open(&endpoint).await.map_err(|error| {
            let is_transient = error.is_transient();
            (error, is_transient)
        })
    }

    async fn ask(self, endpoint: Endpoint, path: &'static str, message: Bytes) -> Attempt {
        let connection = self.try_open(endpoint).await?;
        match connection.call_raw(path, message).await {
            Ok(answer) => Ok((connection, answer)),
            Err(status) => {
                let (refused, is_lost) = (connection.refused(&status), error::is_answer_lost(&status));
                // A replica that differs from the majority refuses reads with `DataLoss`.
                let is_transient = is_lost || refused.is_transient() || status.code() == Code::DataLoss;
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
        let ask = |endpoint: Endpoint| {
            let client = self.with_endpoints(vec![endpoint.clone()]);
            async move {
                let status = client.read(&StatusRequest {}).await.map_err(|error| (error, true))?;
                match status.header.is_some_and(|header| header.member_id == status.leader) {
                    true => Ok((endpoint, status.leader)),
                    false => Err((ClientError::Input(format!("{endpoint} does not lead")), true)),
                }
            }
        };
        self.first(PROBE_PAUSE, ask).await.ok()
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
