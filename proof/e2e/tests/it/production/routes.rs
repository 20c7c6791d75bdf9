//! Calls every method and route of the client ports, without credentials, as another application, and as a
//! web page.
//!
//! Whatever is not listed here must be refused for lack of a right. An error of another kind does not count,
//! since a better request might have succeeded.

use std::collections::BTreeSet;

use quorate_api::ApiError;
use quorate_api::schema::{self, Method, Schema};
use quorate_server::REGISTRY;
use serde_json::{Value, json};

use super::application::{App, KINDS, Kind, QUEUE};
use super::browser::WebSocket;
use super::calls::{Grpc, Port, encode, method};
use super::machine::{CLIENT_PORT, cluster};
use super::{assert_fails, describe, retry};

/// `Watch` of gRPC's health service is public, too.
const PUBLIC: &str = "Authenticate AuthStatus AuthorityGet Join Check ServerReflectionInfo";
/// What any application may call on the cluster's port. The lists are filtered.
const FOR_APPLICATIONS: &str = "MemberList Status Alarm TopicList ConsumerGroupList VirtualHostList";
/// What the owner may call in its keyspace, and on the cluster's port. In this order, no call blocks.
const FOR_KEYS: &str = "Range RangeStream Put Txn Watch Compact LeaseGrant LeaseKeepAlive LeaseTimeToLive \
    LeaseLeases Lock Campaign Leader Observe Proclaim Resign Unlock DeleteRange LeaseRevoke \
    TransactionCommit";
const FOR_TOPICS: &str = "TopicCreate TopicGet TopicSet TopicRead TopicWrite TopicTrim ConsumerGroupReset \
    ConsumerGroupDelete TransactionCommit TopicDelete";
const FOR_QUEUES: &str =
    "QueueList QueueGet QueuePublish QueueMove QueuePurge QueueDelete QueueDefaultsList QueueDefine";
/// What is also called over a WebSocket: the streams of keys, and a sample of the other methods.
const OVER_WEBSOCKETS: &str = "Watch LeaseKeepAlive Observe Range Put TransactionCommit ApplicationList";
const PUBLIC_PAGES: &str =
    "/health /health/cluster /livez /metrics /readyz /readyz?verbose /version /console/";
/// What reaches no data with a login, and so is open to all while authentication is off. So are the services
/// of keys, topics and queues.
const WITHOUT_LOGIN: &str = "MemberList Alarm Status Defragment Hash HashKV Snapshot MoveLeader Downgrade UserGet \
    UserList RoleGet RoleList LogOut KeyspaceAccessGet KeyspaceCreate KeyspaceList NodeList ClusterStatus \
    TransactionList ActivityList BackupPlan BackupRecord TopicsPlan OffsetsSave RangeSave SegmentSave \
    TopicRestore RangeRestore BalancingGet EventList VotersGet TrashList ApplicationList BucketList \
    BucketCreate FilesStatus CacheList";
const SERVICES_WITHOUT_LOGIN: &str = "KV Watch Lease Lock Election Streams Queues Health";
/// What is refused only if the group that it names has a login.
const FOR_ONE_KEYSPACE: &str = "TransactionCommit KeyspaceSave KeyspaceSet KeyspaceMove KeyspaceDelete";
const FOR_ONE_CACHE: &str = "CacheExecute CacheSave CacheSet CacheResetLost CacheDelete";
const OWNER: &str = "shop";
const ENTRY: &str = "private";
const LEASE: u32 = 7;

