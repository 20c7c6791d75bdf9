//! Users and tokens in a cluster of three.

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::raw::{self, Raw, with_token};
use quorate_harness::{Cluster, Setup};

fn put() -> pb::PutRequest {
    pb::PutRequest { key: Bytes::from_static(b"k"), ..Default::default() }
}

async fn token(raw: &mut Raw) -> String {
    let request = pb::AuthenticateRequest { name: "root".into(), password: "secret".into() };
    raw.auth.authenticate(request).await.expect("a token").into_inner().token
}

/// A token is good at every member at once, also at one that has yet to hear of it. Users, and whether they matter, are part
/// of the state: they survive a restart and come with a snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn every_member_knows_the_users() {
    let setup =
        Setup::new(env!("CARGO_BIN_EXE_quorate"), 3).flag("--bcrypt-cost=4").flag("--snapshot-count=10");
    let mut cluster = tokio::task::block_in_place(|| Cluster::start(setup));
    let mut members: Vec<Raw> = (0..3).map(|at| raw::at(&cluster.endpoint(at))).collect();
    let auth = &mut members[0].auth;
    let user =
        pb::AuthUserAddRequest { name: "root".into(), password: "secret".into(), ..Default::default() };
    auth.user_add(user).await.expect("a user");
    let grant = pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    auth.user_grant_role(grant).await.expect("a role");
    auth.auth_enable(pb::AuthEnableRequest {}).await.expect("enabled");

    for round in 0..20 {
        let token = token(&mut members[round % 3]).await;
        for (at, member) in members.iter_mut().enumerate() {
            let answer = member.kv.put(with_token(&token, put())).await;
            answer.unwrap_or_else(|status| panic!("round {round}, member {at}: {status}"));
        }
    }

    // One member misses the rest, which is no longer in the log when it comes back.
    tokio::task::block_in_place(|| cluster.kill(2));
    let token = token(&mut members[0]).await;
    for _ in 0..200 {
        members[0].kv.put(with_token(&token, put())).await.expect("a put");
    }
    tokio::task::block_in_place(|| cluster.restart(2));
    let mut back = raw::at(&cluster.endpoint(2));
    let refused = back.kv.put(put()).await.expect_err("nobody");
    assert_eq!(refused.message(), "etcdserver: user name is empty");
    let token = self::token(&mut back).await;
    back.kv.put(with_token(&token, put())).await.expect("a put");
}
