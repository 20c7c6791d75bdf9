//! Tests that the corruption checks detect a member whose data differ from the others', although its log is
//! the same.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_kv::{Alarm, AlarmKind, Command, Put, Record, Revision, Storage};

use super::{await_founding, config, free_ports};
use crate::start::bootstrap::bootstrap;
use crate::start::data_dir;
use crate::start::running::Node;
use quorate_config::Config;
use quorate_node::stop_signal::StopReason;

const TIMEOUT: Duration = Duration::from_secs(20);

const DAMAGED: usize = 2;

fn start(config: Config) -> Node {
    Node::start(config).expect("a node")
}

/// Starts three members, writes some data, and restarts the last member. With `is_damaged`, that member's
/// data are damaged while it is stopped.
fn cluster(directory: &Path, is_damaged: bool, adapt: impl Fn(Config) -> Config) -> Vec<Node> {
    let ports = free_ports(6);
    let config = |own| adapt(config(own, &ports, directory));
    let mut nodes: Vec<Node> = (0..3).map(|own| start(config(own))).collect();
    await_founding(&nodes);
    for number in 0..10 {
        let put = Put { key: format!("k{number}").into(), value: "v".into(), ..Put::default() };
        let group = &nodes[DAMAGED].first();
        let applied = nodes[DAMAGED].node.runtime.block_on(group.propose_as_node(&Command::Put(put)));
        applied.expect("a majority").outcome.expect("a put");
    }
    nodes.remove(DAMAGED).shutdown();
    if is_damaged {
        damage(&config(DAMAGED));
    }
    nodes.push(start(config(DAMAGED)));
    nodes
}

/// Changes a value in the stored state of a stopped member.
fn damage(config: &Config) {
    let found = bootstrap(config, "raft").expect("it has run");
    let mut opened = data_dir::open(config, "raft", found).expect("a directory");
    let store = opened.groups[0].state.storage_mut();
    let mut records = Vec::new();
    store.scan(Revision { main: 5, sub: 0 }, &mut |revision, record| {
        records.push((revision, record));
        true
    });
    let Record::Put(first) = &mut records[0].1 else { panic!("there was no put") };
    first.value = "other".into();
    // Records can only be appended, so remove the changed record and all later ones, then reinsert them.
    let revisions: Vec<Revision> = records.iter().map(|(revision, _)| *revision).collect();
    store.remove(&revisions);
    store.checkpoint(true).expect("a disk");
    records.into_iter().for_each(|(revision, record)| store.insert(revision, record));
    store.checkpoint(true).expect("a disk");
}

fn alarms(node: &Node) -> Vec<Alarm> {
    node.first().maintenance().alarms.into_keys().collect()
}

#[test]
fn the_leader_raises_an_alarm_for_a_member_that_differs() {
    let directory = tempfile::tempdir().expect("a directory");
    let corrupt_check_time = Duration::from_millis(100);
    let nodes = cluster(directory.path(), true, |config| Config {
        corrupt_check_time,
        has_initial_corrupt_check: false,
        ..config
    });
    let begun = Instant::now();
    while alarms(&nodes[0]).is_empty() {
        assert!(begun.elapsed() < TIMEOUT, "nobody notices");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(alarms(&nodes[0]), [Alarm { kind: AlarmKind::Corrupt, member: nodes[DAMAGED].id() }]);
    assert!(!nodes[0].node.runtime.block_on(nodes[0].first().can_clear_corrupt(nodes[DAMAGED].id())));
    nodes.into_iter().for_each(Node::shutdown);
}

#[test]
fn a_member_that_differs_does_not_serve_after_the_initial_check() {
    for is_damaged in [false, true] {
        let directory = tempfile::tempdir().expect("a directory");
        let nodes = cluster(directory.path(), is_damaged, |config| config);
        let last = &nodes[DAMAGED];
        if is_damaged {
            let reason = last.stop_reasons().recv_timeout(TIMEOUT).expect("it ends");
            assert!(
                matches!(&reason, StopReason::Failed(why) if why.contains("--replace-lost-disk")),
                "{reason:?}"
            );
        }
        assert_eq!(
            last.wait_ready(if is_damaged { Duration::from_millis(50) } else { TIMEOUT }),
            !is_damaged
        );
        assert_eq!(alarms(&nodes[0]), []);
        nodes.into_iter().for_each(Node::shutdown);
    }
}
