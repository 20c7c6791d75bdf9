//! etcd's Election service, in which the server runs leader elections for clients that have no library for
//! them. The candidates form a [`queue`](super::queue), and the first candidate is the leader.

use std::pin::Pin;
use std::sync::Arc;

use quorate_api::ApiError;
use quorate_api::proto::etcdserverpb::{self, WatchResponse};
use quorate_api::proto::mvccpb::event::EventType;
use quorate_api::proto::mvccpb::{Event, KeyValue};
use quorate_api::proto::v3electionpb as pb;
use quorate_kv::{KeyRange, Op, Put, Txn, WatchCreate};
use tokio::sync::mpsc::{self, Sender};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, async_trait};

use super::admission::{Caller, Service};
use super::credentials::StreamCredentials;
use super::queue::{created_at, delete_if, first_of, single, waiters, without_code};
use crate::keyspace::rights::StreamRights;
use crate::keyspace::watch_stream::WatchStream;

// The error texts of etcd's client library, which etcd's Election service returns unchanged.
const NOT_LEADER: &str = "election: not leader";
const NO_LEADER: &str = "election: no leader";
const NO_LEADER_KEY: &str = "\"leader\" field must be provided";

/// The maximum number of responses that are queued for the client of one `Observe` call.
const MAX_ANSWERS: usize = 64;

/// The client of an `Observe` call.
struct Answers {
    queue: Sender<Result<pb::LeaderResponse, Status>>,
    rights: StreamRights,
}

