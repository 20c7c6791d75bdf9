//! A sharded cache behind the members' proxies. Each fault hits it while its number of shards changes.

use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_harness::Cluster;
use quorate_harness::redis::Redis;

use super::{Cache, call, increment};
use crate::careless::Habit;
use crate::history::{Description, Entry, Streaming, WriteId};
use crate::services::{Client, Position, Service};
use crate::testbed::{RECOVERY_TIMEOUT, Testbed};
use crate::{Result, retry};

/// The numbers of shards that the cache has in turn.
const SHARDS: [usize; 2] = [2, 4];

pub struct ShardedCache {
    cache: Cache,
    changes: AtomicUsize,
}

struct ProxyClient(Redis);

impl ShardedCache {
    pub fn create(testbed: &Testbed) -> Result<ShardedCache> {
        let port = |cluster: &Cluster, at| cluster.cache_port(at) - 1;
        let cache =
            Cache::create_with(testbed, "sharded", port, &format!(" --proxy --shards {}", SHARDS[0]))?;
        Ok(ShardedCache { cache, changes: AtomicUsize::new(0) })
    }

    fn resharding_command(&self) -> String {
        format!("cache set sharded --shards {}", SHARDS[self.changes.load(Ordering::Relaxed) % SHARDS.len()])
    }
}

impl Service for ShardedCache {
    fn describe(&self) -> Description {
        let groups = vec!["cache sharded".into()];
        Description { name: "redis-shards", groups, partitions: 1, streaming: Streaming::None }
    }

    fn connect(&self, member: usize) -> Result<Box<dyn Client>> {
        Ok(Box::new(ProxyClient(self.cache.log_in(member)?)))
    }

    fn begin_change(&self, testbed: &Testbed) -> Result<()> {
        self.changes.fetch_add(1, Ordering::Relaxed);
        testbed.operate(&format!("{} --no-wait", self.resharding_command())).map(drop)
    }

    fn await_change(&self, testbed: &Testbed) -> Result<()> {
        retry(RECOVERY_TIMEOUT, || testbed.ask(&self.resharding_command())).map(drop)
    }

    fn store_bulk(&self, testbed: &Testbed) -> Result<()> {
        self.cache.store_bulk(testbed)
    }

    fn misbehave(&self, habit: Habit, member: usize, round: u64) -> Result<()> {
        self.cache.misbehave(habit, member, round)
    }
}

impl Client for ProxyClient {
    fn write(&mut self, id: WriteId) -> Result<Position> {
        call(&mut self.0, &increment(id)).map(|_| Position::new())
    }

    fn read(&mut self, id: WriteId, at: &Position) -> Result<bool> {
        Client::read(&mut self.0, id, at)
    }

    fn contents(&mut self) -> Result<Vec<Entry>> {
        self.0.contents()
    }
}
