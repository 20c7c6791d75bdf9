//! The task that runs a member's [feed](crate::feed): it proposes the entries in their order, reports to the
//! leader, and gives the feed up when it is of no more use. Without connections it has no timer.
//!
//! On a busy member, ticks come late. The leader's timeout does not, so what must precede it is timed by the
//! clock and not counted in ticks.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use quorate_feed::FeedId;
use quorate_node::Cluster;
use tokio::time::{Instant, sleep, timeout_at};

use crate::feed::{Connections, RESTORING, TICK};
use crate::replica::{FEED_ELECTION_TIMEOUTS, VirtualHostReplica};
use crate::space::Space;
use crate::{blocking, calls, directory};

/// Connections are closed after this many election timeouts without a leader, so that their clients try
/// another member. Normally that is before a leader ends the feed, and gives their deliveries to others.
const LEADERLESS_ELECTION_TIMEOUTS: u32 = 5;

/// A feed stays open for this long after its last connection, so that short connections do not each open one.
const LINGER: Duration = Duration::from_secs(10);

/// How often entries that wait for a checkpoint ask again.
const PACING_INTERVAL: Duration = Duration::from_millis(5);

pub async fn run(cluster: Weak<Cluster>, host: Arc<VirtualHostReplica>, space: Arc<Space>) {
    loop {
        if host.feed.with(|_| ()).is_some() {
            let Some(cluster) = cluster.upgrade() else { return };
            Driver::new(cluster, &host, &space).run().await;
        }
        end_leftover(&host).await;
    }
}

/// Waits for a connection. Meanwhile it ends the feed that this member has given up, or that an earlier
/// process has left open. Its deliveries then return to their queues sooner than after the leader's timeout.
async fn end_leftover(host: &VirtualHostReplica) {
    let mut last: Option<(FeedId, Instant)> = None;
    loop {
        // In this order, the feed cannot be that of present connections.
        let leftover = host.own_feed();
        if host.feed.with(|_| ()).is_some() {
            return;
        }
        let Some(feed) = leftover else {
            host.feed.changed.notified().await;
            continue;
        };
        let pending = last.filter(|(ended, repeat_at)| *ended == feed && Instant::now() < *repeat_at);
        let (_, repeat_at) = *last.insert(pending.unwrap_or_else(|| {
            host.end_feed(feed);
            (feed, Instant::now() + host.replica.node.answer_timeout())
        }));
        _ = timeout_at(repeat_at, host.feed.changed.notified()).await;
    }
}

struct Driver<'a> {
    cluster: Arc<Cluster>,
    host: &'a Arc<VirtualHostReplica>,
    space: &'a Space,
    election_timeout: Duration,
    /// The round and the leader to which entries were last sent.
    leader: Option<(u64, u64)>,
    next_tick: Instant,
    last_report: Instant,
    leaderless_since: Option<Instant>,
    last_used: Instant,
    /// The feeds whose members were gone at the last report.
    orphans: Vec<FeedId>,
}

impl<'a> Driver<'a> {
    fn new(cluster: Arc<Cluster>, host: &'a Arc<VirtualHostReplica>, space: &'a Space) -> Self {
        Driver {
            election_timeout: Duration::from_millis(cluster.node.config.election_timeout_ms),
            cluster,
            host,
            space,
            leader: None,
            next_tick: Instant::now(),
            last_report: Instant::now(),
            leaderless_since: None,
            last_used: Instant::now(),
            orphans: Vec::new(),
        }
    }

    /// Returns when the feed is no longer in use.
    async fn run(mut self) {
        loop {
            self.tick_if_due();
            let leadership = &self.host.replica.leadership;
            let leader = leadership.leader().map(|leader| (leadership.round(), leader));
            let is_new = leader.is_some() && std::mem::replace(&mut self.leader, leader) != leader;
            let poll = |Connections { multiplexer, .. }: &mut Connections| {
                if is_new {
                    multiplexer.on_new_leader();
                }
                multiplexer.set_time(if self.host.can_use_safeguards() { self.host.now_ms() } else { 0 });
                multiplexer.poll()
            };
            let Some(entries) = self.host.feed.with(poll) else { return };
            self.propose(entries).await;
            _ = timeout_at(self.next_tick, self.host.feed.changed.notified()).await;
        }
    }

