//! Closed keyspaces: a keyspace without users of its own requires the cluster's users, on every access path.

use bytes::Bytes;
use prost::Message;
use quorate_api::proto::{etcdserverpb as pb, v3electionpb as election};
use quorate_api::schema::Schema;
use quorate_harness::proxy::Proxies;
use quorate_harness::raw::{self, Raw, Watching};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};

use crate::common::{free_ports, ok, refused, run, setup};
use crate::http::ask;

const NO_USER: &str = "etcdserver: user name is empty";
const DENIED: &str = "etcdserver: permission denied";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command as the cluster's `root`.
fn root(cluster: &Cluster, line: &str) -> String {
    cluster.ok(0, &words(&format!("{line} --user root:secret")))
}

/// Runs a command, and returns what it has printed to standard error.
fn said(cluster: &Cluster, at: usize, line: &str) -> String {
    String::from_utf8_lossy(&cluster.run(&[at], &words(line)).stderr).into_owned()
}

/// Adds the keyspace `t`, which has one replica, so that all other members relay its calls. Also adds the
/// users `root` and `alice`; `alice` may use the keys that begin with `a`. Authentication stays off.
fn prepare(cluster: &Cluster) {
    for line in [
        "keyspace create t --replicas 1",
        "user add root:secret",
        "user add alice:secret",
        "role add r",
        "role grant-permission r readwrite a --prefix",
        "user grant-role alice r",
    ] {
        cluster.ok(0, &words(line));
    }
}

fn prepared(setup: Setup) -> Cluster {
    let cluster = Cluster::start(setup.flag("--bcrypt-cost=4"));
    prepare(&cluster);
    cluster
}

fn close(cluster: &Cluster) {
    cluster.ok(0, &words("auth enable"));
}

async fn log_in(raw: &Raw, name: &str) -> Raw {
    let request = pb::AuthenticateRequest { name: name.into(), password: "secret".into() };
    raw.with_token(&raw.call(request).await.expect("a token").token)
}

fn text<T>(answer: Result<T, tonic::Status>) -> String {
    answer.map_or_else(|status| status.message().to_owned(), |_| "ok".into())
}

fn watch(key: &'static str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: key.into(), ..Default::default() }
}

