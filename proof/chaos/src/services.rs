//! The clients. A new service implements [`Service`] with its [`Client`], and gets a line in [`create`].

mod cache;
pub mod keyspace;
mod objects;
mod queue;
mod topic;

use std::sync::Arc;

use serde_json::Value;

use self::cache::{Cache, ShardedCache};
use self::keyspace::Keyspace;
use self::objects::Objects;
use self::queue::Queue;
use self::topic::{Routing, Topic};
use crate::Result;
use crate::careless::Habit;
use crate::history::{Description, Entry, WriteId};
use crate::testbed::{Testbed, list};

/// A place in each partition, such as a revision or an offset. Only its service reads it; 0 is the start.
pub type Position = Vec<i64>;

/// Returns what has arrived and advances the position. On a silent stream it returns after a short wait.
pub type Stream = Box<dyn FnMut(&mut Position) -> Result<Vec<Entry>>>;

pub trait Service: Send + Sync {
    fn describe(&self) -> Description;

    /// Connects to a member, and logs in.
    fn connect(&self, member: usize) -> Result<Box<dyn Client>>;

    /// Returns the replicas of a group at which faults can be aimed, if the service shows its leader.
    fn placement(&self, _: &Testbed) -> Result<Option<Placement>> {
        Ok(None)
    }

    /// Starts a long administrative change, which the next fault interrupts.
    fn begin_change(&self, _: &Testbed) -> Result<()> {
        Ok(())
    }

    /// Waits for the end of that change.
    fn await_change(&self, _: &Testbed) -> Result<()> {
        Ok(())
    }

    /// Like `connect`, but the connection is certainly open.
    fn connect_idle(&self, member: usize) -> Result<Box<dyn Client>> {
        self.connect(member)
    }

    /// Stores the large data that careless clients ask for, and gives them their rights.
    fn store_bulk(&self, testbed: &Testbed) -> Result<()>;

    /// Acts as a careless client for a few seconds. `round` differs from call to call.
    fn misbehave(&self, habit: Habit, member: usize, round: u64) -> Result<()>;
}

/// A connection. It sends no request twice, and each within the testbed's timeout.
pub trait Client {
    /// Writes to every partition, in such a way that [`Client::contents`] would show a repetition.
    fn write(&mut self, id: WriteId) -> Result<Position>;

    /// Returns true if an acknowledged write is found.
    fn read(&mut self, id: WriteId, at: &Position) -> Result<bool>;

    /// Returns each write as often as it has taken effect.
    fn contents(&mut self) -> Result<Vec<Entry>>;

    fn follow(self: Box<Self>, _from: &Position) -> Result<Stream> {
        Err("the protocol has no streams".into())
    }
}

pub struct Placement {
    pub leader: usize,
    /// Never empty.
    pub followers: Vec<usize>,
}

impl Placement {
    fn new(leader: Option<usize>, replicas: impl Iterator<Item = usize>) -> Result<Option<Placement>> {
        let leader = leader.ok_or("a group has no leader")?;
        let followers = Vec::from_iter(replicas.filter(|&replica| replica != leader));
        if followers.is_empty() {
            return Err("a group has no follower".into());
        }
        Ok(Some(Placement { leader, followers }))
    }

    /// Reads a row of `keyspace list` or `cache list`.
    fn from_json(testbed: &Testbed, row: &Value) -> Result<Option<Placement>> {
        Placement::new(
            testbed.member(&row["leader"]),
            list(&row["replicas"]).filter_map(|id| testbed.member(id)),
        )
    }
}

/// Creates all that the clients use. A sweep aims at the first service that has a placement.
pub fn create(testbed: &Testbed) -> Result<Vec<Arc<dyn Service>>> {
    let [inline, blocks] = Objects::create(testbed)?;
    let pinned = Topic::create(testbed, "kafka-pinned", Routing::Pinned)?;
    let routed = Topic::create(testbed, "kafka-routed", Routing::ByMetadata)?;
    let cache = Cache::create(testbed)?;
    let mut services: Vec<Arc<dyn Service>> = vec![
        Arc::new(Keyspace::open(testbed, keyspace::DEFAULT)?),
        Arc::new(Keyspace::create_beside(testbed, &cache)?),
        Arc::new(inline),
        Arc::new(blocks),
        Arc::new(pinned),
        Arc::new(routed),
        Arc::new(cache),
        Arc::new(ShardedCache::create(testbed)?),
    ];
    if testbed.has_amqp {
        services.push(Arc::new(Queue::create(testbed)?));
    }
    Ok(services)
}

fn parse_entry(partition: usize, id: &[u8]) -> Result<Entry> {
    Ok(Entry { partition, id: str::from_utf8(id)?.parse()? })
}
