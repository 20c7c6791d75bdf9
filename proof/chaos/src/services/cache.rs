//! Redis's protocol: a transaction that increments a new field and publishes its name, and a subscription.

mod careless;
mod sharded;

use std::io::ErrorKind;

use quorate_harness::Cluster;
use quorate_harness::dial::Dialer;
use quorate_harness::redis::{Redis, text};
use quorate_resp::Frame;

pub use self::sharded::ShardedCache;
use super::{Client, Placement, Position, Service, Stream, parse_entry};
use crate::careless::Habit;
use crate::history::{Description, Entry, Streaming, WriteId};
use crate::testbed::Testbed;
use crate::{POLL_INTERVAL, Result};

/// The writes are spread over this many hashes, so that none grows large.
const HASHES: u64 = 61;

pub struct Cache {
    dialers: Vec<Dialer>,
    password: String,
}

impl Cache {
    pub fn create(testbed: &Testbed) -> Result<Cache> {
        Cache::create_with(testbed, "chaos", Cluster::cache_port, "")
    }

    /// Each of the `flags` follows a space.
    fn create_with(
        testbed: &Testbed,
        name: &str,
        port: fn(&Cluster, usize) -> u16,
        flags: &str,
    ) -> Result<Cache> {
        let first_port = port(&testbed.cluster, 0);
        testbed.operate(&format!("cache create {name} --memory 64MB --port {first_port}{flags}"))?;
        // Unlike the creation, this can be repeated if its answer is lost.
        let answer = testbed.operate(&format!("cache set {name} --new-password"))?;
        let password = answer["password"].as_str().ok_or("the cache has no password")?.to_owned();
        Ok(Cache { dialers: testbed.dialers(port), password })
    }

    fn log_in(&self, member: usize) -> Result<Redis> {
        let mut redis = Redis::dial(&self.dialers[member])?;
        call(&mut redis, &format!("AUTH {}", self.password))?;
        Ok(redis)
    }
}

impl Service for Cache {
    fn describe(&self) -> Description {
        Description {
            name: "redis",
            groups: vec!["cache chaos".into()],
            partitions: 1,
            streaming: Streaming::Live,
        }
    }

    fn store_bulk(&self, _: &Testbed) -> Result<()> {
        careless::store_bulk(self)
    }

    fn misbehave(&self, habit: Habit, member: usize, round: u64) -> Result<()> {
        careless::misbehave(self, habit, member, round)
    }

    fn connect(&self, member: usize) -> Result<Box<dyn Client>> {
        Ok(Box::new(self.log_in(member)?))
    }

    fn placement(&self, testbed: &Testbed) -> Result<Option<Placement>> {
        Placement::from_json(testbed, &testbed.ask("cache list")?["caches"][0])
    }
}

impl Client for Redis {
    fn write(&mut self, id: WriteId) -> Result<Position> {
        call(self, "MULTI")?;
        call(self, &increment(id))?;
        call(self, &format!("PUBLISH writes {id}"))?;
        match elements(call(self, "EXEC")?)?.as_slice() {
            [Frame::Integer(_), Frame::Integer(_)] => Ok(Position::new()),
            replies => Err(Vec::from_iter(replies.iter().map(text)).join(", ").into()),
        }
    }

    fn read(&mut self, id: WriteId, _: &Position) -> Result<bool> {
        Ok(matches!(call(self, &format!("HGET writes:{} {id}", id % HASHES))?, Frame::Bulk(_)))
    }

    fn contents(&mut self) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for hash in 0..HASHES {
            for [id, count] in elements(call(self, &format!("HGETALL writes:{hash}"))?)?.as_chunks().0 {
                entries
                    .extend(std::iter::repeat_n(parse_entry(0, text(id).as_bytes())?, text(count).parse()?));
            }
        }
        Ok(entries)
    }

    fn follow(mut self: Box<Self>, _: &Position) -> Result<Stream> {
        call(&mut self, "SUBSCRIBE writes")?;
        self.socket.set_read_timeout(Some(POLL_INTERVAL))?;
        Ok(Box::new(move |_| match self.receive_frame() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(Vec::new()),
            message => match elements(message?)?.as_slice() {
                [_, _, Frame::Bulk(id)] => Ok(vec![parse_entry(0, id)?]),
                other => Err(format!("not a message: {other:?}").into()),
            },
        }))
    }
}

fn increment(id: WriteId) -> String {
    format!("HINCRBY writes:{} {id} 1", id % HASHES)
}

fn call(redis: &mut Redis, line: &str) -> Result<Frame> {
    redis.send(line)?;
    match redis.receive_frame()? {
        error @ Frame::Error(_) => Err(text(&error).into()),
        reply => Ok(reply),
    }
}

fn elements(reply: Frame) -> Result<Vec<Frame>> {
    match reply {
        Frame::Array(elements) => Ok(elements),
        other => Err(text(&other).into()),
    }
}
