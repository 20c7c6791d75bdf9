//! A small blocking Kafka client. It ignores the advertised brokers, since every member serves every call.
//!
//! [`Connection`] sends each request once. [`Client`] retries as Kafka's clients do, and panics after
//! [`TIMEOUT`].

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_kafka::Code;
use quorate_kafka::messages::{
    Request, create_topics, delete_topics, fetch, init_producer_id, list_offsets, metadata, offset_commit,
    offset_fetch, produce, sasl_authenticate, sasl_handshake,
};
use quorate_kafka::records::{self, Record, Sequence};
use quorate_kafka::wire::{Reader, Records, Writer};
pub use quorate_scram::Mechanism;
use quorate_streams::batch::Header;
use rustls::ClientConnection;

use crate::TIMEOUT;
use crate::dial::{Dialer, stream};

/// The special timestamps with which `ListOffsets` asks for a partition's start offset and end offset.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;

/// The error codes after which a request is retried.
pub const RETRIABLE: [Code; 9] = [
    Code::NOT_ENOUGH_REPLICAS,
    Code::CONCURRENT_TRANSACTIONS,
    Code::LEADER_NOT_AVAILABLE,
    Code::NOT_LEADER_OR_FOLLOWER,
    Code::REQUEST_TIMED_OUT,
    Code::COORDINATOR_LOAD_IN_PROGRESS,
    Code::COORDINATOR_NOT_AVAILABLE,
    Code::NOT_COORDINATOR,
    Code::KAFKA_STORAGE_ERROR,
];

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

pub struct Connection {
    pub socket: TcpStream,
    tls: Option<ClientConnection>,
    correlation_id: i32,
}

impl Connection {
    pub fn open(port: u16) -> io::Result<Connection> {
        Connection::dial(&Dialer::loopback(port))
    }

    pub fn dial(dialer: &Dialer) -> io::Result<Connection> {
        let (socket, tls) = dialer.dial()?;
        Ok(Connection { socket, tls, correlation_id: 0 })
    }

    /// Sends a request and waits for its response. Panics if the response cannot be decoded.
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        self.send(version, request)?;
        let (correlation_id, response) = Reader::response::<R>(self.read_frame()?, version)
            .unwrap_or_else(|error| panic!("{} in version {version}: {error}", R::API.name));
        assert_eq!(correlation_id, self.correlation_id);
        Ok(response)
    }

    pub fn send<R: Request>(&mut self, version: i16, request: &R) -> io::Result<()> {
        self.correlation_id += 1;
        let frame = Writer::request(version, self.correlation_id, "tests", request);
        stream(&mut self.socket, &mut self.tls).write_all(&frame.pieces.concat())
    }

    /// Reads one message, and returns it without its length prefix.
    pub fn read_frame(&mut self) -> io::Result<Bytes> {
        let mut length = [0; 4];
        stream(&mut self.socket, &mut self.tls).read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream(&mut self.socket, &mut self.tls).read_exact(&mut frame)?;
        Ok(frame.into())
    }

    /// Logs in with SCRAM, and checks the server's signature.
    pub fn log_in_with(&mut self, mechanism: Mechanism, user: &str, password: &str) -> io::Result<Code> {
        let handshake = sasl_handshake::Request { mechanism: mechanism.name().into() };
        assert_eq!(self.call(1, &handshake)?.error, Code::NONE);
        let mut client = quorate_scram::Client::new(mechanism, user, password).map_err(io::Error::other)?;
        let mut send = |token: String| self.call(2, &sasl_authenticate::Request { auth_bytes: token.into() });
        let challenge = send(client.first())?;
        let answer = send(client.respond(&challenge.auth_bytes).map_err(io::Error::other)?)?;
        if answer.error == Code::NONE {
            client.finish(&answer.auth_bytes).map_err(io::Error::other)?;
        }
        Ok(answer.error)
    }

    /// Logs in with SASL/PLAIN.
    pub fn log_in(&mut self, user: &str, password: &str) -> io::Result<Code> {
        assert_eq!(self.call(1, &sasl_handshake::Request { mechanism: "PLAIN".into() })?.error, Code::NONE);
        let auth_bytes = format!("\0{user}\0{password}").into();
        Ok(self.call(2, &sasl_authenticate::Request { auth_bytes })?.error)
    }
}

