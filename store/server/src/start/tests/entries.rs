//! Tests what a member does with a committed entry that it cannot decode.

use std::time::Duration;

use bytes::Bytes;
use quorate_commit::{Age, Record, SiteId, Timestamp, TxnId, Work};
use quorate_kv::Command;
use quorate_protocol::{Entry, EntryKind, Recovered, WriteOp};

use super::{config, free_ports};
use crate::start::bootstrap::bootstrap;
use crate::start::data_dir::{self, Opened};
use crate::start::running::Node;
use quorate_config::Config;
use quorate_node::groups::FIRST_GROUP;
use quorate_node::stop_signal::StopReason;

const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns a command as a later release might write it, with a tag that this release does not know. The tag
/// is at offset 17, after the version byte and the request's origin and number (8 bytes each).
fn unknown_command() -> Bytes {
    let known = quorate_keyspace::request::encode_request(3, 1, 1, &Command::Compact { revision: 1 })
        .expect("a command");
    let mut bytes = known.to_vec();
    bytes[17] = 200;
    bytes.into()
}

/// Returns the record of a cross-keyspace transaction whose operations this release cannot decode.
fn unknown_operations() -> Bytes {
    let txn = TxnId { epoch: 1, coordinator: SiteId(1), number: 1 };
    let work = Work { payload: unknown_command(), ..Work::default() };
    quorate_group::commits::encode_record(&Record::Local { txn, age: Age(1), work, ts: Timestamp(1) })
}

/// Appends an entry to the log of a stopped member. The member is the only one in its cluster, so it commits
/// the entry when it restarts.
fn append(config: &Config, kind: EntryKind, data: Bytes) {
    let found = bootstrap(config, "raft").expect("it has run");
    let Opened { mut wal, groups, .. } = data_dir::open(config, "raft", found).expect("a directory");
    let Recovered { entries, base, .. } = &groups[0].recovered;
    let last = entries.last().map_or(*base, |entry| entry.id);
    let entries: Vec<Entry> = Entry::after(last.index, last.ballot, kind, [data]);
    wal.append(FIRST_GROUP, &[WriteOp::Append(entries)]).expect("an append");
    wal.commit().expect("a disk");
    wal.seal().expect("a whole log");
}

#[test]
fn a_member_ends_at_a_committed_entry_that_it_does_not_know() {
    let unknown = "cannot carry out the committed entry";
    for (kind, data, what) in [
        (EntryKind::Command, unknown_command(), unknown),
        (EntryKind::Command, unknown_operations(), unknown),
        (EntryKind::Config, Bytes::from_static(b"?"), "an entry that changes the membership cannot be read"),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let config = config(0, &free_ports(2), directory.path());
        let node = Node::start(config.clone()).expect("a node");
        assert!(node.wait_ready(TIMEOUT));
        node.shutdown();
        append(&config, kind, data);
        let node = Node::start(config).expect("a node");
        let reason = node.stop_reasons().recv_timeout(TIMEOUT).expect("it ends");
        let StopReason::Failed(why) = reason else { panic!("it was not removed") };
        assert!(why.contains(what), "{why}");
        assert!(why.contains("start this member with the release that the others run"), "{why}");
        assert!(!node.node.readiness.is_set(), "it serves clients");
        node.shutdown();
    }
}
