//! Kafka's protocol: a record for every partition, a request for their ends, and a consumer.
//!
//! The producer is not idempotent, so a batch that the cluster passes on twice appears twice.

mod careless;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_harness::Cluster;
use quorate_harness::dial::Dialer;
use quorate_harness::kafka::{self, Connection};
use quorate_kafka::Code;
use quorate_kafka::messages::{Request, fetch, list_offsets, metadata, produce};

use super::{Client, Placement, Position, Service, Stream, parse_entry};
use crate::Result;
use crate::careless::Habit;
use crate::history::{Description, Entry, Streaming, WriteId};
use crate::testbed::{PASSWORD, Testbed, USER, list};

const PARTITIONS: usize = 4;

#[derive(Clone, Copy)]
pub enum Routing {
    /// All requests go to the client's member, as behind a load balancer.
    Pinned,
    /// Requests go to the leaders that the client's member names. It is asked again after an error.
    ByMetadata,
}

#[derive(Clone)]
pub struct Topic {
    name: &'static str,
    routing: Routing,
    shards: Vec<String>,
    fetch_interval: Duration,
    dialers: Vec<Dialer>,
}

impl Topic {
    pub fn create(testbed: &Testbed, name: &'static str, routing: Routing) -> Result<Topic> {
        testbed.grant_acl(&format!("topic/{name}"))?;
        testbed.operate(&format!("topic create {name} --partitions {PARTITIONS}"))?;
        let shown = testbed.operate(&format!("topic show {name}"))?;
        let shards = list(&shown["partitions"]).map(|row| format!("shard {}", row["shard"])).collect();
        Ok(Topic {
            name,
            routing,
            shards,
            fetch_interval: 2 * testbed.interval,
            dialers: testbed.dialers(Cluster::kafka_port),
        })
    }

    fn log_in(&self, member: usize) -> Result<Connection> {
        let mut connection = Connection::dial(&self.dialers[member])?;
        match connection.log_in(USER, PASSWORD)? {
            Code::NONE => Ok(connection),
            code => Err(format!("login: {code:?}").into()),
        }
    }

    /// Returns the leader of each partition, by the metadata of a member.
    fn leaders(&self, member: usize) -> Result<Vec<usize>> {
        let topics = Some(vec![metadata::RequestTopic { topic_id: 0, name: Some(self.name.into()) }]);
        let request = metadata::Request { topics, allow_auto_topic_creation: false, ..Default::default() };
        let response = self.log_in(member)?.call(12, &request)?;
        let leader = |index: usize| {
            let partition = response.topics.first()?.partitions.iter().find(|it| it.index == index as i32)?;
            let broker = response.brokers.iter().find(|broker| broker.node_id == partition.leader_id)?;
            self.dialers.iter().position(|dialer| i32::from(dialer.address.port()) == broker.port)
        };
        let unknown = |index| format!("the metadata has no leader of partition {index}").into();
        (0..PARTITIONS).map(|index| leader(index).ok_or_else(|| unknown(index))).collect()
    }
}

impl Service for Topic {
    fn describe(&self) -> Description {
        Description {
            name: self.name,
            groups: self.shards.clone(),
            partitions: PARTITIONS,
            streaming: Streaming::Resuming,
        }
    }

    fn store_bulk(&self, testbed: &Testbed) -> Result<()> {
        careless::store_bulk(self, testbed)
    }

    fn misbehave(&self, habit: Habit, member: usize, round: u64) -> Result<()> {
        careless::misbehave(self, habit, member, round)
    }

    fn connect(&self, member: usize) -> Result<Box<dyn Client>> {
        let leaders = match self.routing {
            Routing::Pinned => vec![member; PARTITIONS],
            Routing::ByMetadata => self.leaders(member)?,
        };
        let mut partitions = BTreeMap::<usize, Vec<i32>>::new();
        (0..).zip(leaders).for_each(|(index, leader)| partitions.entry(leader).or_default().push(index));
        let mut brokers = Vec::new();
        for (member, partitions) in partitions {
            let connection = self.log_in(member).map_err(|error| format!("broker m{member}: {error}"))?;
            brokers.push(Broker { member, connection, partitions });
        }
        Ok(Box::new(Brokers { topic: self.name, fetch_interval: self.fetch_interval, brokers }))
    }

