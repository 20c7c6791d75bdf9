//! Copies a running server, or all primaries of a Redis Cluster, each on a thread of its own.
//!
//! A cluster must keep its primaries and their slots meanwhile. A key that migrates is a deletion in one
//! stream and an insertion in another, and nothing orders the two. After a failover, the copy may have writes
//! that the source has lost. So either ends the import.

use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::{Client, ClientError};
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, JoinSet};

use crate::import::Import;
use crate::quiet::Quiet;
use crate::replica::{Replica, Snapshot, request_snapshot};
use crate::replies::{Info, Result, failure};
use crate::scan::copy_keys;
use crate::source::{Link, Source, broken};
use crate::switch;
use crate::target::Target;
use crate::topology::Topology;

/// One primary of the source.
#[derive(Clone)]
struct Feed {
    source: Source,
    target: Target,
    /// The cluster, and the primary's id in it.
    node: Option<(Arc<Topology>, String)>,
}

/// A connection on which a snapshot begins, unless the source forbids replicas.
type Stream = (Link, Option<Snapshot>);

/// Copies a source into a cache, follows it until the switch, and returns the number of keys. Progress goes
/// to standard error. Connecting to the source blocks the thread.
///
/// `switch` is the period without a write after which the copy is complete. If another command follows the
/// source already, it is told to end so. With `None`, this one follows until it is told.
///
/// # Errors
/// Fails if the cache has keys, unless `replaces`, and whenever the copy might differ from the source.
pub async fn follow(
    client: &Client,
    id: u32,
    source: &Source,
    replaces: bool,
    switch: Option<Duration>,
) -> Result<u64> {
    let target = Target::new(client, id).await?;
    let first = Import::new(client, id);
    let address = source.address();
    if let Some(period) = switch.filter(|_| !replaces)
        && first.info().await?.field("loading") == Some("1")
    {
        switch::request(&first, &address, period).await?;
        return Ok(target.totals().await?.keys);
    }
    let totals = target.totals().await?;
    if !replaces && totals.keys > 0 {
        return Err(failure(
            "the cache is not empty; `quorate cache follow --replace` deletes its keys and functions first",
        ));
    }
    let (feeds, mut links): (Vec<_>, Vec<_>) = discover(source, &target)?.into_iter().unzip();
    let mut used = 0_u64;
    for (feed, link) in feeds.iter().zip(&mut links) {
        used = used
            .saturating_add(feed.labelled(feed.inspect(link))?.number("used_memory_dataset").unwrap_or(0));
    }
    if used > totals.limit_bytes {
        eprintln!(
            "quorate: the source's {used} bytes of data may not fit into the cache's {}",
            totals.limit_bytes
        );
    }
    let streams = request_snapshots(&feeds, links).await?;
    if switch.is_none() && streams.iter().any(|(_, snapshot)| snapshot.is_none()) {
        return Err(failure(
            "a source that forbids replicas cannot be followed: stop its writers, and add --switch",
        ));
    }
    target.begin(if replaces { "any" } else { "empty" }).await?;
    let copied = async {
        let quiet = Arc::new(Quiet::new(feeds.len(), switch));
        let listener =
            switch.is_none().then(|| tokio::spawn(switch::listen(first, address, Arc::clone(&quiet))));
        let outcome = copy_all(&feeds, streams, &quiet).await;
        listener.inspect(JoinHandle::abort);
        outcome?;
        // A migration may have begun after the last periodic check.
        for feed in feeds.iter().filter(|feed| feed.node.is_some()) {
            feed.labelled(feed.source.connect().and_then(|mut link| feed.check_topology(&mut link)))?;
        }
        target.finish().await
    };
    let remedy = "the cache is incomplete, and answers LOADING: begin again with --replace";
    copied.await.map_err(|error| ClientError::Explained(Box::new(error), remedy.into()))
}

