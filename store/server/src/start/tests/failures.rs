//! A replica whose state machine has panicked.

use quorate_api::proto::quorate as pb;
use quorate_harness::raw;
use quorate_node::replica::checkpoint::checkpoint;

use super::{await_founding, config, free_ports, wait_until};
use crate::start::running::Node;

#[test]
fn the_others_serve_the_clients_of_a_failed_leader_and_the_status_names_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let ports = free_ports(6);
    let nodes = [0, 1, 2].map(|own| Node::start(config(own, &ports, directory.path())).expect("a node"));
    await_founding(&nodes);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let clients =
        runtime.block_on(async { [0, 2, 4].map(|at| raw::at(&format!("http://127.0.0.1:{}", ports[at]))) });
    runtime
        .block_on(clients[0].call(pb::KeyspaceCreateRequest { name: "t".into(), ..Default::default() }))
        .expect("created");
    let replica = |at: usize| Some(nodes[at].first().shared.keyspaces.get("t")?.replica.clone());
    let mut leader = None;
    wait_until("a leader is elected", || {
        leader = (0..3).find_map(|at| Some((at, replica(at).filter(|it| it.leadership.is_leader())?)));
        leader.is_some()
    });
    let (at, failed) = leader.expect("a leader");

    assert!(failed.contain(|| panic!("planted")).is_err());
    assert!(checkpoint(&failed).is_err());
    for client in &clients {
        let put =
            |keyspace| runtime.block_on(client.with_keyspace(keyspace).call(raw::put("a", "1"))).is_ok();
        wait_until("both keyspaces serve", || put("t") && put("default"));
    }
    wait_until("the status names the replica", || {
        let status =
            runtime.block_on(clients[at].call(pb::ClusterStatusRequest::default())).unwrap_or_default();
        let is_named = |it: &pb::GroupRefusal| it.cause == "replica-failed" && it.members == [nodes[at].id()];
        status
            .groups
            .iter()
            .any(|it| it.name == "t" && it.current.len() == 2 && it.refusals.iter().any(is_named))
    });
    drop((failed, runtime));
    nodes.into_iter().for_each(Node::shutdown);
}