    async fn propose(&mut self, entries: Vec<Bytes>) {
        if entries.is_empty() {
            return;
        }
        let replica = &self.host.replica;
        let bytes = entries.iter().map(|entry| entry.len() as u64).sum();
        let space = self.space;
        let is_admitted = || {
            replica.unsaved_log.bytes() < space.allowance_bytes()
                && replica.unsaved.admit(bytes, replica.node.now_ms())
        };
        while !is_admitted() && !replica.is_stopping() && !replica.has_failed() {
            sleep(PACING_INTERVAL).await;
            self.tick_if_due();
        }
        replica.orderer().propose(entries);
    }

    fn tick_if_due(&mut self) {
        let now = Instant::now();
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK;
        let block_reason = match self.check(now) {
            Ok(block_reason) => block_reason,
            Err(why) => return self.host.feed.abandon(why),
        };
        self.host.raise_level();
        let open_feed = self.host.feed.with(|connections| {
            connections.multiplexer.tick();
            connections.set_block_reason(block_reason);
            if !connections.is_empty() {
                self.last_used = now;
            }
            connections.multiplexer.open_feed()
        });
        if let Some(feed) = open_feed.flatten().filter(|_| now - self.last_report >= self.election_timeout) {
            self.last_report = now;
            calls::report(&self.cluster, self.host, feed);
            self.end_orphans();
        }
        if now - self.last_used >= LINGER {
            self.host.feed.abandon_if("the feed is unused", Connections::is_empty);
        }
    }

    /// Ends the feeds of members that have closed their connections to all others, and have not come back for
    /// an election timeout. Only a member that has fallen silent gets the leader's longer timeout.
    fn end_orphans(&mut self) {
        let mut gone = self.host.read().map(|state| Vec::from_iter(state.feeds().open())).unwrap_or_default();
        let node = &self.cluster.node;
        let grace_ms = FEED_ELECTION_TIMEOUTS * node.config.election_timeout_ms;
        let is_other = |feed: &FeedId| feed.member.0 != self.cluster.member();
        gone.retain(|feed| is_other(feed) && !node.peers.detector().was_alive_within(feed.member, grace_ms));
        gone.retain(|_| self.host.has_leader());
        gone.iter().filter(|feed| self.orphans.contains(feed)).for_each(|feed| self.host.end_feed(*feed));
        self.orphans = gone;
    }

    /// Returns why publishers are blocked, or as an error why all connections must close.
    fn check(&mut self, now: Instant) -> Result<Option<&'static str>, &'static str> {
        let VirtualHostReplica { replica, name, .. } = &**self.host;
        let directory = self.cluster.directory();
        let entry = directory::find(&directory, name).filter(|entry| entry.id == replica.id);
        let entry = entry.ok_or("the virtual host has been deleted")?;
        self.leaderless_since = (!self.host.has_leader()).then(|| self.leaderless_since.unwrap_or(now));
        let timeout = LEADERLESS_ELECTION_TIMEOUTS * self.election_timeout;
        if self.leaderless_since.take_if(|since| now - *since >= timeout).is_some() {
            return Err("this member reaches no leader of the virtual host");
        }
        let state = self.host.read().filter(|_| !replica.is_withdrawn());
        let state = state.ok_or("this member's replica of the virtual host is out of service")?;
        if state.is_restoring() {
            return Err(RESTORING);
        }
        let usage = state.usage();
        drop(state);
        Ok(blocking::reason(&self.cluster, name, entry, usage))
    }
}