fn discover(source: &Source, target: &Target) -> Result<Vec<(Feed, Link)>> {
    let mut link = source.connect()?;
    let info = link.info()?;
    // A source that is a Quorate cache might be the target itself, which `replaces` would empty.
    if info.0.contains("\nquorate_") {
        return Err(failure("the source is a cache of Quorate: use `quorate cache save` and `create --rdb`"));
    }
    if info.field("cluster_enabled") != Some("1") {
        return Ok(vec![(Feed { source: source.clone(), target: target.clone(), node: None }, link)]);
    }
    let topology = Arc::new(Topology::read(&mut link)?);
    let mut feeds = Vec::new();
    for (id, primary) in &topology.0 {
        let source = primary.address.clone().map_or_else(|| source.clone(), |address| source.at(address));
        let mut target = target.clone();
        target.label = format!("{}: ", source.address());
        target.scope = (topology.0.len() > 1).then(|| primary.slots.clone());
        let feed = Feed { source, target, node: Some((Arc::clone(&topology), id.clone())) };
        let link = feed.labelled(feed.source.connect())?;
        feeds.push((feed, link));
    }
    Ok(feeds)
}

/// Asks all primaries at once, since each drops a replica that does not read its snapshot soon.
async fn request_snapshots(feeds: &[Feed], links: Vec<Link>) -> Result<Vec<Stream>> {
    eprintln!("Waiting for the source's snapshot");
    let request = |(feed, mut link): (Feed, Link)| {
        tokio::task::spawn_blocking(move || feed.labelled(request_snapshot(&mut link)).map(|it| (link, it)))
    };
    let requests = Vec::from_iter(feeds.iter().cloned().zip(links).map(request));
    let mut streams = Vec::new();
    for request in requests {
        streams.push(request.await.map_err(broken)??);
    }
    Ok(streams)
}

/// Returns the first failure, once all threads have ended.
async fn copy_all(feeds: &[Feed], streams: Vec<Stream>, quiet: &Arc<Quiet>) -> Result {
    let sockets: std::io::Result<Vec<_>> = streams.iter().map(|(link, _)| link.socket.try_clone()).collect();
    let sockets = sockets.map_err(broken)?;
    let mut threads = JoinSet::new();
    for (index, (feed, stream)) in feeds.iter().cloned().zip(streams).enumerate() {
        let quiet = Arc::clone(quiet);
        threads.spawn_blocking(move || {
            feed.labelled(Handle::current().block_on(feed.copy(stream, &quiet, index)))
        });
    }
    let mut outcome = Ok(());
    while let Some(ended) = threads.join_next().await {
        outcome = outcome.and(ended.unwrap_or_else(|error| Err(broken(error))));
        if outcome.is_err() {
            feeds[0].target.cancel();
            sockets.iter().for_each(|socket| _ = socket.shutdown(Shutdown::Both));
        }
    }
    outcome
}

impl Feed {
    fn labelled<T>(&self, outcome: Result<T>) -> Result<T> {
        match outcome {
            Err(ClientError::Input(why)) => Err(failure(format!("{}{why}", self.target.label))),
            other => other,
        }
    }

    /// Refuses a source whose import is bound to fail, before the target cache's keys are deleted.
    fn inspect(&self, link: &mut Link) -> Result<Info> {
        self.check_topology(link)?;
        let info = link.info()?;
        if info.field("role") != Some("master") {
            return Err(failure("the source is not a primary: name the server that takes the writes"));
        }
        info.databases().into_iter().try_for_each(|(db, _)| self.target.check_database(db))?;
        Ok(info)
    }

    fn check_topology(&self, link: &mut Link) -> Result {
        self.node.as_ref().map_or(Ok(()), |(topology, id)| topology.check(id, link))
    }

    async fn copy(&self, (link, snapshot): Stream, quiet: &Quiet, index: usize) -> Result {
        let target = &mut self.target.clone();
        let Some(snapshot) = snapshot else {
            copy_keys(&mut self.source.connect()?, target).await?;
            quiet.leave(index);
            return Ok(());
        };
        let mut replica = Replica::load(link, target, snapshot).await?;
        let mut observer = self.source.connect()?;
        loop {
            let polled = replica.poll(&mut observer, target).await;
            // A failover also breaks the stream, and is the better explanation.
            self.check_topology(&mut observer)?;
            if quiet.is_reached(index, polled?) {
                return Ok(());
            }
        }
    }
}
