//! Tests that a new kind of group can be added by the recipe in `docs/develop/changing.md`. The example kind
//! is a log of records that are numbered as they are appended.
//!
//! This file implements the whole kind, with a port, a call between members, a background task and a metric.
//! Real members replicate, store, place and move a group of this kind. In their registry, the new kind
//! takes the place of buckets, so that it needs no new variant of [`GroupKind`]. [`admin`] registers it, with
//! an API, a readiness check and a page, and [`ctl`] has its command and its part in backups.

mod admin;
mod ctl;

use std::io::{BufRead, Write};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use prometheus_client::metrics::MetricType;
use quorate_admin::Registry;
use quorate_budget::{Connections, Timeouts};
use quorate_config::{Config, Url};
use quorate_etcd_host::edge::metrics::{self, Format};
use quorate_group::{Context, Kind};
use quorate_kv::{Command, DirectoryChange, GroupKind, NodeSettings, Principal, Put, State};
use quorate_node::cluster::{Hosted, Job, NewReplica, ServiceBuilder};
use quorate_node::descriptors::ConnectionBudget;
use quorate_node::metrics::family::{Family, one};
use quorate_node::ports::{Accepted, Frontend, Listener, Port, PortOpener};
use quorate_node::replica::Replica;
use quorate_node::replica::apply::{KindHost, SharedMachine};
use quorate_node::replica::proposals::{Origin, ProposalError, Proposer};
use quorate_node::replica::replay::{Replay, ReplayResult};
use quorate_node::rpc::{Answer, CallError, Interface};
use quorate_node::{Cluster, Service, Task};
use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::layout;
use quorate_storage::{StorageError, Store};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::{config, free_ports, wait_until};

use crate::start::running::Node;

/// The name of the only group of the new kind.
const NAME: &str = "log";

/// A record after which the state machine panics, with its state half changed, until it is fixed.
const POISON: &str = "poison";
static IS_FIXED: AtomicBool = AtomicBool::new(false);

/// The ports of two members. The first four are their client and peer ports. The last two are the ports on
/// which they accept records, one for each member.
static PORTS: LazyLock<Vec<u16>> = LazyLock::new(|| free_ports(6));

static REGISTRY: Registry = Registry::new(&[
    &quorate_etcd_admin::REGISTRATION,
    &admin::REGISTRATION,
    &quorate_kafka_admin::REGISTRATION,
    &quorate_redis_admin::REGISTRATION,
    &quorate_amqp_admin::REGISTRATION,
    &quorate_operations::REGISTRATION,
]);

// The state machine of the new kind of group. It is pure: it does no I/O.

struct Records;

/// The command that appends a record. If `record` is `None`, it does nothing.
struct Append {
    member: u64,
    request: u64,
    record: Option<Bytes>,
}

layout!(struct Append { member, request, record });

impl Kind for Records {
    type State = State<Store>;
    type Command = Append;
    type Input = ();
    /// The id of the request, and the offset at which its record was appended.
    type Output = (Origin, u64);

    fn decode(entry: Bytes, _: u32) -> Result<Append, Malformed> {
        Reader::whole(entry)
    }

    fn apply(
        &mut self,
        state: &mut State<Store>,
        index: u64,
        append: Append,
        context: &mut Context<(Origin, u64)>,
    ) {
        let offset = state.key_count();
        if let Some(value) = append.record {
            let is_poison = value == POISON;
            let put = Put { key: offset.to_be_bytes().to_vec().into(), value, ..Put::default() };
            state.execute_by(&Principal::Node, index, &Command::Put(put));
            assert!(!is_poison || IS_FIXED.load(Ordering::Relaxed), "planted");
        }
        context.outputs.push((Origin { member: append.member, request: append.request }, offset));
    }
}

// The host of one replica.

struct RecordLog {
    replica: Arc<Replica>,
    state: RwLock<State<Store>>,
    machine: SharedMachine<Self>,
    proposer: Proposer<u64>,
}

fn encode(Origin { member, request }: Origin, record: Option<Bytes>) -> Bytes {
    Writer::whole(&Append { member, request, record })
}

impl KindHost for RecordLog {
    type Kind = Records;
    type Outcome = u64;

    fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    fn state(&self) -> &RwLock<State<Store>> {
        &self.state
    }

    fn machine(&self) -> &SharedMachine<Self> {
        &self.machine
    }

