//! Tests the applications' shares of Kafka's limits, and the trash when groups of topics are lost.

use quorate_harness::kafka::{Client, batch, commitment, production};
use quorate_harness::{Cluster, TIMEOUT};
use quorate_kafka::Code;
use quorate_kafka::messages::{incremental_alter_configs, init_producer_id};
use quorate_streams::{SHARDS, shard_of_group};
use serde_json::{Value, json};

use super::application::App;
use super::machine::{Machine, cluster};
use super::{assert_fails, describe, items, retry};

/// Returns names of consumer groups or transactional ids that this shard coordinates.
fn names_in(shard: u8, prefix: &str) -> Vec<String> {
    let names = (0..1_000).map(|number| format!("{prefix}.{number}"));
    names.filter(|name| shard_of_group(name) == shard).collect()
}

fn set_limit(root: &App, name: &str, value: &str) {
    use incremental_alter_configs::{Request, RequestConfig, RequestResource};
    let configs = vec![RequestConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
    let resources = vec![RequestResource { resource_type: 4, resource_name: String::new(), configs }];
    let answer = retry(|| root.kafka()).call(1, &Request { resources, validate_only: false });
    assert_eq!(answer.expect("an answer").results[0].error, Code::NONE);
}

fn init_transactions(app: &App, id: &str) -> Code {
    let transactional_id = Some(id.into());
    let request =
        init_producer_id::Request { transactional_id, transaction_timeout_ms: 1_000, ..Default::default() };
    retry(|| app.kafka()).call(4, &request).expect("an answer").error
}

/// Sends the first batch of each producer, all in one request.
fn produce(app: &App, producers: &[i64]) -> Vec<Code> {
    let first_of = |producer: i64| production(&app.topic(), 0, batch(&["v"], 0, Some((producer, 0, 0))));
    let mut request = first_of(0);
    request.topics = producers.iter().flat_map(|producer| first_of(*producer).topics).collect();
    let answer = retry(|| app.kafka()).call(12, &request).expect("an answer");
    answer.topics.iter().map(|topic| topic.partitions[0].error).collect()
}

/// An application can be restored only once all its parts are in the trash, so its retention starts then.
fn check_retention_starts_after_deletion(machine: &Machine) {
    machine.ok("app delete shop");
    let trash = machine.json("trash list");
    let time = |name: &str| trash["items"][0][name].as_u64().expect("a time");
    assert!(items(&trash["items"][0]["parts"]).contains(&json!("topic/shop.orders")), "{trash}");
    assert!(time("expires_ms") - time("deleted_ms") > 24 * 3_600_000, "{trash}");
}

fn run(cluster: &Cluster, line: &str) -> Value {
    let words = Vec::from_iter(line.split(' ').chain(["-w", "json", "--command-timeout=30s"]));
    serde_json::from_str(&cluster.retry(&[0], &words, TIMEOUT)).unwrap_or_default()
}

/// Starts two members that have half of the shards each, and the topic `t` with a partition in every shard.
fn start_pair() -> Cluster {
    let cluster = Cluster::start(crate::common::setup(2).protocol("raft").with_kafka().at_highest_level());
    for line in ["replicas 1 --force", "trash retention 1h", "topic create t --partitions 12"] {
        run(&cluster, line);
    }
    cluster
}

/// Continues with the first member alone. Returns the plan for the shards that are lost by that.
fn continue_alone(cluster: &mut Cluster) -> Value {
    cluster.launch_with(0, &["--force-new-cluster", "--surviving-members=m0"]);
    cluster.await_ready(0);
    retry(|| {
        let plan = run(cluster, "topic reset-lost");
        if items(&plan["shards"]).is_empty() { Err(plan.to_string()) } else { Ok(plan) }
    })
}

mod long {
    use super::*;

    #[test]
    fn an_application_takes_only_its_share_of_a_shard() {
        let [mut machine] = cluster("");
        let [shop, billing] = ["shop", "billing"].map(|name| machine.create_app(name));
        machine.ok("user add operator:secret");
        machine.ok("user grant-role operator root");
        for (name, value) in [("groups", "5"), ("transactional.ids", "5"), ("producers", "50")] {
            set_limit(&shop.with_login("operator", "secret"), &format!("shard.max.{name}"), value);
        }
        let names = names_in(0, "shop");
        for name in names[..4].iter().chain(&names[..1]) {
            retry(|| shop.commit(name));
            assert_eq!(init_transactions(&shop, name), Code::NONE);
        }
        assert_fails(shop.commit(&names[4]), &describe(Code::POLICY_VIOLATION));
        machine.process().says("its share of a shard's limit: let it use less, or raise shard.max.groups");
        assert_eq!(init_transactions(&shop, &names[4]), Code::POLICY_VIOLATION);
        let other = names_in(0, "billing").remove(0);
        assert_eq!((billing.commit(&other), init_transactions(&billing, &other)), (Ok(()), Code::NONE));

        assert_eq!(produce(&shop, &Vec::from_iter(0..40)), [Code::NONE; 40]);
        assert_eq!(produce(&shop, &[0, 40, 1]), [Code::NONE, Code::POLICY_VIOLATION, Code::NONE]);
        check_retention_starts_after_deletion(&machine);
    }

    #[test]
    fn the_reset_of_a_lost_shard_rewinds_the_offsets_of_a_trashed_topic() {
        let mut cluster = start_pair();
        let mut kafka = Client::new(vec![cluster.kafka_port(0)]);
        let group_in = |shard| names_in(shard, "group").remove(0);
        for group in (0..SHARDS).map(group_in) {
            let mut request = commitment(&group, "t", 0, 1);
            request.topics.extend((1..12).flat_map(|index| commitment(&group, "t", index, 1).topics));
            assert_eq!(kafka.send_commit(&request), Code::NONE);
        }
        run(&cluster, "topic delete t");
        (0..2).for_each(|at| cluster.kill(at));
        continue_alone(&mut cluster);
        let plan = run(&cluster, "topic reset-lost --apply");
        assert_eq!(plan["topics"][0]["name"], "t");
        run(&cluster, "trash restore topic/t");
        let kept = (0..SHARDS).find(|it| !items(&plan["shards"]).contains(&json!(it))).expect("a shard");
        for index in 0..12 {
            let is_reset = items(&plan["topics"][0]["partitions"]).contains(&json!(index));
            assert_eq!(kafka.committed(&group_in(kept), "t", index), i64::from(!is_reset), "{index}");
        }
    }

    #[test]
    fn a_keyspace_is_restored_while_the_catalog_is_down() {
        let mut cluster = start_pair();
        run(&cluster, "keyspace create k --replicas 2");
        run(&cluster, "keyspace delete k");
        let trash = run(&cluster, "trash list");
        // The catalog is the last group that was created before the keyspace.
        let catalog = trash["items"][0]["id"].as_u64().expect("an id") - 1;
        (0..2).for_each(|at| cluster.kill(at));
        std::fs::remove_dir_all(cluster.data_dir(0).join(format!("state-{catalog}"))).expect("a replica");
        assert_eq!(continue_alone(&mut cluster)["catalog"], true);
        assert_eq!(run(&cluster, "trash list"), trash);
        run(&cluster, "trash restore keyspace/k");
        assert_eq!(run(&cluster, "trash list")["items"], json!([]));
    }
}
