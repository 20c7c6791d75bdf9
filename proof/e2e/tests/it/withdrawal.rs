//! A withdrawn right ends open streams, and no other change does.

use quorate_api::proto::{etcdserverpb as pb, quorate, v3electionpb as election, v3lockpb as lock};
use quorate_harness::amqp::{Amqp, Login};
use quorate_harness::dial::Dialer;
use quorate_harness::raw::{self, Raw, Watching};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};

use crate::common::{program, setup};

const ALICE: [&str; 4] = [
    "user add alice:secret",
    "role add r",
    "role grant-permission r readwrite a --prefix",
    "user grant-role alice r",
];

fn root(cluster: &Cluster, line: &str) -> String {
    cluster.ok(0, &Vec::from_iter(line.split(' ').chain(["--user=root:secret"])))
}

fn start(setup: Setup) -> Cluster {
    let cluster = Cluster::start(setup.flag("--bcrypt-cost=4"));
    for line in ["keyspace create t", "user add root:secret", "auth enable --all-keyspaces"] {
        cluster.retry(&[0], &Vec::from_iter(line.split(' ')), TIMEOUT);
    }
    cluster
}

async fn log_in(raw: &Raw, name: &str) -> Raw {
    let request = pb::AuthenticateRequest { name: name.into(), password: "secret".into() };
    raw.with_token(&raw.call(request).await.expect("a token").token)
}

