//! Runs the state machines of `quorate-resharding` for the caches whose first shard this member leads.
//!
//! Each request wakes a quiescent group. So after a successful round, a worker sends none until the cache's
//! [`Fingerprint`] changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_commands::ShardRole;
use quorate_commands::shard_steps::{Revision, ShardReply, ShardStep};
use quorate_kv::{Command, Directory, DirectoryChange, MigrationStep, ShardMap, ShardingChange};
use quorate_node::groups::GroupId;
use quorate_node::next_period;
use quorate_resharding::{Action, Next, Outcome, Resharder, Sharing};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::route::Route;
use crate::shared::Shared;

/// How often a member looks at the maps, and at which first shards it leads.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The interval while no cache has shards.
const UNSHARDED_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_INTERVAL: Duration = Duration::from_millis(25);

/// A change of the shared state is passed on before it is answered. This is for those that were interrupted.
const SHARING_INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Bounds the life of a difference that no fingerprint shows, such as an operator's change of a single shard.
const MAX_REST: Duration = Duration::from_secs(600);

type BeginSharing = fn(GroupId, GroupId) -> (Sharing, Next);

/// What this member knows of a cache without asking a shard.
#[derive(PartialEq)]
struct Fingerprint {
    map: ShardMap,
    /// The member and the round of each shard's leader. A recovery that sets a shard back changes them.
    leaders: Vec<(u64, u64)>,
    shared_revision: Revision,
}

impl Fingerprint {
    /// Returns `None` while the cache is being created or resharded, or a shard lacks a leader.
    fn of(shared: &Shared, cache: GroupId) -> Option<Fingerprint> {
        let directory = shared.cluster.directory();
        let is_complete = directory.cache_settings(cache).is_complete;
        let map = directory.shard_map(cache).filter(|map| is_complete && !map.is_resharding())?;
        let route = |shard: GroupId| shared.routes.read().get(&shard).cloned();
        let leader = |shard: &GroupId| route(*shard)?.leader().map(|claim| (claim.member, claim.round));
        Some(Fingerprint {
            map: map.clone(),
            leaders: map.shards.iter().map(leader).collect::<Option<_>>()?,
            shared_revision: route(cache)?.runner()?.figures().shared_revision?,
        })
    }
}

pub fn role_of(directory: &Directory, group: GroupId) -> ShardRole {
    let cache_bytes = directory.shard_map(directory.cache_of(group)).map_or(0, |map| map.memory_bytes);
    ShardRole { cache_bytes, is_further: directory.is_further_shard(group) }
}

fn shards_of(shared: &Shared, cache: GroupId) -> Vec<GroupId> {
    shared.cluster.directory().shard_map(cache).map(|map| map.shards.clone()).unwrap_or_default()
}

async fn ask(shared: &Arc<Shared>, shard: GroupId, step: ShardStep) -> Outcome {
    ShardReply::parse(&shared.execute(shard, step.request()).await.map_err(|error| error.0)?)
}

async fn change(shared: &Shared, cache: GroupId, step: MigrationStep) -> Outcome {
    let command = Command::Keyspace(DirectoryChange::Sharding(ShardingChange::Migrate { cache, step }));
    let applied = shared.cluster.propose(&command).await.map_err(|error| error.0.to_string())?;
    applied.outcome.map(|_| ShardReply::Done).map_err(|_| "it has refused the step".into())
}

async fn share_with(
    shared: Arc<Shared>,
    cache: GroupId,
    shard: GroupId,
    begin: BeginSharing,
) -> Result<(), String> {
    let mut failure = String::from("a shard has not answered in time");
    let attempts = async {
        while shards_of(&shared, cache).contains(&shard) {
            let (mut sharing, mut next) = begin(cache, shard);
            failure = loop {
                match next {
                    Next::Ask(group, step) => next = sharing.advance(ask(&shared, group, step).await),
                    Next::Done(Ok(())) => return,
                    Next::Done(Err(why)) => break why,
                }
            };
            sleep(CHECK_INTERVAL).await;
        }
    };
    let outcome = timeout(TIMEOUT, attempts).await;
    outcome.map_err(|_| failure)
}

/// Returns once all shards have the users, settings, scripts and functions that the first has now.
pub async fn share(shared: &Arc<Shared>, cache: GroupId) -> Result<(), String> {
    share_with_all(shared, cache, Sharing::begin).await
}

/// Brings a further shard up to date that this member has begun to lead. It declines clients until then, so
/// it cannot wait for the next round of the first shard's leader.
pub fn catch_up(shared: &Arc<Shared>, route: &Route) {
    let cache = shared.cluster.directory().cache_of(route.group);
    if cache != route.group {
        let sharing = share_with(Arc::clone(shared), cache, route.group, Sharing::begin_comparing);
        shared.threads().get(route.home).spawn(sharing);
    }
}

async fn share_with_all(shared: &Arc<Shared>, cache: GroupId, begin: BeginSharing) -> Result<(), String> {
    let mut tasks = JoinSet::new();
    for shard in shards_of(shared, cache).into_iter().skip(1) {
        tasks.spawn_on(share_with(Arc::clone(shared), cache, shard, begin), &shared.cluster.node.runtime);
    }
    let mut outcome = Ok(());
    while let Some(ended) = tasks.join_next().await {
        outcome = outcome.and(ended.unwrap_or_else(|_| Err("the member stops".into())));
    }
    outcome
}