/// Returns a request that names the owner's data wherever it can.
fn request(method: &Method) -> Value {
    let key = encode(ENTRY);
    let reads = json!([{ "request_range": { "key": key } }]);
    let fields = Schema::get().message(method.input).fields.iter().filter_map(|field| {
        let value = match (&*field.name, field.kind) {
            ("name" | "topic", _) if method.service.ends_with("Streams") => json!("shop.orders"),
            ("name" | "routing_key", _) if method.name.starts_with("Queue") => json!(QUEUE),
            ("messages", _) if method.name == "QueueGet" => json!(1),
            ("name" | "bucket" | "role" | "user" | "virtual_host", schema::Kind::String) => json!(OWNER),
            ("key", schema::Kind::String) => json!(ENTRY),
            ("key" | "name", schema::Kind::Bytes) => json!(key),
            ("ID" | "lease", _) => json!(LEASE),
            ("TTL", _) => json!(600),
            ("create_request", _) => json!({ "key": key }),
            ("leader", schema::Kind::Message(_)) => {
                json!({ "name": key, "key": key, "rev": 2, "lease": LEASE })
            }
            ("success", _) => reads.clone(),
            ("parts", _) if method.name == "TransactionCommit" => {
                json!([{ "keyspace": OWNER, "success": reads }])
            }
            ("records", _) if method.name == "TopicWrite" => json!([{ "value": encode("foreign") }]),
            _ => return None,
        };
        Some((field.name.clone(), value))
    });
    fields.collect()
}

