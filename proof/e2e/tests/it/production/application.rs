//! A client of all five protocols that knows only what `quorate app` has printed.
//!
//! An *entry* is a name that is stored as a key, an object, a record, a member of a set in the cache, or a
//! message in a queue.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use quorate_harness::amqp::{self, Amqp, Login};
use quorate_harness::redis::{self, Redis};
use quorate_harness::{kafka, s3};
use quorate_kafka::Code;
use quorate_kafka::messages::delete_topics;
use quorate_resp::Frame;
use serde_json::json;

use super::calls::{Grpc, Port, decode, encode};
use super::machine::Machine;
use super::{Result, describe, items, retry};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Keyspace,
    Bucket,
    Topic,
    Cache,
    VirtualHost,
}

pub const KINDS: [Kind; 5] = [Kind::Keyspace, Kind::Bucket, Kind::Topic, Kind::Cache, Kind::VirtualHost];

/// The queue with the entries of a virtual host.
pub const QUEUE: &str = "entries";

impl Kind {
    pub fn noun(self) -> String {
        if self == Kind::VirtualHost { "vhost".into() } else { describe(self).to_lowercase() }
    }

    /// Returns a part of the error for a request that lacks a right.
    pub fn denial(self) -> String {
        match self {
            Kind::Keyspace => "permission denied".into(),
            Kind::Bucket => "AccessDenied".into(),
            Kind::Topic => describe(Code::TOPIC_AUTHORIZATION_FAILED),
            Kind::Cache => "NOPERM".into(),
            Kind::VirtualHost => "ACCESS_REFUSED".into(),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct App {
    pub name: String,
    pub login: String,
    pub secret: String,
    pub host: IpAddr,
    /// In the order of [`KINDS`].
    pub ports: [u16; 5],
    pub ca_file: Option<String>,
}

pub fn variables(file: &str) -> BTreeMap<&str, &str> {
    file.lines().map(|line| line.split_once('=').expect(line)).collect()
}

fn checked(code: Code) -> Result<()> {
    if code == Code::NONE { Ok(()) } else { Err(describe(code)) }
}

pub fn command(cache: &mut Redis, line: &str) -> Result<Frame> {
    match cache.send(line).and_then(|()| cache.receive_frame()).map_err(describe)? {
        error @ Frame::Error(_) => Err(redis::text(&error)),
        reply => Ok(reply),
    }
}

impl App {
    pub fn parse(file: &str) -> App {
        let variables = variables(file);
        let get = |name| variables.get(name).unwrap_or_else(|| panic!("no {name}: {file}")).to_string();
        let login = get("ETCDCTL_USER");
        let secret = get("ETCDCTL_PASSWORD");
        assert_eq!(["AWS_ACCESS_KEY_ID", "KAFKA_SASL_USERNAME"].map(get), [&*login; 2]);
        assert_eq!(["AWS_SECRET_ACCESS_KEY", "KAFKA_SASL_PASSWORD"].map(get), [&*secret; 2]);
        for url in ["REDIS_URL", "AMQP_URL"].map(get) {
            assert!(url.contains(&format!("://{login}:{secret}@")), "{file}");
        }
        let name = get("S3_BUCKET");
        let mut urls =
            ["ETCDCTL_ENDPOINTS", "AWS_ENDPOINT_URL", "KAFKA_BOOTSTRAP_SERVERS", "REDIS_URL", "AMQP_URL"]
                .map(get);
        let amqp_url = &mut urls[Kind::VirtualHost as usize];
        *amqp_url = amqp_url.strip_suffix(&format!("/{name}")).expect(file).into();
        assert_eq!(amqp_url.starts_with("amqps://"), variables.contains_key("AMQP_CACERT"), "{file}");
        let addresses: [SocketAddr; 5] =
            urls.map(|url| url.rsplit([',', '/', '@']).next().and_then(|it| it.parse().ok()).expect(&url));
        App {
            name,
            login,
            secret,
            host: addresses[Kind::Bucket as usize].ip(),
            ports: addresses.map(|address| address.port()),
            ca_file: variables.get("ETCDCTL_CACERT").map(|path| path.to_string()),
        }
    }

    pub fn at(&self, machine: &Machine) -> App {
        App { host: machine.address, ca_file: Some(machine.path("tls/ca.pem")), ..self.clone() }
    }

    /// Returns a client of the same resources with other credentials.
    pub fn with_login(&self, login: &str, secret: &str) -> App {
        App { login: login.into(), secret: secret.into(), ..self.clone() }
    }

    /// Returns a client of another application's resources, with this one's credentials.
    pub fn visiting(&self, owner: &App) -> App {
        owner.with_login(&self.login, &self.secret)
    }

    pub fn topic(&self) -> String {
        format!("{}.orders", self.name)
    }

    pub fn name_of(&self, kind: Kind) -> String {
        if kind == Kind::Topic { self.topic() } else { self.name.clone() }
    }

    /// Returns `KIND/NAME`.
    pub fn resource(&self, kind: Kind) -> String {
        format!("{}/{}", kind.noun(), self.name_of(kind))
    }

    pub fn port(&self, kind: Kind) -> Port {
        let address = (self.host, self.ports[kind as usize]).into();
        Port { address, ca_file: self.ca_file.clone(), certificate: None }
    }

    pub fn etcd(&self) -> Result<Grpc> {
        self.port(Kind::Keyspace).grpc()?.log_in(&self.login, &self.secret)
    }

    pub fn s3(&self) -> s3::Client {
        s3::Client::dialing(self.port(Kind::Bucket).dialer(), &self.login, &self.secret)
    }

    pub fn kafka(&self) -> Result<kafka::Connection> {
        let mut connection = kafka::Connection::dial(&self.port(Kind::Topic).dialer()).map_err(describe)?;
        checked(connection.log_in(&self.login, &self.secret).map_err(describe)?).map(|()| connection)
    }

    pub fn redis(&self) -> Result<Redis> {
        let mut cache = Redis::dial(&self.port(Kind::Cache).dialer()).map_err(describe)?;
        command(&mut cache, &format!("AUTH {} {}", self.login, self.secret)).map(|_| cache)
    }

    pub fn amqp(&self) -> Result<Amqp> {
        let login = Login::Plain { user: &self.login, password: &self.secret };
        Amqp::dial(&self.port(Kind::VirtualHost).dialer(), login, &self.name).map_err(describe)
    }

    /// Returns the id of the new topic.
    pub fn create_topic(&self, name: &str, partitions: i32) -> Result<u128> {
        let answer = self.kafka()?.call(7, &kafka::creation(name, partitions, &[])).map_err(describe)?;
        checked(answer.topics[0].error).map(|()| answer.topics[0].topic_id)
    }

    pub fn delete_topic(&self) -> Result<()> {
        let request = delete_topics::Request { topic_names: vec![self.topic()], ..Default::default() };
        checked(self.kafka()?.call(5, &request).map_err(describe)?.topics[0].error)
    }

    /// Commits the offset 1 of the topic for a consumer group.
    pub fn commit(&self, group: &str) -> Result<()> {
        let answer = self.kafka()?.call(8, &kafka::commitment(group, &self.topic(), 0, 1));
        checked(answer.map_err(describe)?.topics[0].partitions[0].error)
    }

    pub fn open(&self, kind: Kind) -> Result<Session> {
        Ok(match kind {
            Kind::Keyspace => Session::Keyspace(self.etcd()?),
            Kind::Bucket => Session::Bucket(self.s3(), self.name.clone()),
            Kind::Topic => Session::Topic(self.kafka()?, self.topic()),
            Kind::Cache => Session::Cache(self.redis()?),
            Kind::VirtualHost => Session::VirtualHost(self.amqp()?.into()),
        })
    }

    pub fn write(&self, kind: Kind, entry: &str) -> Result<()> {
        self.open(kind).and_then(|mut it| it.write(entry)).map_err(|why| format!("{kind:?}: {why}"))
    }

    pub fn read(&self, kind: Kind) -> Result<BTreeSet<String>> {
        self.open(kind).and_then(|mut it| it.read()).map_err(|why| format!("{kind:?}: {why}"))
    }

    /// Writes an entry with each protocol, and repeats that after errors.
    #[track_caller]
    pub fn write_all(&self, entry: &str) {
        for kind in KINDS {
            retry(|| self.write(kind, entry));
        }
    }

    /// Checks the sorted entries. A read is repeated after an error, but never after a wrong answer.
    #[track_caller]
    pub fn assert_has(&self, kinds: &[Kind], entries: &[&str]) {
        for &kind in kinds {
            assert_eq!(Vec::from_iter(retry(|| self.read(kind))), entries, "{}", self.resource(kind));
        }
    }
}

/// One connection, which sends each request once.
pub enum Session {
    Keyspace(Grpc),
    Bucket(s3::Client, String),
    Topic(kafka::Connection, String),
    Cache(Redis),
    VirtualHost(Box<Amqp>),
}

impl Session {
    pub fn write(&mut self, entry: &str) -> Result<()> {
        match self {
            Session::Keyspace(etcd) => etcd.call("Put", json!({ "key": encode(entry) })).map(drop),
            Session::Bucket(s3, bucket) => s3.put(bucket, entry, b"content").map(drop).map_err(describe),
            Session::Topic(connection, topic) => {
                let request = kafka::production(topic, 0, kafka::batch(&[entry], 0, None));
                checked(connection.call(12, &request).map_err(describe)?.topics[0].partitions[0].error)
            }
            Session::Cache(cache) => command(cache, &format!("SADD entries {entry}")).map(drop),
            Session::VirtualHost(amqp) => {
                amqp.declare(QUEUE).and_then(|()| amqp.put(QUEUE, entry)).map_err(describe)
            }
        }
    }

    pub fn read(&mut self) -> Result<BTreeSet<String>> {
        match self {
            Session::Keyspace(etcd) => {
                let answer = etcd.call("Range", json!({ "key": encode("\0"), "range_end": encode("\0") }))?;
                Ok(items(&answer["kvs"]).iter().map(|it| decode(&it["key"])).collect())
            }
            Session::Bucket(s3, bucket) => {
                let objects = s3.list_all(bucket, s3::List::default()).map_err(describe)?;
                Ok(objects.into_iter().map(|(key, _)| key).collect())
            }
            Session::Topic(connection, topic) => consume(connection, topic),
            Session::Cache(cache) => match command(cache, "SMEMBERS entries")? {
                Frame::Array(members) => Ok(members.iter().map(redis::text).collect()),
                other => panic!("{other:?}"),
            },
            Session::VirtualHost(amqp) => browse(amqp).map_err(describe),
        }
    }
}

/// Returns the messages of the queue, and leaves them in it. The first writer declares the queue.
fn browse(amqp: &mut Amqp) -> amqp::Result<BTreeSet<String>> {
    match amqp.get_all(QUEUE) {
        Ok(messages) => amqp.requeue_all().map(|()| messages.iter().map(amqp::Delivery::text).collect()),
        Err(amqp::Failure::ChannelClosed { code: 404, .. }) => amqp.open_channel().map(|()| BTreeSet::new()),
        Err(failure) => Err(failure),
    }
}

fn consume(connection: &mut kafka::Connection, topic: &str) -> Result<BTreeSet<String>> {
    let listed = connection.call(7, &kafka::listing(topic, 0, kafka::LATEST)).map_err(describe)?;
    let end = &listed.topics[0].partitions[0];
    checked(end.error)?;
    let mut entries = BTreeSet::new();
    let mut offset = 0;
    while offset < end.offset {
        let answer = connection.call(12, &kafka::fetching(topic, 0, offset)).map_err(describe)?;
        let partition = &answer.topics[0].partitions[0];
        checked(partition.error)?;
        let records = kafka::open(&partition.records.0.concat());
        offset = records.last().ok_or("no record has come")?.offset + 1;
        entries.extend(records.into_iter().map(|it| String::from_utf8(it.value).expect("text")));
    }
    Ok(entries)
}