    fn proposer(&self) -> &Proposer<u64> {
        &self.proposer
    }

    fn origin_of(entry: &Bytes) -> Option<Origin> {
        Reader::whole(entry.clone()).ok().map(|Append { member, request, .. }| Origin { member, request })
    }

    fn encode_noop(&self, origin: Origin) -> Bytes {
        encode(origin, None)
    }

    fn carry_out(&self, outputs: Vec<(Origin, u64)>) {
        self.proposer.complete(outputs);
    }
}

// The service of the new kind. It has a call between members, a background worker, a metric and a port.

/// Asks a member to append a record to its replica. The error is a `bool`, which is true if the record has
/// certainly not been appended.
struct AppendCall;

impl Interface for AppendCall {
    const PREFIX: &'static [u8] = b"\0records";

    type Request = Bytes;
    type Response = u64;
    type Error = bool;
}

struct RecordsBuilder;

impl ServiceBuilder for RecordsBuilder {
    fn listeners(&self, config: &Config) -> Vec<Listener> {
        let urls = vec![Url::http("127.0.0.1", PORTS[4 + usize::from(config.name == "n1")])];
        vec![Listener { flag: "listen-records-urls", urls, has_http2: false, asks_for_certificates: false }]
    }

    fn replay(&self, replay: Replay<'_>) -> ReplayResult {
        replay.run(Records)
    }

    fn build(self: Box<Self>, cluster: &Arc<Cluster>) -> Arc<dyn Service> {
        let connections = Connections::new("readers", 0, usize::MAX, Timeouts::default());
        cluster.node.descriptors.add(ConnectionBudget {
            name: "records_connections",
            connections: Arc::clone(&connections),
            is_listening: true,
        });
        Arc::new(RecordsService { cluster: Arc::clone(cluster), connections, counted: 0.into() })
    }
}

struct RecordsService {
    cluster: Arc<Cluster>,
    connections: Arc<Connections>,
    /// The number of records in the local replica at the background task's last count, or -1 if there is no
    /// local replica.
    counted: AtomicI64,
}

impl RecordsService {
    fn local(&self) -> Option<Arc<RecordLog>> {
        self.cluster.host(self.cluster.directory().get(&GroupKind::Bucket.name(NAME))?.id)
    }

    async fn append_here(self: Arc<Self>, record: Bytes) -> Answer<AppendCall> {
        let log = self.local().ok_or(true)?;
        log.proposer.check().map_err(|_| true)?;
        let ticket = log.proposer.reserve(Some(0), log.replica.deadline(None)).await.map_err(|_| true)?;
        let entry = encode(ticket.origin(), Some(record));
        ticket.propose(entry).await.map_err(|error| matches!(error, ProposalError::Refused(_)))
    }

    async fn append(self: Arc<Self>, record: Bytes) -> Answer<AppendCall> {
        let entry = self.cluster.directory().get(&GroupKind::Bucket.name(NAME)).cloned().ok_or(true)?;
        if entry.serving().any(|member| member == self.cluster.member()) {
            return self.append_here(record).await;
        }
        self.cluster
            .call_replica::<AppendCall>(&entry, &record)
            .await
            .map_err(|error| error != CallError::NoAnswer)?
    }

