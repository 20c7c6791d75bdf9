//! Tests that the client ports release the worker and the handler of an idle keyspace.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_etcd_host::edge::port_kind::PortKind;
use quorate_etcd_host::edge::routing::KeyspaceRouter;
use quorate_etcd_host::edge::worker::Workers;

use super::{await_founding, config, free_ports};
use crate::start::running::Node;

#[test]
fn an_idle_keyspace_keeps_neither_a_worker_nor_a_handler() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(config(0, &free_ports(2), directory.path())).expect("a node");
    await_founding([&node]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let keyspace = node.first();
        let router = KeyspaceRouter::new(node.first());
        let workers = Workers::new(router.clone());
        // Detect a handler by the keyspace's reference count: a handler holds dozens of references, one per
        // route, whereas a worker holds only a few.
        let references = Arc::strong_count(&keyspace);
        let has_handler = || Arc::strong_count(&keyspace) > references + 15;

        let worker = workers.of(&keyspace);
        assert!(!has_handler(), "batched calls need none");
        workers.forget_unused();
        assert!(Arc::ptr_eq(&worker, &workers.of(&keyspace)), "a connection uses it");
        let unused = Arc::downgrade(&worker);
        drop(worker);
        workers.forget_unused();
        assert_eq!(unused.strong_count(), 0);

        let begun = Instant::now();
        drop(router.app(&keyspace, PortKind::Clients));
        router.forget_unused(begun);
        assert!(has_handler());
        router.forget_unused(Instant::now() + Duration::from_secs(60));
        assert!(!has_handler());
    });
    node.shutdown();
}
