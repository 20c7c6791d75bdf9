//! Tests `quorate topic follow`, with another cluster of Quorate as the source.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use quorate_harness::Cluster;
use quorate_kafka::Code;
use quorate_kafka::messages::{Request, alter_configs, create_partitions, fetch, metadata};

use super::client::{Client, batch};
use super::commands::{assert_refused, ok, said, shown};
use super::{client, start};

fn follow(source: &Cluster, rest: &str) -> String {
    format!("topic follow --from 127.0.0.1:{} {rest}", source.kafka_port(0))
}

/// Resets the settings of the topic `t`, and adds partitions to it.
fn change(kafka: &mut Client) -> [Code; 2] {
    let resource =
        alter_configs::RequestResource { resource_type: 2, resource_name: "t".into(), configs: vec![] };
    let reset = alter_configs::Request { resources: vec![resource], validate_only: false };
    let topic = create_partitions::RequestTopic { name: "t".into(), count: 9, assignments: None };
    let grow = create_partitions::Request { topics: vec![topic], timeout_ms: 30_000, validate_only: false };
    [kafka.call(1, &reset).results[0].error, kafka.call(1, &grow).results[0].error]
}

#[test]
fn a_topic_moves_with_its_offsets_settings_and_positions() {
    let [source, target] = &[start(1), start(1)];
    let [mut there, mut here] = [source, target].map(|cluster| client(cluster, &[0]));
    there.create_topic("t", 1, &[("retention.ms", "-1")]);
    let mut producer = there.producer("t", 0);
    producer.send(&mut there, &["a", "b", "c"]);
    ok(source, 0, "topic trim t --before 1");
    for group in ["moved", "rewound"] {
        assert_eq!(there.commit(group, "t", 0, 2), Code::NONE);
    }
    ok(target, 0, &follow(source, "--once"));
    assert_eq!(ok(target, 0, "topic read t"), "b\nc\n");
    assert_eq!(here.committed("moved", "t", 0), 2);
    assert_eq!(shown(target, 0, "topic show t")["settings"]["retention.ms"], "-1");
    assert_eq!(here.produce("t", 0, batch(&["early"], 0, None)), Err(Code::POLICY_VIOLATION));
    assert_refused(target, 0, "topic write t early", "follows another cluster");
    assert_refused(target, 0, "topic set t --partitions 9", "follows another cluster");
    assert_eq!(change(&mut here), [Code::POLICY_VIOLATION; 2]);
    assert!(said(target, 0, "status").contains("follow another cluster: t."));

    assert_eq!(here.commit("moved", "t", 0, 3), Code::NONE);
    assert_eq!(there.commit("rewound", "t", 0, 1), Code::NONE);
    producer.send(&mut there, &["d"]);
    ok(source, 0, "topic set t --partitions 2");
    there.producer("t", 1).send(&mut there, &["e"]);
    ok(target, 0, &follow(source, "--switch --quiet-seconds 1 --moved moved"));
    assert_eq!(["moved", "rewound"].map(|group| here.committed(group, "t", 0)), [3, 1]);
    assert_eq!(here.values("t", 1), ["e"]);
    assert_eq!(here.produce("t", 0, batch(&["f"], 0, None)), Ok(4));
    producer.send(&mut there, &["late"]);
    assert_refused(target, 0, &follow(source, "--once"), "records from offset 4 on");
    assert_eq!(change(&mut here), [Code::NONE; 2]);
    assert!(!said(target, 0, "status").contains("follow another cluster"));
}

#[test]
fn a_position_that_is_not_copied_fails_the_command_unless_its_group_has_moved() {
    let [source, target] = &[start(1), start(1)];
    let [mut there, mut here] = [source, target].map(|cluster| client(cluster, &[0]));
    there.create_topic("t", 1, &[]);
    there.producer("t", 0).send(&mut there, &["a", "b", "c"]);
    assert_eq!(there.commit("shop", "t", 0, 2), Code::NONE);
    let once = &follow(source, "--once");
    ok(target, 0, once);
    for offset in [1, 3] {
        assert_eq!(here.commit("shop", "t", 0, offset), Code::NONE);
        assert_refused(target, 0, once, "group shop: it has committed other positions");
    }
    assert_refused(target, 0, &follow(source, "--switch --quiet-seconds 1 --moved other"), "group shop");
    assert_refused(target, 0, "topic write t early", "follows another cluster");
    assert!(ok(target, 0, &format!("{once} --moved sh*")).contains("moved, not copied"));
    assert_eq!(here.committed("shop", "t", 0), 3);

    ok(target, 0, "topic groups --delete shop");
    ok(target, 0, once);
    assert_eq!(here.committed("shop", "t", 0), 2);
    assert_eq!(here.commit("shop", "t", 0, 2), Code::NONE);
    assert!(ok(target, 0, once).contains("committed here"));
}

