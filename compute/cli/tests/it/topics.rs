//! Topics that follow another cluster. `clients/test_topics.py` has the other tests of topics.

use crate::cluster::Cluster;

#[test]
fn a_followed_topic_is_refused_until_it_is_switched() {
    let [source, copy] =
        [(); 2].map(|()| Cluster::without_processes(env!("CARGO_BIN_EXE_quorate-compute").into()));
    source.store(&["topic", "create", "orders"]);
    source.store(&["topic", "write", "orders", r#"{"n":3}"#]);
    let brokers = format!("127.0.0.1:{}", source.kafka_port);
    let follow = ["topic", "follow", "--from", &brokers, "orders"];
    copy.store(&[&follow[..], &["--once"]].concat());
    let query = ["sql", "SELECT sum(n) AS n FROM t", "--table", "t=topic:orders", "--format", "csv"];
    let error = copy.error(&query);
    assert!(error.contains("Query the source until the topic is switched"), "{error}");
    assert_eq!(source.printed(&query), "n\n3\n");
    copy.store(&[&follow[..], &["--switch", "--quiet-seconds", "1"]].concat());
    assert_eq!(copy.printed(&query), "n\n3\n");
}