/// A record that was fetched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<Vec<u8>>,
    pub value: Vec<u8>,
}

pub struct Client {
    /// The members' Kafka ports. Requests go to the first one.
    ports: Vec<u16>,
    connection: Option<Connection>,
    login: Option<(String, String)>,
}

impl Client {
    pub fn new(ports: Vec<u16>) -> Client {
        Client { ports, connection: None, login: None }
    }

    /// Returns a client that logs in with these credentials whenever it connects.
    pub fn with_login(self, user: &str, password: &str) -> Client {
        Client { connection: None, login: Some((user.into(), password.into())), ..self }
    }

    /// Sends a request once. After a failure, the next request goes to the next member.
    pub fn try_call<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        let answer = self.connect().and_then(|connection| connection.call(version, request));
        if answer.is_err() {
            self.connection = None;
            self.ports.rotate_left(1);
        }
        answer
    }

    fn connect(&mut self) -> io::Result<&mut Connection> {
        if let Some(connection) = self.connection.take() {
            return Ok(self.connection.insert(connection));
        }
        let mut connection = Connection::open(self.ports[0])?;
        if let Some((user, password)) = &self.login {
            assert_eq!(connection.log_in(user, password)?, Code::NONE, "{user} cannot log in");
        }
        Ok(self.connection.insert(connection))
    }

    /// Repeats a request until a member answers it.
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.retry(version, request, |_| Code::NONE)
    }

    /// Repeats a request until it gets an answer whose `code` is not in [`RETRIABLE`].
    pub fn retry<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> Code,
    ) -> R::Response {
        let begun = Instant::now();
        loop {
            let failure = match self.try_call(version, request) {
                Ok(response) if !RETRIABLE.contains(&code(&response)) => return response,
                Ok(response) => format!("{:?}", code(&response)),
                Err(error) => error.to_string(),
            };
            assert!(begun.elapsed() < TIMEOUT, "{} keeps failing: {failure}", R::API.name);
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Creates a topic, and returns its id. The topic may exist already, because the request is retried if
    /// its answer is lost.
    pub fn create_topic(&mut self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> u128 {
        let response = self.retry(7, &creation(name, partitions, settings), |it| it.topics[0].error);
        assert!(matches!(response.topics[0].error, Code::NONE | Code::TOPIC_ALREADY_EXISTS), "{response:?}");
        self.metadata(name).topics[0].topic_id
    }

    pub fn delete_topic(&mut self, name: &str) -> Code {
        let request = delete_topics::Request { topic_names: vec![name.into()], ..Default::default() };
        self.retry(5, &request, |it| it.topics[0].error).topics[0].error
    }

    /// Returns the metadata of the brokers and of one topic. The request does not create a missing topic.
    pub fn metadata(&mut self, topic: &str) -> metadata::Response {
        let topics = Some(vec![metadata::RequestTopic { topic_id: 0, name: Some(topic.into()) }]);
        let request = metadata::Request { topics, allow_auto_topic_creation: false, ..Default::default() };
        self.retry(12, &request, |it| it.topics[0].error)
    }

    /// Returns a new idempotent producer for one partition.
    pub fn producer(&mut self, topic: &str, partition: i32) -> Producer {
        let response = self.retry(4, &init_producer_id::Request::default(), |it| it.error);
        assert_eq!(response.error, Code::NONE);
        Producer { topic: topic.into(), partition, next: (response.producer_id, response.producer_epoch, 0) }
    }

    /// Sends a batch, and returns the offset of its first record.
    pub fn produce(&mut self, topic: &str, partition: i32, batch: Bytes) -> Result<i64, Code> {
        let request = production(topic, partition, batch);
        let response = self.retry(12, &request, |it| it.topics[0].partitions[0].error);
        let answer = &response.topics[0].partitions[0];
        checked(answer.error, answer.base_offset)
    }

    /// Fetches once. Returns the records from `offset` on, and the partition's end offset.
    pub fn fetch(&mut self, topic: &str, partition: i32, offset: i64) -> Result<(Vec<Fetched>, i64), Code> {
        let request = fetching(topic, partition, offset);
        let response = self.retry(12, &request, |it| it.topics[0].partitions[0].error);
        let answer = &response.topics[0].partitions[0];
        let mut fetched = open(&answer.records.0.concat());
        fetched.retain(|record| record.offset >= offset);
        checked(answer.error, (fetched, answer.high_watermark))
    }

    /// Returns all records of a partition. Their offsets must be consecutive.
    pub fn fetch_all(&mut self, topic: &str, partition: i32) -> Vec<Fetched> {
        let start = self.offset(topic, partition, EARLIEST).expect("the start");
        self.fetch_from(topic, partition, start)
    }

    /// Returns all records of a partition from the offset `start` on. Their offsets must be consecutive.
    pub fn fetch_from(&mut self, topic: &str, partition: i32, start: i64) -> Vec<Fetched> {
        let end = self.offset(topic, partition, LATEST).expect("the end");
        let begun = Instant::now();
        let mut all = Vec::new();
        while start + (all.len() as i64) < end {
            assert!(begun.elapsed() < TIMEOUT, "only {} records of {start}..{end} come", all.len());
            all.extend(self.fetch(topic, partition, start + all.len() as i64).expect("records").0);
        }
        assert!(all.iter().zip(start..).all(|(record, offset)| record.offset == offset), "a gap in {topic}");
        all
    }

    /// Returns the values of all records of a partition.
    pub fn values(&mut self, topic: &str, partition: i32) -> Vec<String> {
        let text = |record: Fetched| String::from_utf8(record.value).expect("text");
        self.fetch_all(topic, partition).into_iter().map(text).collect()
    }

    /// Returns the first offset whose record is not older than `timestamp`, or -1 if there is none.
    pub fn offset(&mut self, topic: &str, partition: i32, timestamp: i64) -> Result<i64, Code> {
        let request = listing(topic, partition, timestamp);
        let response = self.retry(7, &request, |it| it.topics[0].partitions[0].error);
        let answer = &response.topics[0].partitions[0];
        checked(answer.error, answer.offset)
    }

    /// Commits an offset for a consumer group without joining it. The group must have no members.
    pub fn commit(&mut self, group: &str, topic: &str, partition: i32, offset: i64) -> Code {
        self.send_commit(&commitment(group, topic, partition, offset))
    }

    pub fn send_commit(&mut self, request: &offset_commit::Request) -> Code {
        let code = |response: &offset_commit::Response| response.topics[0].partitions[0].error;
        code(&self.retry(8, request, code))
    }

    /// Returns the committed offset of a consumer group, or -1 if it has none.
    pub fn committed(&mut self, group: &str, topic: &str, partition: i32) -> i64 {
        let topics = Some(vec![offset_fetch::RequestTopic { name: topic.into(), indexes: vec![partition] }]);
        let request = offset_fetch::Request { group: group.into(), topics, ..Default::default() };
        let response = self.retry(7, &request, |it| it.error);
        assert_eq!(response.error, Code::NONE);
        response.topics[0].partitions[0].committed_offset
    }
}

/// An idempotent producer of one partition.
#[derive(Clone, Debug)]
pub struct Producer {
    topic: String,
    partition: i32,
    next: Sequence,
}

impl Producer {
    /// Sends these values as one batch, retrying until it is acknowledged. Returns the first record's offset.
    pub fn send(&mut self, client: &mut Client, values: &[impl AsRef<[u8]>]) -> i64 {
        let offset = client.produce(&self.topic, self.partition, batch(values, 0, Some(self.next)));
        self.next.2 += values.len() as i32;
        offset.unwrap_or_else(|code| panic!("{self:?} is refused: {code:?}"))
    }
}

fn checked<T>(code: Code, value: T) -> Result<T, Code> {
    if code == Code::NONE { Ok(value) } else { Err(code) }
}

/// Builds a batch whose records are 1 ms apart. The first is `after_ms` later than [`base_time_ms`].
pub fn batch(values: &[impl AsRef<[u8]>], after_ms: i64, sequence: Option<Sequence>) -> Bytes {
    let records = values.iter().zip(base_time_ms() + after_ms..).map(|(value, timestamp)| Record {
        timestamp,
        value: Some(value.as_ref()),
        ..Record::default()
    });
    records::build(&records.collect::<Vec<_>>(), sequence)
}

/// Returns the time at which this function was first called. Records need recent timestamps, or retention
/// would delete them.
pub fn base_time_ms() -> i64 {
    static TIME: std::sync::OnceLock<i64> = std::sync::OnceLock::new();
    *TIME.get_or_init(|| std::time::UNIX_EPOCH.elapsed().expect("a time").as_millis() as i64)
}

/// Decodes concatenated Kafka record batches, and returns their records.
pub fn open(mut batches: &[u8]) -> Vec<Fetched> {
    let mut fetched = Vec::new();
    while !batches.is_empty() {
        let visit = |Record { offset, timestamp, key, value, .. }: Record<'_>| {
            let value = value.unwrap_or_default().to_vec();
            fetched.push(Fetched { offset, timestamp, key: key.map(<[u8]>::to_vec), value });
        };
        records::for_each(batches, visit).expect("a whole batch");
        batches = &batches[Header::parse(batches).expect("a header").bytes..];
    }
    fetched
}

pub fn creation(name: &str, partitions: i32, settings: &[(&str, &str)]) -> create_topics::Request {
    let config = |&(name, value): &(&str, &str)| create_topics::RequestConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    let topic = create_topics::RequestTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: settings.iter().map(config).collect(),
    };
    create_topics::Request { topics: vec![topic], ..Default::default() }
}

