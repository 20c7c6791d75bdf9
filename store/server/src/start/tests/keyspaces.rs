//! A member whose replicas and routes are behind its directory, as they are while its disk is slow.

use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::keyspaces_server::Keyspaces;
use tonic::Request;

use super::{config, free_ports};
use crate::node::KeyspacesInput;
use crate::services::admission::Service;
use crate::start::running::Node;

#[test]
fn a_keyspace_is_described_before_the_member_has_a_route_to_it() {
    let (directory, ports) = (tempfile::tempdir().expect("a directory"), free_ports(6));
    let mut nodes = [0, 1, 2].map(|own| Node::start(config(own, &ports, directory.path())).expect("a node"));
    assert!(nodes.iter().all(|node| node.wait_ready(Duration::from_secs(20))));
    nodes[2].node.keyspaces.send(KeyspacesInput::Stop);
    nodes[2].manager.take().expect("it runs").join().expect("no panic");

    let service = |node: &Node| Service::new(node.first().clone());
    let listed = nodes[0].node.runtime.block_on(async {
        let create = pb::KeyspaceCreateRequest { name: "t".into(), settings: None };
        service(&nodes[0]).keyspace_create(Request::new(create)).await.expect("a majority has it");
        service(&nodes[2]).keyspace_list(Request::new(Default::default())).await.expect("a list").into_inner()
    });
    assert!(matches!(&listed.keyspaces[..], [t] if t.leader != 0 && t.revision == 1), "{listed:?}");
    nodes.into_iter().for_each(Node::shutdown);
}