/// Returns once all shards serve their slots, and have the shared state.
pub async fn prepare(shared: &Arc<Shared>, cache: GroupId) -> Result<(), String> {
    share(shared, cache).await?;
    let assigned = async {
        for shard in shards_of(shared, cache) {
            let request = Bytes::from_static(b"*2\r\n$5\r\nSHARD\r\n$5\r\nREADY\r\n");
            while shards_of(shared, cache).contains(&shard)
                && !shared.execute(shard, request.clone()).await.is_ok_and(|reply| reply == ":1\r\n")
            {
                sleep(RETRY_INTERVAL).await;
            }
        }
    };
    timeout(TIMEOUT, assigned).await.map_err(|_| "not all shards of the cache have a leader".into())
}

/// Waits for some time, or for a new map that ends the pause. Returns false if the worker must end.
async fn pause(
    maps: &mut watch::Receiver<ShardMap>,
    duration: Duration,
    is_ended_by: impl Fn(&ShardMap) -> bool,
) -> bool {
    let changed = async { while maps.changed().await.is_ok() && !is_ended_by(&maps.borrow()) {} };
    _ = timeout(duration, changed).await;
    maps.has_changed().is_ok()
}

/// Waits while the cache has the fingerprint that it had before a successful round. Returns false if the
/// worker must end.
async fn rest(
    shared: &Shared,
    cache: GroupId,
    maps: &mut watch::Receiver<ShardMap>,
    settled: Option<Fingerprint>,
) -> bool {
    let begun = Instant::now();
    while settled.is_some() && begun.elapsed() < MAX_REST && Fingerprint::of(shared, cache) == settled {
        if !pause(maps, SHARING_INTERVAL, |_| true).await {
            return false;
        }
    }
    true
}

async fn keep_sharing(shared: Arc<Shared>, cache: GroupId, mut maps: watch::Receiver<ShardMap>) {
    let mut has_failed = false;
    let mut begin: BeginSharing = Sharing::begin_comparing;
    loop {
        let shards = shards_of(&shared, cache);
        let before = Fingerprint::of(&shared, cache);
        let outcome = share_with_all(&shared, cache, begin).await;
        if outcome.is_ok() {
            begin = Sharing::begin;
        }
        if !std::mem::replace(&mut has_failed, outcome.is_err())
            && let Err(why) = outcome
        {
            tracing::warn!(group = cache, why, "a shard may lack its cache's newest users and settings");
        }
        let settled = before.filter(|_| !has_failed);
        if !pause(&mut maps, SHARING_INTERVAL, |map| map.shards != shards).await
            || !rest(&shared, cache, &mut maps, settled).await
        {
            return;
        }
    }
}

async fn keep_resharding(shared: Arc<Shared>, cache: GroupId, mut maps: watch::Receiver<ShardMap>) {
    let mut resharder = Resharder::default();
    let mut outcome = Ok(ShardReply::Done);
    let mut before = Fingerprint::of(&shared, cache);
    loop {
        let Some(map) = shared.cluster.directory().shard_map(cache).cloned() else { return };
        outcome = match resharder.advance(&map, outcome) {
            Action::Ask(shard, step) => ask(&shared, shard, step).await,
            Action::Change(step) => change(&shared, cache, step).await,
            Action::Wait(ms) => {
                let stall = if map.is_resharding() { resharder.stall() } else { "" };
                let is_noted = *shared.route(cache).stall.lock() == stall;
                if !is_noted {
                    _ = ask(&shared, cache, ShardStep::NoteStall(stall.into())).await;
                }
                let settled = before.filter(|_| !resharder.is_failing());
                if !pause(&mut maps, Duration::from_millis(ms), |new| *new != map).await
                    || !rest(&shared, cache, &mut maps, settled).await
                {
                    return;
                }
                before = Fingerprint::of(&shared, cache);
                Ok(ShardReply::Done)
            }
        };
    }
}

impl Shared {
    /// Starts and ends the workers. One that is no longer wanted first completes its round.
    pub async fn supervise_shards(self: Arc<Self>) {
        let mut running: BTreeMap<GroupId, watch::Sender<ShardMap>> = BTreeMap::new();
        let mut workers = JoinSet::new();
        loop {
            let has_shards = !self.cluster.directory().sharding().maps.is_empty();
            next_period(if has_shards { CHECK_INTERVAL } else { UNSHARDED_INTERVAL }).await;
            let directory = self.cluster.directory();
            let mut earlier = std::mem::take(&mut running);
            for (&cache, map) in &directory.sharding().maps {
                if !self.cluster.leads(cache) || directory.is_trashed(cache) {
                    continue;
                }
                let sender = earlier.remove(&cache).unwrap_or_else(|| {
                    let (sender, maps) = watch::channel(map.clone());
                    workers.spawn(keep_sharing(Arc::clone(&self), cache, maps.clone()));
                    workers.spawn(keep_resharding(Arc::clone(&self), cache, maps));
                    sender
                });
                if *sender.borrow() != *map {
                    sender.send_replace(map.clone());
                }
                running.insert(cache, sender);
            }
            while workers.try_join_next().is_some() {}
        }
    }
}