async fn watch(raw: &Raw) -> Watching {
    let request = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
    let mut watching = Watching::open(raw, request).await.expect("a stream");
    let answer = watching.next().await.expect("an answer");
    assert!(answer.created && !answer.canceled, "{answer:?}");
    watching
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_observers_and_waiters_end_with_their_right() {
    let cluster = start(Setup::new(program(), 1));
    let withdrawals = [
        "user delete alice",
        "user passwd",
        "user revoke-role alice r",
        "role delete r",
        "role revoke-permission r a --prefix",
    ];
    for (keyspace, withdrawal) in
        ["default", "t"].into_iter().flat_map(|it| withdrawals.map(|line| (it, line)))
    {
        ALICE.iter().for_each(|line| _ = root(&cluster, line));
        let raw = cluster.raw(0).with_keyspace(keyspace);
        let owner = log_in(&raw, "root").await;
        let alice = log_in(&raw, "alice").await;
        let lease = owner.call(pb::LeaseGrantRequest { ttl: 600, id: 0 }).await.expect("a lease").id;
        let campaign = election::CampaignRequest { name: "ae".into(), lease, value: "1".into() };
        let leader = owner.call(campaign).await.expect("it leads").leader;
        let mut watching = watch(&alice).await;
        let mut leaders =
            alice.receive(&election::LeaderRequest { name: "ae".into() }).await.expect("a stream");
        leaders.next().await.expect("a leader");
        let hers = alice.call(pb::LeaseGrantRequest { ttl: 600, id: 0 }).await.expect("a lease").id;
        let waiter = tokio::spawn(alice.call(lock::LockRequest { name: "ae".into(), lease: hers }));
        let queue = format!("get ae/ --prefix --keys-only --keyspace {keyspace}");
        wait_until!(root(&cluster, &queue).matches("ae/").count() == 2, TIMEOUT, "nobody waits");

        root(&cluster, "role grant-permission r read z");
        root(&cluster, "role revoke-permission r z");
        owner.call(raw::put("a", "allowed")).await.expect("a put");
        owner
            .call(election::ProclaimRequest { leader: leader.clone(), value: "2".into() })
            .await
            .expect("a value");
        assert_eq!(watching.next().await.expect("an event").events.len(), 1);
        leaders.next().await.expect("a value");
        assert!(!waiter.is_finished());

        if withdrawal == "user passwd" {
            let change = pb::AuthUserChangePasswordRequest {
                name: "alice".into(),
                password: "other".into(),
                ..Default::default()
            };
            owner.with_keyspace("default").call(change).await.expect("changed");
        } else {
            root(&cluster, withdrawal);
        }
        owner.call(raw::put("a", "private")).await.expect("a put");
        owner.call(election::ProclaimRequest { leader, value: "private".into() }).await.expect("a value");
        watching.next().await.expect_err(withdrawal);
        leaders.next().await.expect_err(withdrawal);
        waiter.await.expect("no panic").expect_err(withdrawal);
        owner.call(pb::LeaseRevokeRequest { id: lease }).await.expect("revoked");
        for line in ["user delete alice", "role delete r"].into_iter().filter(|line| *line != withdrawal) {
            root(&cluster, line);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_from_before_authentication_ends() {
    let cluster = Cluster::start(Setup::new(program(), 1).flag("--bcrypt-cost=4"));
    let mut watching = watch(&cluster.raw(0)).await;
    for line in ["user add root:secret", "auth enable", "put a private"] {
        root(&cluster, line);
    }
    watching.next().await.expect_err("it has no user");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_logout_ends_one_token_on_all_members_even_where_tokens_are_signed() {
    let key = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&key, "a secret that is long enough for this method").expect("a key");
    let signed = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.path().display());
    for flag in ["--auth-token=simple", &signed] {
        let cluster = start(setup(2).flag(flag));
        let [first, second] =
            [0, 1].map(|at| cluster.raw(at).with_keyspace("t").with("quorate-session", "true"));
        let login = pb::AuthenticateRequest { name: "root".into(), password: "secret".into() };
        let token = first.call(login).await.expect("a token").token;
        let other = log_in(&second, "root").await;
        let mut watching = watch(&second.with_token(&token)).await;
        first.with_token(&token).call(quorate::LogOutRequest {}).await.expect("logged out");
        watching.next().await.expect_err("it has ended");
        for raw in [first, second] {
            let refused = raw.with_token(&token).call(raw::range("a", "")).await.expect_err("it has ended");
            assert_eq!(refused.message(), "etcdserver: invalid auth token");
        }
        other.call(raw::range("a", "")).await.expect("another login stays");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_replay_nor_a_late_member_revives_an_expired_token() {
    const TTL: std::time::Duration = std::time::Duration::from_secs(3);
    let mut cluster = start(setup(3).flag(&format!("--auth-token-ttl={}", TTL.as_secs())));
    let [issuer, late] = [0, 1];
    cluster.hang(late, true);
    cluster.retry(&[issuer], &["put", "a", "1", "--user=root:secret"], TIMEOUT);
    let login = pb::AuthenticateRequest { name: "root".into(), password: "secret".into() };
    let token = cluster.raw(issuer).call(login).await.expect("a token").token;
    // Asking whether the token has expired would renew it.
    tokio::time::sleep(TTL).await;
    cluster.hang(late, false);
    for at in [late, issuer] {
        if at == issuer {
            cluster.kill(at);
            cluster.restart(at);
        }
        cluster.retry(&[at], &["get", "a", "--user=root:secret"], TIMEOUT);
        let refused =
            cluster.raw(at).with_token(&token).call(raw::range("a", "")).await.expect_err("expired");
        assert_eq!(refused.message(), "etcdserver: invalid auth token");
    }
}

#[test]
fn a_consumer_gets_no_message_after_its_user_is_deleted() {
    let cluster = start(Setup::new(program(), 1).with_amqp());
    let dial = |user| {
        let login = Login::Plain { user, password: "secret" };
        Amqp::dial(&Dialer::loopback(cluster.amqp_port(0)), login, "/").expect("a login")
    };
    let mut publisher = dial("root");
    for queue in ["a", "b", "c"] {
        root(&cluster, "user add alice:secret");
        root(&cluster, "user grant-role alice root");
        publisher.declare(queue).expect("a queue");
        let mut consumer = dial("alice");
        consumer.consume(queue, 10).expect("a consumer");
        root(&cluster, "user delete alice");
        publisher.put(queue, "private").expect("confirmed");
        assert!(consumer.delivery().is_err());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_and_snapshots_end_with_the_role_root() {
    let cluster = start(setup(1).with_kafka().with_amqp());
    for line in ["user add ann:secret", "user grant-role ann root", "vhost create v", "keyspace create empty"]
    {
        root(&cluster, line);
    }
    let ann = log_in(&cluster.raw(0), "ann").await;
    // The snapshot must be larger than all buffers on its way.
    for key in 0..12 {
        ann.call(raw::put(key.to_string(), vec![7; 1 << 20])).await.expect("a put");
    }
    let mut snapshot = ann.receive(&pb::SnapshotRequest {}).await.expect("a stream");
    snapshot.next().await.expect("a part");

    let ranges = vec![quorate::CopiedRange { size: 4, ..Default::default() }];
    let copy = quorate::TopicCopyRequest { ranges, ..Default::default() };
    let mut copy = ann.converse(&copy).await.expect("admitted");
    let range = quorate::RangeRestoreRequest { size: 4, ..Default::default() };
    let mut range = ann.converse(&range).await.expect("admitted");
    let host = quorate::VirtualHostRestoreRequest { name: "v".into(), size: 4, ..Default::default() };
    let mut host = ann.converse(&host).await.expect("admitted");
    let keyspace = quorate::KeyspaceRestoreRequest::default();
    let mut keyspace = ann.with_keyspace("empty").converse(&keyspace).await.expect("admitted");

    root(&cluster, "user revoke-role ann root");
    // An empty part is valid in each of the uploads.
    _ = tokio::join!(copy.send(&()), range.send(&()), host.send(&()), keyspace.send(&()));
    let ends = async {
        [
            snapshot.await_end().await,
            copy.await_end().await,
            range.await_end().await,
            host.await_end().await,
            keyspace.await_end().await,
        ]
    };
    let ends = tokio::time::timeout(TIMEOUT, ends).await.expect("the streams end");
    assert_eq!(ends.map(|end| end.map_err(|it| it.code())), [Err(tonic::Code::PermissionDenied); 5]);
}
