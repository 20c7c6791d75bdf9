//! Abuse of a member: oversized and invalid requests, garbage on both ports, clients that hang up or send
//! slowly, full disks, wrong directories and wrong peers. Each case must give a clear error, and leave the
//! member and its data unharmed.

mod connections;
mod directories;
mod requests;

use quorate_harness::Cluster;

/// Checks that every member accepts a write, that each write can be read immediately on all members, and that
/// all members hold the same data.
async fn unharmed(cluster: &Cluster, after: &str) {
    for at in 0..cluster.len() {
        let key = format!("unharmed/{after}/{at}");
        let put = cluster.client(at).await.put(key.as_str(), "x", None).await;
        put.unwrap_or_else(|error| panic!("after {after}, a put: {error}: {}", cluster.post_mortem()));
        for reader in 0..cluster.len() {
            let got = cluster.client(reader).await.get(key.as_str(), None).await.expect("get");
            assert_eq!(got.count(), 1, "after {after}");
        }
    }
    cluster.agree().await;
}