    async fn count(self: Arc<Self>) {
        loop {
            let count = self.local().map_or(-1, |log| log.state.read().key_count() as i64);
            self.counted.store(count, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

impl Service for RecordsService {
    fn start(self: Arc<Self>, ports: Vec<Vec<Port>>, opener: &PortOpener) -> Vec<(&'static str, Job)> {
        let node = &self.cluster.node;
        let served = Arc::clone(&self);
        self.cluster
            .rpc
            .serve::<AppendCall, _>(&node.runtime, move |record| Arc::clone(&served).append_here(record));
        node.spawn_when_ready(&node.runtime, ("record-count", Box::pin(Arc::clone(&self).count())));
        ports.into_iter().flatten().for_each(|port| _ = opener.open(port, Arc::clone(&self) as _));
        Vec::new()
    }

    fn start_replica(
        &self,
        NewReplica { replica, store, .. }: NewReplica<'_>,
    ) -> Result<Hosted, StorageError> {
        Ok(Hosted::new(&Arc::new(RecordLog {
            replica: Arc::clone(replica),
            machine: SharedMachine::new(Records, &store),
            state: RwLock::new(store),
            proposer: Proposer::new(replica),
        })))
    }

    fn metrics(&self) -> Vec<Family> {
        vec![one(MetricType::Gauge, "records_here", "Records", self.counted.load(Ordering::Relaxed))]
    }
}

impl Frontend for RecordsService {
    fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    /// Reads one line from the connection, appends it as a record, and answers with the result.
    fn serve(self: Arc<Self>, Accepted { socket, open, .. }: Accepted) -> Task<'static, ()> {
        Box::pin(async move {
            let mut socket = BufReader::new(socket);
            let mut record = String::new();
            if socket.read_line(&mut record).await.is_ok() {
                let result = self.append(record.into()).await;
                _ = socket.write_all(format!("{result:?}\n").as_bytes()).await;
            }
            drop(open);
        })
    }
}

// The test itself and its helpers.

/// Appends a record through a member's port, and retries as long as the answer says that the record was
/// certainly not appended. Returns the answer.
fn append(member: usize) -> String {
    let mut answer = String::new();
    wait_until("the record is refused", || {
        let mut socket = std::net::TcpStream::connect(("127.0.0.1", PORTS[4 + member])).expect("it listens");
        socket.write_all(b"a record\n").expect("a connection");
        answer = std::io::BufReader::new(socket).lines().next().expect("an answer").expect("text");
        answer != "Err(true)"
    });
    answer
}

fn wait_for_metric(node: &Node, line: &str) {
    wait_until(line, || metrics::text(&node.first(), Format::Text).lines().any(|found| found == line));
}

#[test]
fn another_kind_is_served_replicated_moved_and_restarted() {
    let directory = tempfile::tempdir().expect("a directory");
    let start =
        |own| Node::start_with(config(own, &PORTS[..4], directory.path()), &REGISTRY).expect("it starts");
    let [old, new] = [0, 1].map(start);
    wait_until("the level rises", || [&old, &new].iter().all(|node| node.node.level.get() >= 6));
    let change = |change| {
        let applied = old.node.runtime.block_on(old.cluster.propose(&Command::Keyspace(change)));
        applied.expect("a leader").outcome.expect("it is allowed");
    };
    let drain = |member, is_drained| {
        change(DirectoryChange::Node {
            member,
            settings: NodeSettings { is_drained, ..NodeSettings::default() },
        })
    };
    drain(new.id(), true);
    change(DirectoryChange::CreateAll {
        kind: GroupKind::Bucket,
        write_quorum: 0,
        groups: vec![(NAME.into(), vec![old.id()])],
    });
    // The second member has no replica, so it forwards its record to the first member.
    assert_eq!([append(0), append(1)], ["Ok(0)", "Ok(1)"]);
    wait_for_metric(&old, "records_here 2");
    wait_for_metric(&new, "records_here -1");
    wait_for_metric(&new, r#"quorate_worker_tasks{worker="record-count"} 1"#);

    // Move the group from the first member to the second. The new replica begins with a snapshot.
    drain(new.id(), false);
    drain(old.id(), true);
    wait_for_metric(&old, "records_here -1");
    assert_eq!(append(0), "Ok(2)");
    new.shutdown();
    let new = start(1);
    assert_eq!(append(1), "Ok(3)");
    wait_for_metric(&new, "records_here 4");

    // A panic stops only this group, also when the log is replayed. Nothing half changed is saved.
    let mut socket = std::net::TcpStream::connect(("127.0.0.1", PORTS[5])).expect("it listens");
    socket.write_all(POISON.as_bytes()).expect("a connection");
    socket.shutdown(std::net::Shutdown::Write).expect("a connection");
    let mut new = new;
    for is_fixed in [false, true] {
        wait_until("the replica fails", || {
            new.cluster.first.others.read().values().any(|it| it.has_failed())
        });
        wait_for_metric(&new, "records_here -1");
        assert!(new.wait_ready(Duration::from_secs(30)) && !new.node.stop_signal.has_failed());
        new.shutdown();
        IS_FIXED.store(is_fixed, Ordering::Relaxed);
        new = start(1);
    }
    assert_eq!(append(1), "Ok(5)");
    admin::check_page_and_readiness();
    ctl::check_command_and_backup(&new, directory.path());
    [old, new].into_iter().for_each(Node::shutdown);
}