/// Returns an encoded request that is valid for the gRPC method `method`.
fn valid_request(method: &str) -> Bytes {
    let leader = Some(election::LeaderKey { name: "k".into(), key: "k/1".into(), rev: 1, lease: 1 });
    match method {
        // Each of these requests has a key or a name as its first field, so an encoded put is valid for all.
        "Range" | "RangeStream" | "Put" | "DeleteRange" | "Unlock" | "Leader" | "Observe" => {
            raw::put("k", "").encode_to_vec()
        }
        "Lock" | "Campaign" => {
            election::CampaignRequest { name: "k".into(), lease: 1, ..Default::default() }.encode_to_vec()
        }
        "Proclaim" | "Resign" => election::ResignRequest { leader }.encode_to_vec(),
        _ => Vec::new(),
    }
    .into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_a_user_is_refused_every_call_at_every_member() {
    let cluster = prepared(setup(2));
    close(&cluster);
    for at in 0..2 {
        let raw = cluster.raw(at).with_keyspace("t");
        let mut watching = Watching::open(&raw, watch("k")).await.expect("a stream");
        let answer = watching.next().await.expect("an answer");
        assert!(answer.canceled && answer.cancel_reason.contains(NO_USER), "{answer:?}");
        let methods = Schema::get().methods().iter();
        for method in methods.filter(|method| !method.service.starts_with("grpc.") && method.name != "Watch")
        {
            let path = format!("/{}/{}", method.service, method.name).leak();
            let due = match &*method.name {
                "AuthStatus" => "ok",
                "Authenticate" => "etcdserver: authentication failed, invalid user ID or password",
                _ => NO_USER,
            };
            assert_eq!(text(raw.call_at(path, valid_request(&method.name)).await), due, "{path} at m{at}");
        }
        let put =
            |headers: &str| ask(&cluster.endpoint(at), "POST /v3/kv/put", headers, br#"{"key":"YQ=="}"#);
        assert!(put("quorate-keyspace: t\r\n").body.contains(NO_USER));
        let login = pb::AuthenticateRequest { name: "alice".into(), password: "secret".into() };
        let token = raw.call(login).await.expect("a token").token;
        assert_eq!(put(&format!("quorate-keyspace: t\r\nAuthorization: {token}\r\n")).status, 200);
    }
    let transaction = r#"{"parts":[{"keyspace":"t"}]}"#;
    assert!(
        crate::http::post(&cluster.endpoint(0), "/v3/transaction/commit", transaction).body.contains(NO_USER)
    );
}

async fn the_clusters_roles_apply(setup: Setup) {
    let cluster = prepared(setup);
    close(&cluster);
    for at in 0..2 {
        let raw = cluster.raw(at).with_keyspace("t");
        let alice = log_in(&raw, "alice").await;
        // A token from the default keyspace is also valid in keyspace `t`, even if another member issued it.
        let login = pb::AuthenticateRequest { name: "root".into(), password: "secret".into() };
        let root = raw.with_token(&cluster.raw(1 - at).call(login).await.expect("a token").token);
        let id = root.call(pb::LeaseGrantRequest { ttl: 600, id: 0 }).await.expect("a lease").id;
        root.call(pb::PutRequest { lease: id, ..raw::put("z", "") }).await.expect("a put");
        for (key, due) in [("a", "ok"), ("z", DENIED)] {
            assert_eq!(text(alice.call(raw::put(key, "")).await), due);
            assert_eq!(text(alice.call(raw::range(key, "")).await), due);
            let answer = Watching::open(&alice, watch(key)).await.expect("a stream").next().await;
            assert_eq!(answer.expect("an answer").canceled, due == DENIED);
        }
        let mut renewals = alice.converse(&pb::LeaseKeepAliveRequest { id }).await.expect("a stream");
        let answers = [
            text(renewals.next().await),
            text(alice.call(pb::LeaseRevokeRequest { id }).await),
            text(alice.call(pb::LeaseTimeToLiveRequest { id, keys: true }).await),
            text(alice.call(pb::PutRequest { lease: id, ..raw::put("a", "") }).await),
            text(alice.call(pb::AuthUserAddRequest { name: "root".into(), ..Default::default() }).await),
            text(alice.call(pb::AuthUserGetRequest { name: "alice".into() }).await),
        ];
        assert_eq!(answers, [DENIED; 6]);
        assert_eq!(
            text(raw.with_token("forged").call(raw::put("a", "")).await),
            "etcdserver: invalid auth token"
        );
        let endpoint = cluster.endpoint(at);
        ok(&words(&format!("lock a --endpoints {endpoint} --keyspace t --user alice:secret -- true")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clusters_roles_apply_with_simple_tokens() {
    the_clusters_roles_apply(setup(2)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clusters_roles_apply_with_signed_tokens() {
    let key = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&key, "a secret that is long enough for this method").expect("a key");
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.path().display());
    the_clusters_roles_apply(setup(2).flag(&flag)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_from_before_the_closing_get_nothing_more() {
    let cluster = prepared(setup(2));
    let mut streams = Vec::new();
    let first = cluster.raw(0).with_keyspace("t");
    let id = first.call(pb::LeaseGrantRequest { ttl: 600, id: 0 }).await.expect("a lease").id;
    let campaign = election::CampaignRequest { name: "e".into(), lease: id, value: "1".into() };
    let leader = first.call(campaign).await.expect("it leads").leader;
    for raw in [0, 1].map(|at| cluster.raw(at).with_keyspace("t")) {
        let mut watching = Watching::open(&raw, watch("k")).await.expect("a stream");
        assert!(watching.next().await.expect("an answer").created);
        let mut renewals = raw.converse(&pb::LeaseKeepAliveRequest { id }).await.expect("a stream");
        renewals.next().await.expect("a renewal");
        let mut leaders = raw.receive(&election::LeaderRequest { name: "e".into() }).await.expect("a stream");
        leaders.next().await.expect("a leader");
        streams.push((watching, renewals, leaders));
    }
    close(&cluster);
    let root = log_in(&first, "root").await;
    root.call(raw::put("k", "secret")).await.expect("a put");
    root.call(election::ProclaimRequest { leader, value: "secret".into() }).await.expect("a value");
    for (mut watching, mut renewals, mut leaders) in streams {
        assert!(text(watching.next().await).contains("now requires other users"));
        renewals.send(&pb::LeaseKeepAliveRequest { id }).await;
        assert_eq!([text(renewals.next().await), text(leaders.next().await)], [NO_USER; 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn etcds_own_call_closes_all_keyspaces() {
    let cluster = prepared(Setup::new(crate::common::program(), 1));
    cluster.ok(0, &words("user grant-role root root"));
    cluster.raw(0).call(pb::AuthEnableRequest {}).await.expect("enabled");
    root(&cluster, "keyspace create later");
    for line in ["get k --keyspace t", "put k v --keyspace later", "user add root:mine --keyspace t"] {
        assert!(said(&cluster, 0, line).contains(NO_USER), "{line}");
    }
}

#[test]
fn metrics_name_keyspaces_only_to_root_and_on_their_own_port() {
    let mut cluster = prepared(Setup::new(crate::common::program(), 1));
    cluster.launch_monitored(0);
    cluster.await_ready(0);
    cluster.ok(0, &words("keyspace create private"));
    close(&cluster);
    let endpoint = cluster.endpoint(0);
    let metrics = |user: &str, keyspace: &str| {
        let login = format!(r#"{{"name":"{user}","password":"secret"}}"#);
        let answer = crate::http::post(&endpoint, "/v3/auth/authenticate", &login).body;
        let answer: serde_json::Value = serde_json::from_str(&answer).expect("JSON");
        let token = answer["token"].as_str().map(|token| format!("Authorization: {token}\r\n"));
        let headers = format!("quorate-keyspace: {keyspace}\r\n{}", token.unwrap_or_default());
        ask(&endpoint, "GET /metrics", &headers, b"").body
    };
    for (user, keyspace) in
        [("nobody", "default"), ("nobody", "t"), ("alice", "default"), ("root", "default")]
    {
        let text = metrics(user, keyspace);
        assert!(text.contains("etcd_server_has_leader"), "{user}: {text}");
        assert_eq!(text.contains("private"), user == "root", "{user} in {keyspace}");
    }
    assert!(crate::http::get(&cluster.spare_url(0), "/metrics").body.contains("private"));
}

#[test]
fn a_keyspaces_port_refuses_a_request_for_another_keyspace() {
    let cluster =
        prepared(Setup::new(crate::common::program(), 1).flag("--keyspace-domain=etcd.example.org"));
    let port = free_ports(1);
    cluster.ok(0, &words(&format!("keyspace set t --port {port}")));
    cluster.ok(0, &words("keyspace create scratch"));
    let at = format!("--endpoints 127.0.0.1:{port}");
    ok(&words(&format!("put k v --keyspace t {at}")));
    for other in ["scratch", "default", "absent"] {
        let why = refused(&words(&format!("del k --keyspace {other} {at}")), 1);
        assert!(why.contains("use the cluster's client port"), "{why}");
    }
    let line = "POST http://scratch.etcd.example.org/v3/kv/deleterange";
    assert_eq!(ask(&format!("http://127.0.0.1:{port}"), line, "", br#"{"key":"aw=="}"#).status, 400);
    assert_eq!(ok(&words(&format!("get k {at}"))), "k\nv\n");
}

#[test]
fn open_keyspaces_are_named_and_own_users_take_precedence() {
    let cluster = prepared(setup(2));
    let access = |at: usize| {
        let listed = cluster.ok(at, &words("keyspace list -w json --user root:secret"));
        let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
        listed["keyspaces"][0]["access"].as_str().expect("a text").to_owned()
    };
    let assert_access = |due: &str| wait_until!([access(0), access(1)] == [due; 2], TIMEOUT, "{}", access(0));
    let status = || said(&cluster, 0, "status --user root:secret");
    assert!(!status().contains("Open to"), "without authentication everything is open");
    cluster.ok(0, &words("auth keyspaces open"));
    cluster.ok(0, &words("auth enable"));
    cluster.ok(0, &words("put k v --keyspace t"));
    assert_access("open");
    assert!(status().contains("Open to every client: keyspace t."), "{}", status());
    assert!(said(&cluster, 0, "keyspace create u --user root:secret").contains("The keyspace u is open"));
    assert!(said(&cluster, 0, "auth keyspaces closed --user alice:secret").contains(DENIED));

    assert_eq!(root(&cluster, "auth keyspaces closed"), "closed\n");
    assert_access("closed");
    assert_eq!(said(&cluster, 0, "keyspace create v --user root:secret"), "");
    assert!(!status().contains("Open to") && said(&cluster, 0, "get k --keyspace v").contains(NO_USER));

    root(&cluster, "user add root:tenant --keyspace t");
    root(&cluster, "auth enable --keyspace t");
    assert_access("own-users");
    assert!(said(&cluster, 0, "get k --keyspace t --user root:secret").contains("authentication failed"));
    // If the keyspace's own `root` disables authentication there, the cluster's users are required again.
    cluster.ok(0, &words("auth disable --keyspace t --user root:tenant"));
    assert!(said(&cluster, 1, "get k --keyspace t").contains(NO_USER));
    assert_eq!(root(&cluster, "get k --keyspace t"), "k\nv\n");

    root(&cluster, "auth keyspaces open");
    cluster.ok(1, &words("put k v --keyspace t"));
}

#[test]
fn a_keyspaces_own_port_stays_closed_after_a_restart_and_can_be_followed() {
    let mut cluster = prepared(setup(1));
    let port = free_ports(1);
    cluster.ok(0, &words(&format!("keyspace set t --port {port}")));
    let get = format!("get k --endpoints 127.0.0.1:{port}");
    close(&cluster);
    let source = crate::common::start(1);
    source.ok(0, &words("put k v"));
    let from = source.endpoint(0);
    let to = cluster.endpoint(0);
    ok(&words(&format!("follow --from {from} --to {to} --to-keyspace t --to-user root:secret --switch")));
    // The member must remember that keyspaces are closed. After a kill it recovers this setting from its log,
    // and after a graceful stop from its checkpoint.
    for end in [Cluster::kill, Cluster::stop] {
        end(&mut cluster, 0);
        cluster.restart(0);
        let as_root = format!("{get} --user root:secret");
        wait_until!(run(&words(&as_root)).stdout == b"k\nv\n", TIMEOUT, "{:?}", run(&words(&as_root)));
        assert!(refused(&words(&get), 1).contains(NO_USER));
    }
    root(&cluster, "auth disable");
    ok(&words(&get));
}

/// One member has the only replica of a keyspace. It is cut off from the leader of the default keyspace, and
/// so does not learn that keyspaces have been closed. A third member can still reach it, and relays calls to
/// it.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_missed_the_closing_serves_no_relayed_call() {
    let mut cluster = Cluster::prepare(setup(3).proxied().with_stable_leader().flag("--bcrypt-cost=4"));
    let proxies = tokio::task::block_in_place(|| Proxies::start(&cluster)).expect("free ports");
    cluster.start_all();
    prepare(&cluster);
    let leader = cluster.leader().await;
    let [holder, relay] = [1, 2].map(|next| (leader + next) % 3);
    cluster.ok(leader, &words(&format!("keyspace move t m{holder}")));
    cluster.retry(&[relay], &words("put k v --keyspace t"), TIMEOUT);
    let id = u64::from_str_radix(&cluster.id(leader, leader), 16).expect("an id");
    proxies.set((id, holder), |rule| rule.cut = true);
    let closing = cluster.run(&[leader], &words("auth enable --all-keyspaces --command-timeout 60s"));
    let why = String::from_utf8_lossy(&closing.stderr);
    assert!(!closing.status.success() && why.contains("is not yet in effect for t,"), "{why}");
    assert!(why.contains(&format!("returns: m{holder}.")), "{why}");
    wait_until!(said(&cluster, relay, "get k").contains(NO_USER), TIMEOUT, "authentication is off");
    let stranger = cluster.raw(relay).with_keyspace("t");
    assert_ne!(text(stranger.call(raw::range("k", "")).await), "ok");
    proxies.heal();
    wait_until!(text(stranger.call(raw::range("k", "")).await) == NO_USER, TIMEOUT, "it is not refused");
    tokio::task::block_in_place(|| drop(proxies));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_of_a_user_of_the_cluster_ends_when_the_keyspace_gets_users_of_its_own() {
    let cluster = prepared(setup(1));
    close(&cluster);
    let alice = log_in(&cluster.raw(0).with_keyspace("t"), "alice").await;
    let mut watching = Watching::open(&alice, watch("a")).await.expect("a stream");
    assert!(watching.next().await.expect("an answer").created);
    root(&cluster, "user add root:tenant --keyspace t");
    root(&cluster, "auth enable --keyspace t");
    cluster.ok(0, &words("put a private --keyspace t --user root:tenant"));
    assert!(text(watching.next().await).contains("now requires other users"));
}
