//! etcd's API: a put of a new key, a linearizable read, and a watch. A key's version counts its puts.

mod careless;

use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::dial::Dialer;
use quorate_harness::raw::{self, Raw, Watching};
use quorate_harness::{Cluster, TIMEOUT};
use tokio::runtime::{Builder, Runtime};
use tonic::Status;
use tonic::transport::{Channel, Endpoint, Uri};

use super::{Client, Placement, Position, Service, Stream, parse_entry};
use crate::careless::Habit;
use crate::history::{Description, Entry, Streaming, WriteId};
use crate::testbed::{PASSWORD, Testbed, USER};
use crate::{POLL_INTERVAL, Result, retry};

pub const DEFAULT: &str = "default";

const PREFIX: &str = "chaos/";
const PREFIX_END: &str = "chaos0";

/// How many keyspaces are created at most to find one with a certain leader.
const MAX_KEYSPACES: usize = 16;

pub struct Keyspace {
    name: String,
    dialers: Vec<Dialer>,
    tls: Arc<quorate_tls::Client>,
    runtime: Arc<Runtime>,
    /// Closing thousands of idle connections must not delay the clients in `runtime`.
    idle_runtime: Arc<Runtime>,
}

impl Keyspace {
    pub fn open(testbed: &Testbed, name: &str) -> Result<Keyspace> {
        testbed.grant(PREFIX)?;
        let runtime = || Builder::new_multi_thread().worker_threads(1).enable_all().build().map(Arc::new);
        Ok(Keyspace {
            name: name.to_owned(),
            dialers: testbed.dialers(Cluster::client_port),
            tls: Arc::new(testbed.tls(&["h2"])),
            runtime: runtime()?,
            idle_runtime: runtime()?,
        })
    }

    /// Creates a keyspace with three replicas, so that two members relay. If possible it has the leader of
    /// the other service, so that one episode hits both. The balancer would undo a leadership transfer, so
    /// keyspaces are created until one fits. The others stay idle.
    pub fn create_beside(testbed: &Testbed, other: &dyn Service) -> Result<Keyspace> {
        let mut name = String::new();
        for number in 0..MAX_KEYSPACES {
            name = format!("tenant-{number}");
            let created = testbed.operate(&format!("keyspace create {name} --replicas 3"))?;
            let wanted = retry(TIMEOUT, || other.placement(testbed))?.map(|placement| placement.leader);
            if testbed.member(&created["leader"]) == wanted {
                break;
            }
        }
        Keyspace::open(testbed, &name)
    }

    fn log_in(&self, member: usize, runtime: &Arc<Runtime>) -> Result<Connection> {
        let dialer = &self.dialers[member];
        let raw = Raw::new(channel(dialer, &self.tls, runtime)).with_keyspace(&self.name);
        let mut client = Connection { raw, runtime: runtime.clone(), timeout: dialer.timeout };
        let login = pb::AuthenticateRequest { name: USER.into(), password: PASSWORD.into() };
        client.raw = client.raw.with_token(&client.wait(client.raw.call(login))?.token);
        Ok(client)
    }
}

/// Returns a channel that connects on its first use, and again after a failure.
pub fn channel(dialer: &Dialer, tls: &Arc<quorate_tls::Client>, runtime: &Runtime) -> Channel {
    let Dialer { address, timeout, .. } = *dialer;
    let tls = Arc::clone(tls);
    let dial = tower::service_fn(move |_: Uri| {
        let tls = tls.clone();
        async move { quorate_client::tls::dial(&address.to_string(), &tls).await.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address is a valid host");
    runtime.block_on(async { endpoint.connect_timeout(timeout).connect_with_connector_lazy(dial) })
}

impl Service for Keyspace {
    fn describe(&self) -> Description {
        Description {
            name: if self.name == DEFAULT { "etcd-default" } else { "etcd-named" },
            groups: vec![format!("keyspace {}", self.name)],
            partitions: 1,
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
        Ok(Box::new(self.log_in(member, &self.runtime)?))
    }

    fn connect_idle(&self, member: usize) -> Result<Box<dyn Client>> {
        Ok(Box::new(self.log_in(member, &self.idle_runtime)?))
    }

    fn placement(&self, testbed: &Testbed) -> Result<Option<Placement>> {
        if self.name == DEFAULT {
            return Ok(None);
        }
        Placement::from_json(testbed, &testbed.ask(&format!("keyspace show {}", self.name))?["keyspaces"][0])
    }
}

struct Connection {
    raw: Raw,
    runtime: Arc<Runtime>,
    timeout: Duration,
}

impl Connection {
    fn wait<T>(&self, call: impl Future<Output = std::result::Result<T, Status>>) -> Result<T> {
        let answer = self.runtime.block_on(async { tokio::time::timeout(self.timeout, call).await });
        let answer = answer.map_err(|_| "timed out")?;
        answer.map_err(|status| format!("{:?}: {}", status.code(), status.message()).into())
    }
}

impl Client for Connection {
    fn write(&mut self, id: WriteId) -> Result<Position> {
        self.wait(self.raw.call(raw::put(format!("{PREFIX}{id}"), id.to_string())))?;
        Ok(Position::new())
    }

    fn read(&mut self, id: WriteId, _: &Position) -> Result<bool> {
        let found = self.wait(self.raw.call(raw::range(format!("{PREFIX}{id}"), "")))?;
        Ok(found.kvs.iter().any(|kv| kv.value == id.to_string()))
    }

    fn contents(&mut self) -> Result<Vec<Entry>> {
        let all = self.wait(self.raw.call(raw::range(PREFIX, PREFIX_END)))?;
        all.kvs.iter().flat_map(|kv| (0..kv.version).map(|_| parse_entry(0, &kv.value))).collect()
    }

    fn follow(self: Box<Self>, from: &Position) -> Result<Stream> {
        let request = pb::WatchCreateRequest {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
            start_revision: from[0] + 1,
            ..Default::default()
        };
        let mut watch = self.wait(Watching::open(&self.raw, request))?;
        Ok(Box::new(move |position| {
            let response =
                self.wait(async { watch.within(POLL_INTERVAL).await.transpose() })?.unwrap_or_default();
            if response.canceled {
                return Err(format!("canceled: {}", response.cancel_reason).into());
            }
            let mut entries = Vec::new();
            for kv in response.events.iter().filter_map(|event| event.kv.as_ref()) {
                entries.push(parse_entry(0, &kv.value)?);
                position[0] = kv.mod_revision;
            }
            Ok(entries)
        }))
    }
}
