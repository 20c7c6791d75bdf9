//! Another kind of group, by the recipe in `docs/develop/changing.md`: a log of records that are numbered as
//! they are appended.
//!
//! This file is the whole kind. Real members order, store, place and move it.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate_group::{Context, Kind};
use quorate_kv::{
    Command, KeyRange, KeyspaceChange, KeyspaceSettings, NodeSettings, Principal, Put, Range, State,
};
use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::layout;
use quorate_storage::Store;

use super::{config, free_ports};
use crate::replica::apply::{self, Host, SharedMachine};
use crate::replica::waiters::Waiters;
use crate::replica::{MAX_REQUESTS, Replica};
use crate::start::groups::{Service, entropy};
use crate::start::running::Node;

/// The prefix of the names of such groups.
pub const PREFIX: &str = "records-";

const TIMEOUT: Duration = Duration::from_secs(60);

struct Records;

struct Append {
    request: u64,
    record: Bytes,
}

layout!(struct Append { request, record });

fn key(offset: u64) -> Bytes {
    offset.to_be_bytes().to_vec().into()
}

impl Kind for Records {
    type State = State<Store>;
    type Command = Append;
    type Input = ();
    /// A request, and the offset of its record.
    type Output = (u64, u64);

    fn decode(entry: Bytes, _: u32) -> Result<Append, Malformed> {
        Reader::whole(entry)
    }

    fn apply(
        &mut self,
        state: &mut State<Store>,
        index: u64,
        append: Append,
        context: &mut Context<(u64, u64)>,
    ) {
        let offset = state.key_count();
        let put = Put { key: key(offset), value: append.record, ..Put::default() };
        state.execute_by(&Principal::Node, index, &Command::Put(put));
        context.outputs.push((append.request, offset));
    }
}

struct RecordLog {
    replica: Arc<Replica>,
    state: RwLock<State<Store>>,
    machine: SharedMachine<Self>,
    appends: Waiters<u64>,
}

impl Host for RecordLog {
    type Kind = Records;

    fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    fn state(&self) -> &RwLock<State<Store>> {
        &self.state
    }

    fn machine(&self) -> &SharedMachine<Self> {
        &self.machine
    }

    fn carry_out(&self, outputs: Vec<(u64, u64)>) {
        self.appends.complete(outputs);
    }
}

impl RecordLog {
    fn append(&self, record: &'static str) -> Option<u64> {
        let waiter = self.appends.register(0)?;
        self.replica
            .orderer()
            .propose(vec![Writer::whole(&Append { request: waiter.number(), record: record.into() })]);
        self.replica.node.runtime.block_on(async { tokio::time::timeout(TIMEOUT, waiter.wait()).await.ok()? })
    }

    fn read_from(&self, offset: u64) -> Vec<Bytes> {
        self.replica.node.runtime.block_on(self.replica.confirm_read()).expect("a leader");
        let range = Range { range: KeyRange { key: key(offset), end: key(u64::MAX) }, ..Range::default() };
        self.state.read().range(&range).expect("the present").kvs.into_iter().map(|kv| kv.value).collect()
    }
}

/// A registry that stands in for the port at which clients would find the logs.
static LOGS: Mutex<Vec<Weak<RecordLog>>> = Mutex::new(Vec::new());

pub fn service(replica: &Arc<Replica>, state: State<Store>) -> Service {
    let (machine, appends) = (SharedMachine::new(Records, &state), Waiters::new(entropy(), MAX_REQUESTS));
    let log =
        Arc::new(RecordLog { replica: Arc::clone(replica), state: RwLock::new(state), machine, appends });
    let service = Service::new(apply::start(&log));
    Service { on_start: Box::new(move || LOGS.lock().push(Arc::downgrade(&log))), ..service }
}

/// Waits until this member has the only replica.
fn only_at(node: &Node) -> Arc<RecordLog> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let running: Vec<_> =
            LOGS.lock().iter().filter_map(Weak::upgrade).filter(|log| !log.replica.is_stopping()).collect();
        if let [log] = &running[..]
            && log.replica.member() == node.id()
        {
            return Arc::clone(log);
        }
        assert!(Instant::now() < deadline, "there are {} replicas", running.len());
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn another_kind_is_replicated_moved_and_restarted() {
    let (directory, ports) = (tempfile::tempdir().expect("a directory"), free_ports(4));
    let start = |own| Node::start(config(own, &ports, directory.path())).expect("it starts");
    let [old, new] = [0, 1].map(start);
    assert!(old.wait_ready(TIMEOUT) && new.wait_ready(TIMEOUT));
    let change = |change| {
        let applied =
            old.first().node.runtime.block_on(old.first().propose_as_node(&Command::Keyspace(change)));
        applied.expect("a leader").outcome.expect("it is allowed");
    };
    let drain = |member, is_drained| {
        change(KeyspaceChange::Node {
            member,
            settings: NodeSettings { is_drained, ..NodeSettings::default() },
        })
    };
    drain(new.id(), true);
    let (name, settings) =
        (format!("{PREFIX}a"), KeyspaceSettings { replicas: 1, ..KeyspaceSettings::default() });
    change(KeyspaceChange::Create { name, settings, write_quorum: 0, replicas: vec![old.id()] });
    assert_eq!(["zero", "one"].map(|record| only_at(&old).append(record)), [Some(0), Some(1)]);

    // The new replica begins with a snapshot.
    drain(new.id(), false);
    drain(old.id(), true);
    assert_eq!(only_at(&new).append("two"), Some(2));

    new.shutdown();
    let new = start(1);
    assert_eq!(only_at(&new).read_from(1), ["one", "two"]);
    [old, new].into_iter().for_each(Node::shutdown);
}