fn is_denial(answer: &str) -> bool {
    let denials = [ApiError::PermissionDenied, ApiError::UserNameEmpty, ApiError::OnlyDefaultKeyspace];
    denials.iter().any(|denial| answer.contains(&denial.to_string()))
        || answer.contains("PermissionDenied")
        || answer.contains(r#""code":7"#)
}

fn is_leak(answer: &str) -> bool {
    [OWNER, ENTRY, &encode(ENTRY)].iter().any(|text| answer.contains(text))
}

/// Returns the answers of a method over gRPC, and at each of its paths for JSON.
fn answers(port: &Port, caller: &Grpc, method: &'static Method) -> Vec<String> {
    answers_to(port, caller, method, &request(method))
}

fn answers_to(port: &Port, caller: &Grpc, method: &'static Method, request: &Value) -> Vec<String> {
    let mut answers = vec![describe(caller.begin(method, request).and_then(|mut it| it.receive()))];
    let routes = REGISTRY.apis().filter(|api| api.name == method.service).flat_map(|api| api.routes);
    for route in routes.filter(|route| route.method == method.name && !route.path.is_empty()) {
        answers.push(port.http(&format!("POST /v3/{}", route.path), &caller.headers, &request.to_string()).1);
        if OVER_WEBSOCKETS.split(' ').any(|name| name == method.name) {
            answers.push(WebSocket::open(port, caller, route.path).expect("an upgrade").ask(request));
        }
    }
    answers
}

/// Returns what is served but not listed, or shows the owner's data.
fn walk(port: &Port, caller: &Grpc, listed: &[&str]) -> Vec<String> {
    let listed = BTreeSet::from_iter(listed.iter().flat_map(|names| names.split(' ')));
    let mut findings = Vec::new();
    // `LogOut` ends only the caller's own token, which the other calls need.
    for method in Schema::get().methods().iter().filter(|it| it.name != "LogOut") {
        let is_listed = listed.contains(&*method.name) || method.service == "grpc.health.v1.Health";
        let mut served = answers(port, caller, method).into_iter().filter(|answer| !is_denial(answer));
        let wrong = served.find(|answer| !is_listed || is_leak(answer));
        findings.extend(wrong.map(|answer| format!("{}: {answer:.300}", method.name)));
    }
    for path in PUBLIC_PAGES.split(' ').chain(["/metrics/", "//metrics", "/debug/vars"]) {
        let (status, answer) = port.http(&format!("GET {path}"), &caller.headers, "");
        let is_listed = PUBLIC_PAGES.split(' ').any(|page| page == path);
        if ![401, 403, 404].contains(&status) && (!is_listed || is_leak(&answer)) {
            findings.push(format!("{path}: {answer:.600}"));
        }
    }
    findings
}

#[test]
fn only_listed_routes_are_open_to_strangers_and_other_applications() {
    let [machine] = cluster("");
    let shop = machine.create_app(OWNER);
    let billing = machine.create_app("billing");
    shop.write_all(ENTRY);
    retry(|| shop.commit(&shop.topic()));
    let owner = shop.etcd().expect("a login");
    for name in ["LeaseGrant", "Put"] {
        owner.call(name, request(method(name))).expect(name);
    }
    let common = machine.port(CLIENT_PORT);
    let mut findings = Vec::new();
    for (place, port, keyspace, open) in [
        ("on the cluster's port", &common, None, FOR_APPLICATIONS),
        ("by header", &common, Some(OWNER), ""),
        ("on the owner's port", &shop.port(Kind::Keyspace), None, ""),
    ] {
        let stranger = port.grpc().expect("a connection");
        let other = stranger.clone().log_in(&billing.login, &billing.secret).expect("a login");
        for (who, mut caller, open) in [("a stranger", stranger, ""), ("billing", other, open)] {
            caller.headers.extend(keyspace.map(|name| ("quorate-keyspace", name.into())));
            findings
                .extend(walk(port, &caller, &[PUBLIC, open]).iter().map(|it| format!("{who} {place}: {it}")));
        }
    }
    assert!(findings.is_empty(), "{}", findings.join("\n"));
    shop.assert_has(&KINDS, &[ENTRY]);
    assert!(is_leak(&machine.metrics()));
    assert!(std::net::TcpStream::connect((machine.address, 2381)).is_err(), "metrics need no login");
    other_origins_are_refused(&[common.clone(), shop.port(Kind::Keyspace)]);
    the_same_requests_serve_the_owner(&common, &shop);
}

#[test]
fn each_kind_of_login_holds_on_every_route_while_authentication_is_off() {
    let own_users = "keyspace create shop,user add root:own --keyspace shop,auth enable --keyspace shop";
    for (setup, of_other_kinds) in [
        (own_users, [FOR_ONE_CACHE, ""]),
        ("cache create shop --memory 8MB --port 12400", [FOR_ONE_KEYSPACE, ""]),
        ("files bucket create shop", [FOR_ONE_KEYSPACE, FOR_ONE_CACHE]),
    ] {
        let [machine] = cluster("");
        machine.ok("auth disable");
        setup.split(',').for_each(|line| _ = machine.ok(line));
        let port = machine.port(CLIENT_PORT);
        let stranger = port.grpc().expect("a connection");
        let cache = stranger.call("CacheList", json!({})).expect("a list")["caches"][0]["id"].clone();
        let open = [PUBLIC, WITHOUT_LOGIN, SERVICES_WITHOUT_LOGIN].into_iter().chain(of_other_kinds);
        let open = BTreeSet::from_iter(open.flat_map(str::split_whitespace));
        let is_open = |it: &&Method| {
            [&*it.name, it.service.rsplit('.').next().expect("a name")].iter().any(|name| open.contains(name))
        };
        let mut findings = Vec::new();
        for method in Schema::get().methods().iter().filter(|it| !is_open(it)) {
            let mut request = request(method);
            if FOR_ONE_CACHE.split(' ').any(|name| name == method.name) {
                request["id"] = cache.clone();
            }
            // A client cannot claim what a relaying member may.
            let mut caller =
                stranger.clone().with("quorate-cleared", "true").with("quorate-admin-token", "wrong");
            caller
                .headers
                .extend((method.name == "KeyspaceSave").then(|| ("quorate-keyspace", OWNER.into())));
            let mut answers = answers_to(&port, &caller, method, &request).into_iter();
            let wrong = answers.find(|answer| !answer.contains("needs the admin token"));
            findings.extend(wrong.map(|answer| format!("{}: {answer:.200}", method.name)));
        }
        assert!(findings.is_empty(), "after {setup}:\n{}", findings.join("\n"));
        if setup == own_users {
            let inside = stranger.with("quorate-keyspace", OWNER);
            for name in FOR_KEYS.split_whitespace().chain(["Snapshot", "UserAdd", "AuthDisable"]) {
                assert!(
                    answers(&port, &inside, method(name)).iter().all(|answer| is_denial(answer)),
                    "{name}"
                );
            }
            other_origins_are_refused(&[port]);
        }
        // The certificate in `admin.env` still stands for `root`.
        machine.ok(&format!("backup {}", machine.path("backups")));
    }
}

#[test]
fn a_role_reaches_an_applications_keyspace_only_with_the_role_that_names_it() {
    let [machine] = cluster("");
    let lines = "user add ann:secret,role add r,role grant-permission r read private,user grant-role ann r";
    lines.split(',').for_each(|line| _ = machine.ok(line));
    machine.ok("app create shop");
    let common = machine.port(CLIENT_PORT);
    let ann = common.grpc().and_then(|it| it.log_in("ann", "secret")).expect("a login");
    let inside = ann.clone().with("quorate-keyspace", OWNER);
    let calls = [(&inside, "Range"), (&inside, "Watch"), (&ann, "TransactionCommit")];
    let denials =
        || calls.map(|(caller, name)| answers(&common, caller, method(name)).iter().all(|it| is_denial(it)));
    assert_eq!(denials(), [true; 3]);
    machine.ok("role add keyspace/shop");
    machine.ok("user grant-role ann keyspace/shop");
    assert_eq!(denials(), [false; 3]);
    assert_fails(inside.call("Range", json!({ "key": encode("other") })), "permission denied");
}

fn the_same_requests_serve_the_owner(common: &Port, shop: &App) {
    for (port, listing, names) in [
        (&shop.port(Kind::Keyspace), "Range", FOR_KEYS),
        (common, "TopicList", FOR_TOPICS),
        (common, "VirtualHostList", FOR_QUEUES),
    ] {
        let owner = port.grpc().and_then(|it| it.log_in(&shop.login, &shop.secret)).expect("a login");
        assert!(answers(port, &owner, method(listing)).iter().all(|answer| is_leak(answer)), "{listing}");
        for name in names.split(' ') {
            let answers = answers(port, &owner, method(name));
            assert!(!answers.iter().any(|answer| is_denial(answer)), "{name}: {answers:?}");
        }
    }
}

fn other_origins_are_refused(ports: &[Port]) {
    for port in ports {
        let uploaded_page = format!("https://{}:9000", port.address.ip());
        for line in ["GET /version", "GET /health", "POST /v3/auth/status", "OPTIONS /v3/kv/range"] {
            let status = |origin: &str| port.http(line, &[("origin", origin.into())], "").0;
            assert_eq!(status(&format!("https://{}", port.address)), 200, "{line}");
            assert_eq!([status(&uploaded_page), status("null")], [403; 2], "{line}");
        }
        // The second page is at a name that has been made to lead to the member.
        for (origin, site) in [(&*uploaded_page, "same-site"), ("https://rebound.example.org", "same-origin")]
        {
            let page = port.grpc().expect("a connection").with("origin", origin).with("sec-fetch-site", site);
            for method in Schema::get().methods() {
                let answer = describe(page.begin(method, &request(method)).and_then(|mut it| it.receive()));
                let refusals = ["403 Forbidden", ApiError::OnlyDefaultKeyspace.text()];
                assert!(
                    refusals.iter().any(|it| answer.contains(it)),
                    "{} from {origin}: {answer}",
                    method.name
                );
            }
            for route in REGISTRY.apis().flat_map(|api| api.routes).filter(|route| !route.path.is_empty()) {
                assert_eq!(
                    port.http(&format!("POST /v3/{}", route.path), &page.headers, "{}").0,
                    403,
                    "{}",
                    route.path
                );
            }
        }
        let page = port.grpc().expect("a connection").with("origin", &uploaded_page);
        assert_fails(WebSocket::open(port, &page, "watch").map(drop), "403 Forbidden");
    }
}
