//! Users and tokens in a cluster of three.

use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::raw::{self, Raw};
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use crate::common::setup;

fn put() -> pb::PutRequest {
    raw::put("k", "")
}

async fn token(raw: &Raw) -> String {
    let request = pb::AuthenticateRequest { name: "root".into(), password: "secret".into() };
    raw.call(request).await.expect("a token").token
}

/// A token is valid at every member at once, even at one that has not learnt of it yet. Users, and whether
/// authentication is on, are part of the state: they survive a restart and are included in a snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn every_member_knows_the_users() {
    let setup = setup(3).flag("--bcrypt-cost=4").flag("--snapshot-count=10");
    let mut cluster = Cluster::start(setup);
    let members: Vec<Raw> = (0..3).map(|at| cluster.raw(at)).collect();
    let auth = &members[0];
    let user =
        pb::AuthUserAddRequest { name: "root".into(), password: "secret".into(), ..Default::default() };
    auth.call(user).await.expect("a user");
    let grant = pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    auth.call(grant).await.expect("a role");
    auth.call(pb::AuthEnableRequest {}).await.expect("enabled");
    // A member ignores tokens until it has applied `AuthEnable`. Wait for that with a linearizable read at
    // each member; the result of the read does not matter.
    for member in &members {
        let _ = member.call(raw::range("k", "l")).await;
    }

    for round in 0..20 {
        let token = token(&members[round % 3]).await;
        for (at, member) in members.iter().enumerate() {
            let answer = member.with_token(&token).call(put()).await;
            answer.unwrap_or_else(|status| panic!("round {round}, member {at}: {status}"));
        }
    }

    // One member misses so many writes that it needs a snapshot when it comes back.
    let token = token(&members[0]).await;
    cluster.kill(2);
    // The killed member may have been the leader, so wait until puts succeed again.
    wait_until!(members[0].with_token(&token).call(put()).await.is_ok(), TIMEOUT, "no put succeeds");
    for _ in 0..200 {
        members[0].with_token(&token).call(put()).await.expect("a put");
    }
    cluster.restart(2);
    let back = cluster.raw(2);
    let refused = back.call(put()).await.expect_err("nobody");
    assert_eq!(refused.message(), "etcdserver: user name is empty");
    let token = self::token(&back).await;
    back.with_token(&token).call(put()).await.expect("a put");
}