/// Returns the port of a proxy that makes a broker look older: it has the call `key` up to `max_version`.
fn older_broker(port: u16, key: i16, max_version: i16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let own_port = listener.local_addr().expect("an address").port();
    let relay = move |mut client: TcpStream| -> io::Result<()> {
        let mut broker = TcpStream::connect(("127.0.0.1", port))?;
        let [from, to] = [port, own_port].map(|it| [&b"127.0.0.1\0\0"[..], &it.to_be_bytes()].concat());
        loop {
            let request = read_frame(&mut client)?;
            broker.write_all(&request)?;
            let mut answer = read_frame(&mut broker)?;
            // `ApiVersions` lists each call's key, and its lowest and highest version.
            if request[4..6] == [0, 18] {
                let call = answer[14..].chunks_mut(6).find(|it| it[..2] == key.to_be_bytes());
                call.expect("the call")[4..].copy_from_slice(&max_version.to_be_bytes());
            } else if let Some(at) = answer.windows(from.len()).position(|it| it == from) {
                answer[at..at + to.len()].copy_from_slice(&to);
            }
            client.write_all(&answer)?;
        }
    };
    thread::spawn(move || listener.incoming().flatten().for_each(|it| _ = thread::spawn(move || relay(it))));
    own_port
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    stream.take(u32::from_be_bytes(length).into()).read_to_end(&mut frame)?;
    Ok(frame)
}

#[test]
fn a_source_that_does_not_serve_topics_by_id_is_refused() {
    let [source, target] = &[start(1), start(1)];
    let mut there = client(source, &[0]);
    there.create_topic("t", 1, &[]);
    there.producer("t", 0).send(&mut there, &["a"]);
    // The versions of Kafka 2.7 and 3.0.
    for (key, max_version) in [(metadata::Request::API.key, 9), (fetch::Request::API.key, 12)] {
        let port = older_broker(source.kafka_port(0), key, max_version);
        assert_refused(target, 0, &format!("topic follow --from 127.0.0.1:{port} --once"), "Kafka 3.1");
    }
    assert_eq!(ok(target, 0, "topic read t"), "");
    ok(target, 0, &follow(source, "--once"));
    assert_eq!(ok(target, 0, "topic read t"), "a\n");
}

#[test]
fn a_source_with_a_login_is_copied_only_into_a_cluster_with_authentication() {
    let [source, target] = &[start(1), start(1)];
    let mut there = client(source, &[0]);
    there.create_topic("t", 1, &[]);
    there.producer("t", 0).send(&mut there, &["a"]);
    let enable = |cluster| {
        for line in ["user add root:word", "user grant-role root root", "auth enable"] {
            ok(cluster, 0, line);
        }
    };
    enable(source);
    let file = target.home().join("client.properties");
    let login =
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=root\nsasl.password=word";
    std::fs::write(&file, login).expect("a file");
    let line = follow(source, &format!("--once --from-config {}", file.display()));
    assert_refused(target, 0, &line, "--accept-open-target");
    assert_eq!(shown(target, 0, "topic list")["topics"], serde_json::json!([]));
    ok(target, 0, &format!("{line} --accept-open-target"));
    assert_eq!(ok(target, 0, "topic read t"), "a\n");
    enable(target);
    ok(target, 0, &format!("{line} --user root:word"));
}

mod long {
    use super::*;

    #[test]
    fn a_copy_that_cannot_continue_says_why() {
        let [source, target] = &[start(1), start(1)];
        let mut there = client(source, &[0]);
        let once = &follow(source, "--once t");
        assert_refused(target, 0, once, "has no topic t");
        there.create_topic("t", 1, &[]);
        there.producer("t", 0).send(&mut there, &["a"]);
        assert_refused(source, 0, once, "is not a copy");
        assert_refused(source, 0, "topic unfollow t", "does not follow");
        ok(target, 0, once);

        there.producer("t", 0).send(&mut there, &["b", "c", "d"]);
        ok(source, 0, "topic trim t --before 3");
        assert_refused(target, 0, once, "offsets 1 to 2");
        assert_eq!(ok(target, 0, "topic read t"), "a\n");
        ok(target, 0, &format!("{once} --accept-loss"));
        assert_eq!(ok(target, 0, "topic read t"), "d\n");

        assert_eq!(there.delete_topic("t"), Code::NONE);
        there.create_topic("t", 1, &[]);
        there.producer("t", 0).send(&mut there, &["new"; 9]);
        assert_refused(target, 0, once, "created it again");
        ok(target, 0, "topic delete t");
        thread::scope(|scope| (0..3).for_each(|_| _ = scope.spawn(|| ok(target, 0, once))));
        ok(target, 0, "topic unfollow t");
        let offset = client(target, &[0]).produce("t", 0, batch(&["own"], 0, None));
        assert!(offset.expect("appended") > crate::topics::AFTER_LOSS);
    }
}
