//! A watch that survives the loss of its server.
//!
//! When the stream breaks, it is opened again at the next endpoint, from the revision after the last event,
//! so that no event is missed or seen twice. Once the watch has been created, an outage does not end it; only
//! a refusal by a server does.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::watch_request::RequestUnion;
use tokio::sync::Notify;
use tonic::{Code, Status};

use crate::{Client, ClientError, Connection, Responses};

/// Delay before a broken stream is opened again.
const PAUSE: Duration = Duration::from_millis(200);

pub struct Watcher {
    client: Client,
    /// The request for the next stream. Its `start_revision` advances as events arrive. Before the first
    /// response it may be 0, which means that the watch starts from now.
    request: pb::WatchCreateRequest,
    stream: Option<(Connection, Responses<pb::WatchResponse>)>,
    was_created: bool,
    /// True if the loss of a stream has been reported, and no new stream is open yet.
    is_lost: bool,
    /// Each notification makes the watcher send a progress request to the server.
    progress: Arc<Notify>,
}

impl Watcher {
    pub fn new(client: &Client, request: pb::WatchCreateRequest) -> Watcher {
        let client = client.without_end();
        let progress = Arc::default();
        Watcher { client, request, stream: None, was_created: false, is_lost: false, progress }
    }

    /// Makes the watcher send a progress request to the server whenever `progress` is notified.
    pub fn asking(self, progress: Arc<Notify>) -> Watcher {
        Watcher { progress, ..self }
    }

    /// Returns the next response with events, or a progress notification. During an outage it prints one line
    /// to standard error when the server is lost, and one when the watch has resumed.
    pub async fn next(&mut self) -> Result<pb::WatchResponse, ClientError> {
        loop {
            let why = match self.step().await? {
                Ok(response) if response.created => {
                    self.say_found();
                    continue;
                }
                Ok(response) => return Ok(response),
                Err(why) => why,
            };
            if let Some((connection, _)) = self.stream.take() {
                self.client.avoid(&connection.endpoint);
            }
            if !self.is_lost {
                eprintln!("quorate: {why}; trying until a server answers");
                self.is_lost = true;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn say_found(&mut self) {
        if let (true, Some((connection, _))) = (self.is_lost, &self.stream) {
            let from = self.request.start_revision;
            eprintln!("quorate: {}: continuing from revision {from}", connection.endpoint);
            self.is_lost = false;
        }
    }

    /// Returns the next response. An inner `Err` means that the stream must be reopened, and says why.
    async fn step(&mut self) -> Result<Result<pb::WatchResponse, String>, ClientError> {
        let (connection, responses) = match &mut self.stream {
            Some(stream) => stream,
            None => match self.open().await {
                Ok(stream) => self.stream.insert(stream),
                // Retry only if the watch has already been created. Before that, a wrong address is
                // more likely than an outage.
                Err(ClientError::Unreachable(refusals)) if self.was_created => {
                    return Ok(Err(refusals.join("; ")));
                }
                Err(error) => return self.lost(error),
            },
        };
        let response = loop {
            tokio::select! {
                response = responses.next() => break response,
                () = self.progress.notified() => {
                    let request = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
                    let _ = responses.send(&pb::WatchRequest { request_union: Some(request) }).await;
                }
            }
        };
        match response {
            Ok(Some(response)) => {
                if response.canceled {
                    let code = if response.compact_revision > 0 { Code::OutOfRange } else { Code::Cancelled };
                    return Err(connection.refused(&Status::new(code, why_canceled(&response))));
                }
                self.advance(&response);
                Ok(Ok(response))
            }
            Ok(None) => Ok(Err(format!("{}: the server ended the stream", connection.endpoint))),
            Err(status) => {
                let error = connection.refused(&status);
                self.lost(error)
            }
        }
    }

    async fn open(&mut self) -> Result<(Connection, Responses<pb::WatchResponse>), ClientError> {
        let connection = self.client.connect().await?;
        let create = RequestUnion::CreateRequest(self.request.clone());
        let request = pb::WatchRequest { request_union: Some(create) };
        let responses = connection.converse(&request).await;
        let responses = responses.map_err(|status: Status| {
            self.client.avoid(&connection.endpoint);
            connection.refused(&status)
        })?;
        Ok((connection, responses))
    }

    /// Classifies an error. Returns `Ok(Err(reason))` to retry at another endpoint: if the current server is
    /// gone, has no leader or has corrupt data, or if the login has expired. Other errors are final.
    fn lost(&self, error: ClientError) -> Result<Result<pb::WatchResponse, String>, ClientError> {
        match error {
            // A reset connection is reported as `Unknown`, `Internal` or `Cancelled`.
            ClientError::Refused {
                code: Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled,
                ..
            } => Ok(Err(error.to_string())),
            ClientError::Refused { code: Code::DataLoss, .. } if self.client.endpoints().len() > 1 => {
                Ok(Err(error.to_string()))
            }
            ClientError::Refused { code: Code::Unauthenticated, .. } if self.was_created => {
                self.client.log_out();
                Ok(Err(error.to_string()))
            }
            _ => Err(error),
        }
    }

    /// Records the progress of the watch, so that the next stream resumes from there.
    fn advance(&mut self, response: &pb::WatchResponse) {
        let next = &mut self.request.start_revision;
        let now = response.header.as_ref().map_or(0, |header| header.revision);
        if response.created {
            self.was_created = true;
            if *next == 0 {
                *next = now + 1;
            }
        }
        for record in response.events.iter().filter_map(|event| event.kv.as_ref()) {
            *next = (*next).max(record.mod_revision + 1);
        }
    }
}

fn why_canceled(response: &pb::WatchResponse) -> String {
    // etcd leaves `cancel_reason` empty when it cancels a watch because of a compaction, the usual cause.
    let reason = match response.cancel_reason.as_str() {
        "" => "etcdserver: mvcc: required revision has been compacted",
        reason => reason,
    };
    let mut why = format!("the watch was refused: {reason}");
    if response.compact_revision > 0 {
        why.push_str(&format!("; the oldest revision still there is {}", response.compact_revision));
    }
    why
}
