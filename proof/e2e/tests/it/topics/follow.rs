//! Tests `quorate topic follow`, with another cluster of Quorate as the source.

use quorate_api::proto::quorate as pb;
use quorate_harness::Cluster;
use quorate_kafka::Code;
use quorate_kafka::messages::{alter_configs, create_partitions};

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
    ok(target, 0, &follow(source, "--switch --quiet-seconds 1"));
    assert_eq!(["moved", "rewound"].map(|group| here.committed(group, "t", 0)), [3, 1]);
    assert_eq!(here.values("t", 1), ["e"]);
    assert_eq!(here.produce("t", 0, batch(&["f"], 0, None)), Ok(4));
    producer.send(&mut there, &["late"]);
    assert_refused(target, 0, &follow(source, "--once"), "records from offset 4 on");
    assert_eq!(change(&mut here), [Code::NONE; 2]);
    assert!(!said(target, 0, "status").contains("follow another cluster"));
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_copy_without_a_topic_id_takes_no_settings_of_a_recreated_topic() {
        let [source, target] = &[start(1), start(1)];
        let mut there = client(source, &[0]);
        let once = &follow(source, "--once t");
        there.create_topic("t", 1, &[]);
        there.producer("t", 0).send(&mut there, &["a", "b"]);
        // A copy from Kafka before 2.8 has the topic id 0.
        let identity = format!("{}/0", there.metadata("t").cluster_id.expect("an id"));
        let request =
            pb::TopicFollowRequest { name: "t".into(), source: identity, partitions: 1, settings: vec![] };
        target.raw(0).call(request).await.expect("a copy");
        ok(target, 0, once);
        ok(source, 0, "topic set t --partitions 2 --config retention.ms=-1");
        ok(target, 0, once);

        for (partitions, records, why) in
            [(1, 2, "fewer partitions"), (2, 1, "truncated"), (3, 3, "other records")]
        {
            assert_eq!(there.delete_topic("t"), Code::NONE);
            there.create_topic("t", partitions, &[("retention.ms", "3600000")]);
            there.producer("t", 0).send(&mut there, &vec!["new"; records]);
            assert_refused(target, 0, once, why);
            assert_eq!(shown(target, 0, "topic show t")["settings"]["retention.ms"], "-1");
            assert_eq!(client(target, &[0]).metadata("t").topics[0].partitions.len(), 2);
        }
    }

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
        std::thread::scope(|scope| (0..3).for_each(|_| _ = scope.spawn(|| ok(target, 0, once))));
        ok(target, 0, "topic unfollow t");
        let offset = client(target, &[0]).produce("t", 0, batch(&["own"], 0, None));
        assert!(offset.expect("appended") > crate::topics::AFTER_LOSS);
    }
}
