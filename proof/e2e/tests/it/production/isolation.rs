//! Sends transactions and the requests of Kafka, S3, Redis and AMQP for an application's data: without
//! credentials, as another application, and then as the owner, which shows that only the right was
//! missing.

mod amqp;
mod kafka;

use quorate_harness::kafka::Connection;
use quorate_harness::redis::{self, Redis};
use quorate_harness::s3::{Failure, Request, Response};
use quorate_kafka::Code;
use quorate_kafka::messages::{self as m, Request as _};
use quorate_resp::Frame;
use serde_json::json;

use super::application::{App, KINDS, Kind, command};
use super::browser::post_form;
use super::calls::encode;
use super::machine::{CLIENT_PORT, Machine, cluster};
use super::{assert_fails, describe, retry};
use crate::topics::samples::{self, GROUP, Need, TOPIC};

const REFUSALS: [Code; 4] = [
    Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    Code::TOPIC_AUTHORIZATION_FAILED,
    Code::GROUP_AUTHORIZATION_FAILED,
    Code::CLUSTER_AUTHORIZATION_FAILED,
];

/// Methods, the path after the bucket, the queries of which each is sent alone, and the body.
const S3_REQUESTS: &[(&str, &str, &str, &str)] = &[
    ("GET HEAD PUT DELETE", "", "", ""),
    ("GET", "", "list-type=2 versions uploads location versioning acl object-lock policyStatus", ""),
    ("GET DELETE", "", "policy cors tagging lifecycle encryption publicAccessBlock ownershipControls", ""),
    ("GET", "", "website logging notification replication accelerate requestPayment", ""),
    ("PUT", "", "policy", r#"{"Version":"2012-10-17","Statement":[]}"#),
    ("PUT", "", "tagging", "<Tagging><TagSet/></Tagging>"),
    ("PUT", "", "acl", ""),
    ("PUT", "", "object-lock", "<ObjectLockConfiguration/>"),
    (
        "PUT",
        "",
        "encryption",
        "<ServerSideEncryptionConfiguration><Rule/></ServerSideEncryptionConfiguration>",
    ),
    ("PUT", "", "cors", CORS),
    ("PUT", "", "lifecycle", LIFECYCLE),
    ("GET HEAD PUT", "/private", "", ""),
    ("GET", "/private", "acl tagging attributes retention legal-hold versionId=null uploadId=ID", ""),
    ("PUT DELETE", "/private", "tagging", "<Tagging><TagSet/></Tagging>"),
    ("PUT", "/private", "legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>"),
    ("PUT", "/private", "retention", "<Retention/>"),
    ("PUT", "/private", "acl partNumber=1&uploadId=ID", ""),
    ("POST", "/private", "uploads", ""),
    ("POST", "/private", "uploadId=ID", COMPLETION),
    ("DELETE", "/private", "uploadId=ID versionId=null", ""),
    ("DELETE", "/private", "", ""),
    ("POST", "", "delete", "<Delete><Object><Key>private</Key></Object></Delete>"),
    ("PUT", "", "versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"),
    ("PUT", "-new", "", ""),
];
const CORS: &str = "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>\
    <AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>";
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
    <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
const COMPLETION: &str = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>\"0\"</ETag></Part>\
    </CompleteMultipartUpload>";

#[test]
fn no_protocol_reaches_the_data_of_another_application() {
    let [machine] = cluster("");
    let owner = machine.create_app(TOPIC);
    // Its name is a prefix of the owner's.
    let other = machine.create_app("sam");
    owner.write_all("private");
    let registry = &quorate_server::REGISTRY;
    let nouns = Vec::from_iter(registry.resources().iter().map(|it| it.resource().noun()));
    assert_eq!(nouns, KINDS.map(Kind::noun), "a new service needs checks here");
    assert!(registry.ports().all(|port| owner.ports.contains(&port.usual)), "so does a new protocol");
    check_every_redis_command(&owner);
    check_kafka_calls(&machine, &owner, &other);
    check_kafka_names(&owner, &other);
    kafka::check(&machine, &owner, &other);
    check_redis(&owner, &other);
    amqp::check(&machine, &owner, &other);
    check_s3_sources(&owner, &other);
    check_s3_forms(&owner, &other);
    check_transactions(&machine, &owner, &other);
    owner.assert_has(&KINDS, &["private"]);
    other.assert_has(&KINDS, &[]);
    check_s3_operations(&owner, &other);
}

fn check_kafka_calls(machine: &Machine, owner: &App, other: &App) {
    // The samples also use these names, which lack the owner's prefix.
    for resource in [&*format!("group/{GROUP}"), "group/missing", "topic/missing", "transaction/unknown"] {
        machine.ok(&format!("app grant {TOPIC} admin {resource}"));
    }
    let samples = samples::all(owner.create_topic(TOPIC, 1).expect("a topic"));
    retry(|| owner.commit(GROUP));
    let stranger = Connection::dial(&owner.port(Kind::Topic).dialer()).map_err(describe);
    for (connection, allowed) in [
        (stranger, Some(&[Need::Nothing][..])),
        (other.kafka(), Some(&[Need::Nothing, Need::Login][..])),
        (owner.kafka(), None),
    ] {
        let mut connection = connection.expect("a connection");
        // The sample of `SaslAuthenticate` would end the connection.
        for sample in samples.iter().filter(|it| it.api != m::sasl_authenticate::Request::API) {
            // `DescribeLogDirs` has an error code only from version 3 on.
            let oldest = if sample.api == m::describe_log_dirs::Request::API { 3 } else { 0 };
            for version in [oldest.max(*sample.api.versions.start()), *sample.api.versions.end()] {
                let code = sample.ask(&mut connection, version);
                let is_allowed =
                    allowed.map_or(sample.need != Need::Root, |needs| needs.contains(&sample.need));
                let is_right = if is_allowed { code == sample.code } else { REFUSALS.contains(&code) };
                assert!(is_right, "{} in version {version} with {allowed:?}: {code:?}", sample.api.name);
            }
        }
    }
}

fn check_kafka_names(owner: &App, other: &App) {
    retry(|| owner.commit("sample_readers"));
    assert_fails(other.commit("sample_readers"), &describe(Code::GROUP_AUTHORIZATION_FAILED));
    assert_fails(other.create_topic("sample-new", 1), &Kind::Topic.denial());
    let begin = m::init_producer_id::Request {
        transactional_id: Some("sample-writer".into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    for (app, code) in [(owner, Code::NONE), (other, Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)] {
        let mut connection = app.kafka().expect("a login");
        assert_eq!(connection.call(4, &begin).expect("an answer").error, code);
        for list in [
            connection.call(12, &m::metadata::Request::default()).map(describe),
            connection.call(1, &m::describe_log_dirs::Request::default()).map(describe),
            connection.call(0, &m::describe_topic_partitions::Request::default()).map(describe),
            connection.call(1, &m::list_config_resources::Request::default()).map(describe),
            connection.call(2, &m::elect_leaders::Request::default()).map(describe),
            connection.call(5, &m::list_groups::Request::default()).map(describe),
            connection.call(1, &m::list_transactions::Request::default()).map(describe),
        ] {
            let list = list.expect("an answer");
            assert_eq!(list.contains(TOPIC), app == owner, "{}: {list}", app.name);
        }
    }
}

fn check_every_redis_command(owner: &App) {
    const PUBLIC: [&str; 4] = ["auth", "hello", "quit", "reset"];
    let listed = command(&mut owner.redis().expect("a login"), "COMMAND");
    let Ok(Frame::Array(mut pending)) = listed else { panic!("{listed:?}") };
    assert!(pending.len() > 200, "{pending:?}");
    let mut stranger = Redis::dial(&owner.port(Kind::Cache).dialer()).expect("a connection");
    let mut sent = Vec::new();
    while let Some(entry) = pending.pop() {
        let Frame::Array(fields) = entry else { panic!("{entry:?}") };
        let [name, Frame::Integer(arity), .., Frame::Array(subcommands)] = &fields[..] else {
            panic!("{fields:?}")
        };
        pending.extend_from_slice(subcommands);
        let name = redis::text(name);
        if subcommands.is_empty() && !PUBLIC.contains(&&*name) {
            let words = name.split('|').chain(std::iter::repeat("1")).take(arity.unsigned_abs() as usize);
            stranger.send(&Vec::from_iter(words).join(" ")).expect("sent");
            sent.push(name);
        }
    }
    for name in sent {
        let answer = stranger.receive().expect(&name);
        assert!(answer.contains("NOAUTH"), "{name}: {answer}");
    }
}

fn check_redis(owner: &App, other: &App) {
    let mut stranger = Redis::dial(&owner.port(Kind::Cache).dialer()).expect("a connection");
    for login in [&*other.login, &owner.login, "default"] {
        for verb in ["AUTH", "HELLO 2 AUTH"] {
            assert_fails(command(&mut stranger, &format!("{verb} {login} {}", other.secret)), "WRONGPASS");
        }
    }
    let mut own = owner.redis().expect("a login");
    for line in ["SMEMBERS entries", "KEYS *", "SCAN 0", "SET a b", "INFO", "PUBLISH a b", "EVAL return(1) 0"]
    {
        assert_fails(command(&mut stranger, line), "NOAUTH");
        command(&mut own, line).expect(line);
    }
    for line in ["CONFIG SET requirepass x", "CONFIG GET *", "ACL SETUSER x on nopass", "ACL LIST"] {
        assert_fails(command(&mut own, line), "NOPERM");
    }
}

fn send(app: &App, request: &Request) -> Response {
    match app.s3().send(request) {
        Ok(response) | Err(Failure::Refused(response)) => response,
        Err(failure) => panic!("{request:?}: {failure}"),
    }
}

fn begin_upload(app: &App) -> String {
    let request = Request::new("POST", &format!("/{}/private", app.name)).query("uploads", "");
    send(app, &request).element("UploadId").expect("an upload")
}

fn check_s3_sources(owner: &App, other: &App) {
    for (app, status) in [(other, 403), (owner, 200)] {
        assert_eq!(send(app, &Request::new("GET", "/")).text().contains(TOPIC), app == owner);
        let put = Request::new("PUT", &format!("/{}/private", app.name));
        let copy = put.header("x-amz-copy-source", "/sample/private");
        let part = copy.clone().query("partNumber", "1").query("uploadId", &begin_upload(app));
        for request in [copy.header("x-amz-metadata-directive", "REPLACE"), part] {
            assert_eq!(send(app, &request).status, status, "{request:?}");
        }
        let link = app.s3().presign("/sample/private", 600);
        assert_eq!(app.port(Kind::Bucket).http(&format!("GET {link}"), &[], "").0, status);
    }
    assert_fails(other.s3().rename(TOPIC, "private", "moved").map_err(describe), "AccessDenied");
    let rename = Request::new("PUT", "/sam/moved").query("renameObject", "");
    assert!(other.s3().send(&rename.header("x-amz-rename-source", "/sample/private")).is_err());
}

fn check_s3_forms(owner: &App, other: &App) {
    for signer in [None, Some(other), Some(&other.visiting(owner))] {
        let (status, answer) = post_form(owner, signer, "foreign");
        assert!(status == 403 && answer.contains("AccessDenied"), "{answer}");
    }
    assert_eq!(post_form(owner, Some(owner), "private").0, 204);
}

/// Each transaction has one part for the owner's data, after a write that its sender may make.
fn check_transactions(machine: &Machine, owner: &App, other: &App) {
    let key = json!({ "key": encode("private") });
    let record = json!({ "value": encode("private") });
    let put = |app: &App| json!({ "keyspace": app.name, "success": [{ "request_put": key }] });
    let append = |app: &App| json!({ "keyspace": app.resource(Kind::Topic), "success_records": [record] });
    let parts = [
        put(owner),
        json!({ "keyspace": owner.name, "compare": [key] }),
        json!({ "keyspace": owner.name, "success": [{ "request_range": key }] }),
        json!({ "keyspace": owner.name, "failure": [{ "request_delete_range": key }] }),
        append(owner),
        json!({ "keyspace": owner.resource(Kind::Topic), "failure_records": [record] }),
    ];
    for port in [machine.port(CLIENT_PORT), owner.port(Kind::Keyspace), other.port(Kind::Keyspace)] {
        let stranger = port.grpc().expect("a connection");
        let [foreign, own] =
            [other, owner].map(|app| stranger.clone().log_in(&app.login, &app.secret).expect("a login"));
        for part in &parts {
            let request = |sender: &App| {
                let first = if part["keyspace"] == owner.name { append(sender) } else { put(sender) };
                json!({ "parts": [first, part] })
            };
            assert_fails(stranger.call("TransactionCommit", request(owner)), "user name is empty");
            assert_fails(foreign.call("TransactionCommit", request(other)), "PermissionDenied");
            own.call("TransactionCommit", request(owner)).expect("committed");
        }
    }
}

fn check_s3_operations(owner: &App, other: &App) {
    let upload = begin_upload(owner);
    let mut findings = Vec::new();
    for (methods, path, queries, body) in S3_REQUESTS {
        let path = format!("/{TOPIC}{path}");
        for (method, query) in
            methods.split(' ').flat_map(|it| queries.split(' ').map(move |query| (it, query)))
        {
            let query = query.replace("ID", &upload);
            let header = match (method, &*query) {
                ("PUT", "acl") => ("x-amz-acl", "private"),
                _ => ("x-amz-object-attributes", "ETag"),
            };
            let mut request = Request::new(method, &path).body(body.as_bytes()).header(header.0, header.1);
            for parameter in query.split_terminator('&') {
                let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
                request = request.query(name, value);
            }
            let line = format!("{method} {path}?{query}");
            let unsigned = owner.port(Kind::Bucket).http(&line, &[(header.0, header.1.into())], body);
            let [foreign, own] =
                [other, owner].map(|app| send(app, &request)).map(|it| (it.status, it.text()));
            let answers = [unsigned, foreign, own];
            // `DeleteObjects` reports a refusal for each key.
            let denials =
                answers.each_ref().map(|(status, text)| *status == 403 || text.contains("AccessDenied"));
            if denials != [true, true, false] {
                findings.push(format!("{line}: {answers:?}"));
            }
        }
    }
    assert!(findings.is_empty(), "{}", findings.join("\n"));
}
