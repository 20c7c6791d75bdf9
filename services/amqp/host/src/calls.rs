//! The calls to a replica of a virtual host: those of the administration, and the reports of feeds.

use std::sync::Arc;
use std::time::Duration;

use quorate_feed::FeedId;
use quorate_kv::DirectoryEntry;
use quorate_node::Cluster;
use quorate_node::groups::GroupId;
use quorate_node::replica::apply::KindHost;
use quorate_node::replica::proposals::ProposalError;
use quorate_node::rpc::{CallError, Interface};
use quorate_queues::{Message, Report, VirtualHost};
use quorate_storage::Store;
use tokio::time::{Instant, sleep};

use crate::replica::VirtualHostReplica;
pub use crate::requests::{Definition, Error, Peeked, QueueDetails, Request, Response, Summary};
use crate::{blocking, directory, operator};

const MAX_QUEUES: usize = 1_000;
const MAX_BINDINGS: usize = 1_000;
const MAX_MOVED_MESSAGES: u32 = 1_000;
const MAX_PEEKED_MESSAGES: usize = 100;
const MAX_PEEKED_BODY_BYTES: usize = 64 << 10;

/// A list in an answer ends with the item that reaches this size. For messages, that is what is read.
const MAX_LIST_BYTES: usize = 1 << 20;

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Calls;

impl Interface for Calls {
    const PREFIX: &'static [u8] = b"\0virtual-hosts";

    type Request = (GroupId, Request);
    type Response = Response;
    type Error = Error;

    fn is_bulk((_, request): &Self::Request) -> bool {
        !matches!(request, Request::Report(_) | Request::Summary)
    }
}

fn unavailable(why: &str) -> Error {
    Error::Unavailable(why.into())
}

/// Tells the leader that a feed is in use. The report may be lost.
pub(crate) fn report(cluster: &Arc<Cluster>, host: &VirtualHostReplica, feed: FeedId) {
    match host.replica.leadership.leader() {
        Some(leader) if leader == cluster.member() => host.machine().submit(Report(feed)),
        Some(leader) => {
            let cluster = Arc::clone(cluster);
            let request = (host.replica.id, Request::Report(feed));
            tokio::spawn(async move { cluster.rpc.call::<Calls>(leader, &request).await });
        }
        None => {}
    }
}

/// Sends a request to this member's replica, or else to another. The call must not be dropped early.
///
/// The replicas of a new virtual host take a moment to start, so a request that has done nothing is repeated.
/// Only a summary says at once how things are.
pub(crate) async fn call(
    cluster: Arc<Cluster>,
    entry: DirectoryEntry,
    request: Request,
) -> Result<Response, Error> {
    let deadline = Instant::now() + cluster.node.request_timeout();
    loop {
        match call_once(&cluster, &entry, request.clone()).await {
            Err(Error::Unavailable(_)) if request != Request::Summary && Instant::now() < deadline => {
                sleep(RETRY_INTERVAL).await
            }
            result => return result,
        }
    }
}

async fn call_once(
    cluster: &Arc<Cluster>,
    entry: &DirectoryEntry,
    request: Request,
) -> Result<Response, Error> {
    let request = (entry.id, request);
    if directory::local_replica(cluster, entry).is_some() {
        return answer(Arc::clone(cluster), request).await;
    }
    cluster.call_replica::<Calls>(entry, &request).await.map_err(|error| match error {
        CallError::NoAnswer => Error::OutcomeUnknown,
        _ => unavailable("no member with a replica of the virtual host answers"),
    })?
}

