//! Tests a member whose replicas and request routing lag behind its directory, as they do while its disk is
//! slow.

use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::keyspaces_server::Keyspaces;
use tonic::Request;

use super::{await_founding, config, free_ports};
use crate::start::running::Node;
use quorate_etcd_host::grpc::admission::Service;
use quorate_node::ManagerInput;

#[test]
fn a_member_without_a_route_describes_a_keyspace_and_does_not_report_it_created() {
    let (directory, ports) = (tempfile::tempdir().expect("a directory"), free_ports(6));
    let mut nodes = [0, 1, 2].map(|own| Node::start(config(own, &ports, directory.path())).expect("a node"));
    await_founding(&nodes);
    nodes[2].node.manager.send(ManagerInput::Stop);
    nodes[2].manager.take().expect("it runs").join().expect("no panic");

    let service = |node: &Node| Service::new(node.first().clone());
    let create =
        |name: &str| Request::new(pb::KeyspaceCreateRequest { name: name.into(), ..Default::default() });
    let listed = nodes[0].node.runtime.block_on(async {
        service(&nodes[0]).keyspace_create(create("t")).await.expect("a majority has it");
        service(&nodes[2]).keyspace_list(Request::new(Default::default())).await.expect("a list").into_inner()
    });
    assert!(matches!(&listed.keyspaces[..], [t] if t.leader != 0 && t.revision == 1), "{listed:?}");
    let created = nodes[2].node.runtime.block_on(async {
        tokio::time::timeout(Duration::from_secs(2), service(&nodes[2]).keyspace_create(create("u"))).await
    });
    assert!(created.is_err(), "the next call of its creator would not find it: {created:?}");
    nodes.into_iter().for_each(Node::shutdown);
}
