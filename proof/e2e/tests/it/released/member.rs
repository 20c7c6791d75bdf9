//! A client of all four services at one member, which writes entries and checks that none is lost.
//!
//! An *entry* is a name that is stored in every service: as a key of two keyspaces, as two objects, as a
//! record with a committed offset behind it, and in a sorted set. Every write is idempotent, so it is
//! repeated until it is acknowledged. A read is repeated only after an error, never after a wrong answer.

use std::time::{Duration, Instant};

use quorate_harness::amqp::Amqp;
use quorate_harness::s3::{self, Failure, Request, Response};
use quorate_harness::{Cluster, TIMEOUT};
use quorate_kafka::Code;
use quorate_resp::Frame;
use serde_json::{Value, json};

use super::levels;
use crate::caches::client::{Redis, text};
use crate::common::run;
use crate::files::store::{INLINE_BYTES, content};
use crate::topics::client as kafka;

pub const KEY_ID: &str = "releasedkey";
pub const SECRET: &str = "released-secret-0123456789";
pub const ENCRYPTION: &str = "x-amz-server-side-encryption";

const KEYSPACES: [&str; 2] = ["default", "tenant"];

/// The sizes of an entry's objects. The first is stored in its record, and the second in a block.
const OBJECT_BYTES: [usize; 2] = [100, INLINE_BYTES + 1];

pub struct Member {
    pub client_port: u16,
    pub s3_port: u16,
    pub kafka_port: u16,
    pub cache_port: u16,
    pub amqp_port: u16,
}

impl Member {
    pub fn of(cluster: &Cluster, at: usize) -> Member {
        Member {
            client_port: cluster.client_port(at),
            s3_port: cluster.s3_port(at),
            kafka_port: cluster.kafka_port(at),
            cache_port: cluster.cache_port(at),
            amqp_port: cluster.amqp_port(at),
        }
    }

    /// Repeats a command of the current build until it succeeds, and returns its output.
    pub fn command(&self, words: &[&str]) -> String {
        let endpoint = format!("--endpoints=127.0.0.1:{}", self.client_port);
        retry(|| match run(&[words, &[endpoint.as_str()]].concat()) {
            output if output.status.success() => Ok(String::from_utf8(output.stdout).expect("text")),
            output => Err(format!("{words:?}: {output:?}")),
        })
    }

    pub fn await_level(&self, level: u32) {
        retry(|| match self.command(&["upgrade"]) {
            table if levels(&table) == [level] => Ok(()),
            table => Err(format!("not at level {level}: {table}")),
        });
    }

    /// Returns the first answer that is not a transient failure, even if it is a refusal.
    pub fn s3(&self, request: &Request) -> Response {
        retry(|| match s3::Client::new(self.s3_port, KEY_ID, SECRET).send(request) {
            Err(failure) if failure.is_transient() => Err(failure.to_string()),
            Err(Failure::Refused(answer)) => Ok(answer),
            result => result.map_err(|failure| failure.to_string()),
        })
    }

    pub fn s3_ok(&self, request: &Request) -> Response {
        let answer = self.s3(request);
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer
    }

    pub fn kafka(&self) -> kafka::Client {
        kafka::Client::new(vec![self.kafka_port])
    }

    pub fn amqp(&self) -> Amqp {
        retry(|| Amqp::connect(self.amqp_port).map_err(|failure| failure.to_string()))
    }

    pub fn redis(&self, line: &str) -> Value {
        redis(self.cache_port, line)
    }
}

/// Repeats a request to a cache until its reply is not an error. It follows a redirection to another shard.
pub fn redis(port: u16, line: &str) -> Value {
    let call = |port| {
        let mut redis = Redis::connect(port)?;
        redis.send(line)?;
        redis.receive_frame()
    };
    let moved_to = |reply: &Frame| text(reply).strip_prefix("-MOVED ")?.rsplit_once(':')?.1.parse().ok();
    retry(|| match call(port).and_then(|reply| moved_to(&reply).map_or(Ok(reply), call)) {
        Ok(error @ Frame::Error(_)) => Err(format!("{line}: {}", text(&error))),
        Ok(reply) => Ok(to_json(&reply)),
        Err(error) => Err(format!("{line}: {error}")),
    })
}

fn retry<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let begun = Instant::now();
    loop {
        match attempt() {
            Ok(answer) => return answer,
            Err(why) => assert!(begun.elapsed() < TIMEOUT, "{why}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn to_json(frame: &Frame) -> Value {
    match frame {
        Frame::Array(items) => items.iter().map(to_json).collect(),
        Frame::Integer(number) => json!(number),
        other => json!(text(other)),
    }
}

/// The acknowledged entries of a cluster that has the keyspace `tenant`, the bucket `locked`, the topic
/// `plain`, a cache and a master key.
pub struct Entries {
    names: Vec<String>,
    producer: kafka::Producer,
    first_offset: i64,
}

impl Entries {
    pub fn new(member: &Member) -> Entries {
        let mut client = member.kafka();
        let first_offset = client.offset("plain", 0, kafka::LATEST).expect("the end");
        Entries { names: Vec::new(), producer: client.producer("plain", 0), first_offset }
    }

    fn end_offset(&self) -> i64 {
        self.first_offset + self.names.len() as i64
    }

    pub fn add(&mut self, member: &Member) {
        let name = format!("entry-{:05}", self.names.len());
        for keyspace in KEYSPACES {
            member.command(&["put", &name, keyspace, "--keyspace", keyspace]);
        }
        for size in OBJECT_BYTES {
            let put = Request::new("PUT", &format!("/locked/{name}-{size}"));
            let is_encrypted = self.names.len() % 2 == 1;
            let put = if is_encrypted { put.header(ENCRYPTION, "AES256") } else { put };
            member.s3_ok(&put.body(&content(&name, size)));
        }
        let mut client = member.kafka();
        assert_eq!(self.producer.send(&mut client, &[&name]), self.end_offset());
        assert_eq!(client.commit("entries", "plain", 0, self.end_offset() + 1), Code::NONE);
        member.redis(&format!("ZADD entries 0 {name}"));
        self.names.push(name);
    }

    pub fn assert_served_by(&self, member: &Member) {
        for keyspace in KEYSPACES {
            let expected = String::from_iter(self.names.iter().map(|name| format!("{name}\n{keyspace}\n")));
            assert_eq!(member.command(&["get", "entry-", "--prefix", "--keyspace", keyspace]), expected);
        }
        for name in &self.names {
            for size in OBJECT_BYTES {
                let path = format!("/locked/{name}-{size}");
                assert!(member.s3_ok(&Request::new("GET", &path)).body == content(name, size), "{path}");
            }
        }
        let mut client = member.kafka();
        assert_eq!(client.offset("plain", 0, kafka::LATEST), Ok(self.end_offset()));
        let records = client.fetch_from("plain", 0, self.first_offset);
        assert_eq!(Vec::from_iter(records.iter().map(|it| String::from_utf8_lossy(&it.value))), self.names);
        assert_eq!(client.committed("entries", "plain", 0), self.end_offset());
        assert_eq!(member.redis("ZRANGE entries 0 -1"), json!(self.names));
    }
}