pub(crate) async fn answer(
    cluster: Arc<Cluster>,
    (group, request): (GroupId, Request),
) -> Result<Response, Error> {
    let host = cluster.host::<VirtualHostReplica>(group);
    let host = host.ok_or_else(|| unavailable("the replica of the virtual host has not started yet"))?;
    match request {
        Request::Report(feed) => {
            host.machine().submit(Report(feed));
            Ok(Response::Done)
        }
        Request::Summary if !host.has_leader() => Err(unavailable("the virtual host has no leader")),
        Request::Summary => {
            let _admitted = host.admit_reader().await;
            summary(&cluster, &host).map(Response::Summary)
        }
        Request::Queues { after } => read(&host, |state| queues(state, &after, host.now_ms())).await,
        Request::Queue { name, messages } => {
            read(&host, |state| Response::Queue(details(state, &name, messages as usize, host.now_ms())))
                .await
        }
        Request::Defaults => read(&host, |state| Response::Defaults(state.defaults())).await,
        Request::Define(definitions) => operator::define(&host, definitions).await.map(|()| Response::Done),
        Request::Method(method) => operator::call(&host, method).await.map(Response::Method),
        Request::Publish(message) => {
            summary(&cluster, &host)?.block_reason.map_or(Ok(()), |why| Err(Error::Full(why)))?;
            operator::publish(&host, message).await.map(|()| Response::Done)
        }
        Request::Move { from, to, count } => {
            operator::move_messages(&host, from, to, count.min(MAX_MOVED_MESSAGES)).await.map(Response::Moved)
        }
        Request::Import { step, bytes } => {
            if step.needed_level() != 0 {
                operator::require_safeguards(&host).await?;
            }
            match host.import(step, bytes).await {
                Ok(outcome) => Ok(Response::Imported(outcome)),
                Err(ProposalError::Refused(error)) => Err(Error::Unavailable(error.to_string())),
                Err(ProposalError::Unknown(_)) => Err(Error::OutcomeUnknown),
            }
        }
    }
}

fn failed() -> Error {
    unavailable("the replica of the virtual host has failed")
}

pub(crate) fn summary(cluster: &Cluster, host: &VirtualHostReplica) -> Result<Summary, Error> {
    let state = host.read().ok_or_else(failed)?;
    let usage = state.usage();
    let census = state.census();
    let is_restoring = state.is_restoring();
    drop(state);
    let directory = cluster.directory();
    let entry = directory::find(&directory, &host.name).filter(|entry| entry.id == host.replica.id);
    let block_reason =
        entry.and_then(|entry| blocking::reason(cluster, &host.name, entry, usage)).map(Into::into);
    Ok(Summary { census, messages: usage.messages, bytes: usage.message_bytes, block_reason, is_restoring })
}

/// Reads linearizably.
async fn read<T>(host: &VirtualHostReplica, read: impl FnOnce(&VirtualHost<Store>) -> T) -> Result<T, Error> {
    host.replica.confirm_read().await.map_err(|_| unavailable("the virtual host has no leader"))?;
    let _admitted = host.admit_reader().await;
    Ok(read(&*host.read().ok_or_else(failed)?))
}

/// Takes at most `count` items, up to [`MAX_LIST_BYTES`].
fn take<T>(items: &mut impl Iterator<Item = T>, count: usize, size: impl Fn(&T) -> usize) -> Vec<T> {
    let mut taken = Vec::new();
    let mut bytes = 0;
    while taken.len() < count
        && bytes < MAX_LIST_BYTES
        && let Some(item) = items.next()
    {
        bytes += size(&item);
        taken.push(item);
    }
    taken
}

fn queues(state: &VirtualHost<Store>, after: &str, now_ms: u64) -> Response {
    let mut later = state.queues(after, now_ms).filter(|queue| *queue.name != *after);
    let queues =
        take(&mut later, MAX_QUEUES, |it| it.arguments.as_bytes().len() + it.defaults.as_bytes().len());
    Response::Queues { queues, has_more: later.next().is_some() }
}

fn details(state: &VirtualHost<Store>, name: &str, messages: usize, now_ms: u64) -> Option<QueueDetails> {
    let summary = state.queues(name, now_ms).next().filter(|queue| *queue.name == *name)?;
    let bindings =
        take(&mut state.bindings(name), MAX_BINDINGS, |binding| binding.arguments.as_bytes().len());
    let peeked =
        take(&mut state.peek(name), messages.min(MAX_PEEKED_MESSAGES), |(message, _)| message.size());
    let abridge = |(mut message, is_redelivered): (Message, bool)| {
        let body_bytes = message.body.len() as u64;
        message.body.truncate(MAX_PEEKED_BODY_BYTES);
        Peeked { message, body_bytes, is_redelivered }
    };
    Some(QueueDetails { summary, bindings, messages: peeked.into_iter().map(abridge).collect() })
}
