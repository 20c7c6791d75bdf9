//! Runs the state machines of `quorate-resharding` for the caches whose first shard this member leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::ShardRole;
use quorate_commands::shard_steps::{ShardReply, ShardStep};
use quorate_kv::{Command, Directory, DirectoryChange, MigrationStep, ShardMap, ShardingChange};
use quorate_node::groups::GroupId;
use quorate_resharding::{Action, Next, Outcome, Resharder, Sharing};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::shared::Shared;

/// How often a member looks at the maps, and at which first shards it leads.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_millis(25);

/// A change of the shared state is passed on before it is answered. This is for those that were interrupted.
const SHARING_INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);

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

async fn share_with(shared: Arc<Shared>, cache: GroupId, shard: GroupId) -> Result<(), String> {
    let mut failure = String::from("a shard has not answered in time");
    let attempts = async {
        while shards_of(&shared, cache).contains(&shard) {
            let (mut sharing, mut next) = Sharing::begin(cache, shard);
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
    let mut tasks = JoinSet::new();
    for shard in shards_of(shared, cache).into_iter().skip(1) {
        tasks.spawn_on(share_with(Arc::clone(shared), cache, shard), &shared.cluster.node.runtime);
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

/// Waits for some time, or until the map is another than `known`. Returns false if the worker must end.
async fn pause(maps: &mut watch::Receiver<ShardMap>, known: &ShardMap, duration: Duration) -> bool {
    let changed = async { while maps.changed().await.is_ok() && *maps.borrow() == *known {} };
    _ = timeout(duration, changed).await;
    maps.has_changed().is_ok()
}

async fn keep_sharing(shared: Arc<Shared>, cache: GroupId, mut maps: watch::Receiver<ShardMap>) {
    let mut has_failed = false;
    loop {
        let known = maps.borrow().clone();
        let outcome = share(&shared, cache).await;
        if !std::mem::replace(&mut has_failed, outcome.is_err())
            && let Err(why) = outcome
        {
            tracing::warn!(group = cache, why, "a shard may lack its cache's newest users and settings");
        }
        if !pause(&mut maps, &known, SHARING_INTERVAL).await {
            return;
        }
    }
}

async fn keep_resharding(shared: Arc<Shared>, cache: GroupId, mut maps: watch::Receiver<ShardMap>) {
    let mut resharder = Resharder::default();
    let mut outcome = Ok(ShardReply::Done);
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
                if !pause(&mut maps, &map, Duration::from_millis(ms)).await {
                    return;
                }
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
            sleep(CHECK_INTERVAL).await;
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