    /// Returns the placement of the first partition.
    fn placement(&self, testbed: &Testbed) -> Result<Option<Placement>> {
        let shown = testbed.ask(&format!("topic show {}", self.name))?;
        let replicas = list(&shown["partitions"][0]["replicas"]).filter_map(|id| testbed.member(id));
        Placement::new(self.leaders(0)?.first().copied(), replicas)
    }
}

struct Broker {
    member: usize,
    connection: Connection,
    partitions: Vec<i32>,
}

impl Broker {
    fn call<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response> {
        let response = self.connection.call(version, request);
        response.map_err(|error| format!("{} at m{}: {error}", R::API.name, self.member).into())
    }

    fn check(&self, index: i32, code: Code) -> Result<usize> {
        match code {
            Code::NONE => Ok(index as usize),
            _ => Err(format!("partition {index} at m{}: {code:?}", self.member).into()),
        }
    }

    /// Replaces the only partition of a request by those of this broker.
    fn spread<P: Clone>(&self, partitions: &mut Vec<P>, adapt: impl Fn(i32, P) -> P) {
        *partitions = self.partitions.iter().map(|&index| adapt(index, partitions[0].clone())).collect();
    }
}

struct Brokers {
    topic: &'static str,
    fetch_interval: Duration,
    brokers: Vec<Broker>,
}

impl Brokers {
    fn ends(&mut self) -> Result<Position> {
        let mut ends = vec![0; PARTITIONS];
        for broker in &mut self.brokers {
            let mut request = kafka::listing(self.topic, 0, kafka::LATEST);
            broker.spread(&mut request.topics[0].partitions, |index, it| list_offsets::RequestPartition {
                index,
                ..it
            });
            for answer in broker.call(7, &request)?.topics.iter().flat_map(|topic| &topic.partitions) {
                ends[broker.check(answer.index, answer.error)?] = answer.offset;
            }
        }
        Ok(ends)
    }

    /// Fetches once from every broker. After an error, the position is unchanged.
    fn fetch(&mut self, position: &mut Position) -> Result<Vec<Entry>> {
        let mut next = position.clone();
        let mut entries = Vec::new();
        for broker in &mut self.brokers {
            let mut request = kafka::fetching(self.topic, 0, 0);
            broker.spread(&mut request.topics[0].partitions, |index, it| fetch::RequestPartition {
                index,
                fetch_offset: position[index as usize],
                ..it
            });
            for answer in broker.call(12, &request)?.topics.iter().flat_map(|topic| &topic.partitions) {
                let partition = broker.check(answer.index, answer.error)?;
                let records = kafka::open(&answer.records.0.concat());
                for record in records.iter().filter(|record| record.offset >= position[partition]) {
                    entries.push(parse_entry(partition, &record.value)?);
                    next[partition] = record.offset + 1;
                }
            }
        }
        *position = next;
        Ok(entries)
    }
}

impl Client for Brokers {
    fn write(&mut self, id: WriteId) -> Result<Position> {
        let mut offsets = vec![0; PARTITIONS];
        for broker in &mut self.brokers {
            let mut request = kafka::production(self.topic, 0, kafka::batch(&[id.to_string()], 0, None));
            broker.spread(&mut request.topics[0].partitions, |index, it| produce::RequestPartition {
                index,
                ..it
            });
            for answer in broker.call(12, &request)?.topics.iter().flat_map(|topic| &topic.partitions) {
                offsets[broker.check(answer.index, answer.error)?] = answer.base_offset;
            }
        }
        Ok(offsets)
    }

    fn read(&mut self, _: WriteId, at: &Position) -> Result<bool> {
        Ok(self.ends()?.iter().zip(at).all(|(end, offset)| end > offset))
    }

    fn contents(&mut self) -> Result<Vec<Entry>> {
        let ends = self.ends()?;
        let mut position = vec![0; PARTITIONS];
        let mut entries = Vec::new();
        while position.iter().zip(&ends).any(|(next, end)| next < end) {
            let fetched = self.fetch(&mut position)?;
            if fetched.is_empty() {
                return Err(format!("no records come between the offsets {position:?} and {ends:?}").into());
            }
            entries.extend(fetched);
        }
        Ok(entries)
    }

    fn follow(mut self: Box<Self>, from: &Position) -> Result<Stream> {
        // A consumer that can never fetch must count as refused, and not as a stream that keeps ending.
        self.fetch(&mut from.clone())?;
        Ok(Box::new(move |position| {
            std::thread::sleep(self.fetch_interval);
            self.fetch(position)
        }))
    }
}