pub fn production(topic: &str, index: i32, batch: Bytes) -> produce::Request {
    let partitions = vec![produce::RequestPartition { index, records: Records(vec![batch]) }];
    let topics = vec![produce::RequestTopic { name: topic.into(), topic_id: 0, partitions }];
    produce::Request { transactional_id: None, acks: -1, timeout_ms: 30_000, topics }
}

pub fn fetching(topic: &str, index: i32, fetch_offset: i64) -> fetch::Request {
    let partition =
        fetch::RequestPartition { index, fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topics = vec![fetch::RequestTopic { name: topic.into(), topic_id: 0, partitions: vec![partition] }];
    fetch::Request { max_wait_ms: 100, min_bytes: 1, topics, ..Default::default() }
}

pub fn listing(topic: &str, index: i32, timestamp: i64) -> list_offsets::Request {
    let partitions = vec![list_offsets::RequestPartition { index, timestamp, ..Default::default() }];
    let topics = vec![list_offsets::RequestTopic { name: topic.into(), partitions }];
    list_offsets::Request { replica_id: -1, topics, ..Default::default() }
}

pub fn commitment(group: &str, topic: &str, index: i32, committed_offset: i64) -> offset_commit::Request {
    let partitions = vec![offset_commit::RequestPartition { index, committed_offset, ..Default::default() }];
    let topics = vec![offset_commit::RequestTopic { name: topic.into(), topic_id: 0, partitions }];
    offset_commit::Request { group: group.into(), topics, ..Default::default() }
}