impl Caller<'_> {
    /// Changes the value of an election candidate's key. Returns the revision of the write.
    async fn proclaim(&self, leader: &pb::LeaderKey, value: bytes::Bytes) -> Result<i64, Status> {
        let put = Put { key: leader.key.clone(), value, lease: leader.lease, ..Put::default() };
        let compare = vec![created_at(&leader.key, leader.rev)];
        let txn = Txn { compare, success: vec![Op::Put(put)], failure: Vec::new() };
        match self.transact(txn).await.map_err(without_code)? {
            (revision, outcome) if outcome.succeeded => Ok(revision),
            _ => Err(Status::unknown(NOT_LEADER)),
        }
    }

    /// Sends the client each successive winner (*leader*) of the election, and each value that the leader
    /// proclaims, until the client has gone.
    async fn observe(&mut self, waiters: &KeyRange, answers: &Answers) -> Result<(), ApiError> {
        answers.rights.admit(self.as_node(), self.principal()?, waiters)?;
        while !answers.queue.is_closed() {
            self.renew_deadline();
            let (revision, leader) = self.find(first_of(waiters)).await?;
            let found = match leader {
                Some(leader) => Some((revision, leader)),
                None => self.first_put(waiters, revision, answers).await?,
            };
            let Some((revision, leader)) = found else { continue };
            let key = leader.key.clone();
            if self.answer(answers, revision, leader).await? {
                self.follow(&key, revision, answers).await?;
            }
        }
        Ok(())
    }

    /// Waits for the first put of a candidate's key after `revision`. Returns `None` if the watch has ended.
    async fn first_put(
        &self,
        waiters: &KeyRange,
        revision: i64,
        answers: &Answers,
    ) -> Result<Option<(i64, KeyValue)>, ApiError> {
        let mut stream = self.watch(waiters.clone(), revision);
        while let Some(message) = next(&mut stream, answers).await? {
            let put = message.events.into_iter().find_map(put_of);
            if let Some(kv) = put {
                return Ok(Some((kv.mod_revision, kv)));
            }
        }
        Ok(None)
    }

    /// Sends each value that the election's winner writes to its `key` after `revision`, until `key` is
    /// deleted.
    async fn follow(&self, key: &bytes::Bytes, revision: i64, answers: &Answers) -> Result<(), ApiError> {
        let mut stream = self.watch(single(key), revision);
        while let Some(message) = next(&mut stream, answers).await? {
            let revision = message.header.unwrap_or_default().revision;
            for event in message.events {
                let Some(kv) = put_of(event) else { return Ok(()) };
                if !self.answer(answers, revision, kv).await? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Watches a range for changes after `revision`. The caller has just read the range at that revision.
    fn watch(&self, range: KeyRange, revision: i64) -> WatchStream {
        let create = WatchCreate { range, start_revision: revision + 1, ..WatchCreate::default() };
        WatchStream::with_watcher(self.as_node(), create)
    }

    /// Sends an answer. Returns false if the client has gone.
    ///
    /// # Errors
    /// Fails if the caller has lost its right since the call began.
    async fn answer(&self, answers: &Answers, revision: i64, kv: KeyValue) -> Result<bool, ApiError> {
        self.as_node().check_if_closed(self.principal()?, |auth, principal| auth.check_known(principal))?;
        answers.rights.check(self.as_node())?;
        Ok(answers.queue.send(Ok(response(self.answering().header(revision), kv))).await.is_ok())
    }
}

/// Returns the next watch message; `None` if the watch has ended or the client has gone.
async fn next(stream: &mut WatchStream, answers: &Answers) -> Result<Option<WatchResponse>, ApiError> {
    tokio::select! {
        message = stream.next() => match message {
            Some(message) => Ok(Some(message).filter(|message| !message.canceled)),
            None => Err(ApiError::Stopped),
        },
        () = answers.queue.closed() => Ok(None),
    }
}

fn put_of(event: Event) -> Option<KeyValue> {
    event.kv.filter(|_| event.r#type == EventType::Put as i32)
}

fn response(header: etcdserverpb::ResponseHeader, kv: KeyValue) -> pb::LeaderResponse {
    pb::LeaderResponse { header: Some(header), kv: Some(kv) }
}

fn leader_key(leader: Option<pb::LeaderKey>) -> Result<pb::LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown(NO_LEADER_KEY))
}

#[async_trait]
impl pb::election_server::Election for Service {
    type ObserveStream = Pin<Box<dyn Stream<Item = Result<pb::LeaderResponse, Status>> + Send>>;

    /// Returns once the caller has won the election, however long that takes.
    async fn campaign(
        &self,
        request: Request<pb::CampaignRequest>,
    ) -> Result<Response<pb::CampaignResponse>, Status> {
        let rights = StreamRights::new(StreamCredentials::of(&request).token());
        let (mut caller, pb::CampaignRequest { name, lease, value }) = self.admit(request)?;
        let waiters = waiters(&name);
        let mut place = self.enter(&caller, &waiters, lease, value.clone()).await?;
        let leader = pb::LeaderKey { name, key: place.key.clone(), rev: place.create_revision, lease };
        if place.found_value.as_ref().is_some_and(|found| *found != value) {
            caller.proclaim(&leader, value).await?;
        }
        let turn = caller.wait_for_turn(&mut place, rights).await.map_err(without_code)?;
        let revision = turn.ok_or_else(|| Status::unknown(NOT_LEADER))?;
        let header = Some(caller.answering().header(revision));
        place.keep();
        Ok(Response::new(pb::CampaignResponse { header, leader: Some(leader) }))
    }

    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        let revision = caller.proclaim(&leader_key(request.leader)?, request.value).await?;
        let header = Some(caller.answering().header(revision));
        Ok(Response::new(pb::ProclaimResponse { header }))
    }

    async fn leader(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<pb::LeaderResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        let (revision, leader) =
            caller.find(first_of(&waiters(&request.name))).await.map_err(without_code)?;
        let leader = leader.ok_or_else(|| Status::unknown(NO_LEADER))?;
        Ok(Response::new(response(caller.answering().header(revision), leader)))
    }

    async fn observe(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let rights = StreamRights::new(StreamCredentials::of(&request).token());
        let (caller, request) = self.admit_stream(request)?;
        let (queue, stream) = mpsc::channel(MAX_ANSWERS);
        let answers = Answers { queue, rights };
        let (service, admission) = (self.clone(), caller.admission().clone());
        tokio::spawn(async move {
            let mut caller = service.resume(admission);
            let (group, waiters) = (Arc::clone(caller.as_node()), waiters(&request.name));
            let result = tokio::select! {
                result = caller.observe(&waiters, &answers) => result,
                error = answers.rights.withdrawn(&group) => Err(error),
                error = group.moved() => Err(error),
                () = group.replica.shutdown.draining() => Err(ApiError::Stopped),
            };
            if let Err(error) = result {
                let _ = answers.queue.send(Err(without_code(error))).await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    /// Gives up the leadership of an election. Succeeds even if the caller is no longer the leader.
    async fn resign(
        &self,
        request: Request<pb::ResignRequest>,
    ) -> Result<Response<pb::ResignResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        let leader = leader_key(request.leader)?;
        let (revision, _) =
            caller.transact(delete_if(&leader.key, leader.rev)).await.map_err(without_code)?;
        let header = Some(caller.answering().header(revision));
        Ok(Response::new(pb::ResignResponse { header }))
    }
}
