//! Members of different releases. An earlier release is simulated by a lower `max_level`.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_kv::Command;

use super::{config, free_ports};
use crate::start::error::StartError;
use crate::start::running::Node;
use quorate_config::Config;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A time long enough for a leader to ask the members for their levels several times.
const SEVERAL_ROUNDS: Duration = Duration::from_secs(1);

fn start(own: usize, ports: &[u16], directory: &Path, max_level: u32) -> Node {
    let node = Node::start(Config { max_level, ..config(own, ports, directory) });
    node.unwrap_or_else(|error| panic!("node {own}: {error}"))
}

fn levels(nodes: &[Node]) -> Vec<u32> {
    nodes.iter().map(|node| node.node.level.get()).collect()
}

fn reaches(nodes: &[Node], level: u32) {
    let begun = Instant::now();
    while levels(nodes).iter().any(|found| *found != level) {
        assert!(begun.elapsed() < TIMEOUT, "{:?}", levels(nodes));
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn the_level_rises_with_the_last_member_and_never_falls() {
    let directory = tempfile::tempdir().expect("a directory");
    let ports = free_ports(6);
    let mut nodes: Vec<Node> = [5, 5, 3]
        .into_iter()
        .enumerate()
        .map(|(own, max)| start(own, &ports, directory.path(), max))
        .collect();
    assert!(nodes.iter().all(|node| node.wait_ready(TIMEOUT)));
    std::thread::sleep(SEVERAL_ROUNDS);
    assert_eq!(levels(&nodes), [3, 3, 3], "a member cannot do the next");
    nodes.pop().expect("three nodes").shutdown();
    std::thread::sleep(SEVERAL_ROUNDS);
    assert_eq!(levels(&nodes), [3, 3], "a member that is away may run any release");
    nodes.push(start(2, &ports, directory.path(), 4));
    reaches(&nodes, 4);

    // Restart the third member. With `max_level` 3, it must refuse to start. With `max_level` 4, the others
    // must accept it again. This exercises the levels that members send in the handshake.
    nodes.pop().expect("three nodes").shutdown();
    let old = Node::start(Config { max_level: 3, ..config(2, &ports, directory.path()) });
    let refused = old.err().expect("it is refused");
    assert!(matches!(refused, StartError::Level { level: 4, known: 3, .. }), "{refused}");
    nodes.push(start(2, &ports, directory.path(), 4));
    assert!(nodes[2].wait_ready(TIMEOUT), "the others talk to it");
    std::thread::sleep(SEVERAL_ROUNDS);
    assert_eq!(levels(&nodes), [4, 4, 4], "a member cannot do the next");
    nodes.pop().expect("three nodes").shutdown();
    nodes.push(start(2, &ports, directory.path(), 5));
    reaches(&nodes, 5);
    nodes.into_iter().for_each(Node::shutdown);
}

/// An operator who has begun a downgrade wants to return to the previous release, so the level must not rise.
#[test]
fn a_downgrade_in_progress_holds_the_level() {
    let directory = tempfile::tempdir().expect("a directory");
    let ports = free_ports(2);
    let propose = |node: &Node, command: Command| {
        let proposed = node.node.runtime.block_on(node.cluster.propose(&command));
        proposed.expect("a majority").outcome.expect("carried out");
    };
    let node = start(0, &ports, directory.path(), 3);
    assert!(node.wait_ready(TIMEOUT));
    propose(&node, Command::Downgrade(Some("3.6.0".into())));
    node.shutdown();
    let nodes = [start(0, &ports, directory.path(), 5)];
    assert!(nodes[0].wait_ready(TIMEOUT));
    std::thread::sleep(SEVERAL_ROUNDS);
    assert_eq!(levels(&nodes), [3]);
    propose(&nodes[0], Command::Downgrade(None));
    reaches(&nodes, 5);
    nodes.into_iter().for_each(Node::shutdown);
}
