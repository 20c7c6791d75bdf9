//! `/metrics`, as Prometheus reads it.

use std::collections::BTreeMap;
use std::time::Instant;

use quorate_harness::{Cluster, TIMEOUT, wait_until};

use crate::common::{setup, start};
use crate::http::{ask, get, post};

/// The metrics that etcd's published alerts and dashboards use, with their types.
const PUBLISHED: &[(&str, &str)] = &[
    ("etcd_server_has_leader", "gauge"),
    ("etcd_server_is_leader", "gauge"),
    ("etcd_server_leader_changes_seen_total", "counter"),
    ("etcd_server_proposals_committed_total", "gauge"),
    ("etcd_server_proposals_applied_total", "gauge"),
    ("etcd_server_proposals_pending", "gauge"),
    ("etcd_server_proposals_failed_total", "counter"),
    ("etcd_server_quota_backend_bytes", "gauge"),
    ("etcd_server_apply_duration_seconds", "histogram"),
    ("etcd_server_slow_apply_total", "counter"),
    ("etcd_server_version", "gauge"),
    ("etcd_cluster_version", "gauge"),
    ("etcd_disk_wal_fsync_duration_seconds", "histogram"),
    ("etcd_disk_backend_commit_duration_seconds", "histogram"),
    ("etcd_mvcc_db_total_size_in_bytes", "gauge"),
    ("etcd_mvcc_db_total_size_in_use_in_bytes", "gauge"),
    ("etcd_mvcc_range_total", "counter"),
    ("etcd_mvcc_put_total", "counter"),
    ("etcd_mvcc_delete_total", "counter"),
    ("etcd_mvcc_txn_total", "counter"),
    ("etcd_network_client_grpc_received_bytes_total", "counter"),
    ("etcd_network_client_grpc_sent_bytes_total", "counter"),
    ("etcd_debugging_mvcc_watch_stream_total", "gauge"),
    ("etcd_debugging_mvcc_slow_watcher_total", "gauge"),
    ("grpc_server_started_total", "counter"),
    ("grpc_server_handled_total", "counter"),
    ("grpc_server_msg_received_total", "counter"),
    ("grpc_server_msg_sent_total", "counter"),
    ("process_resident_memory_bytes", "gauge"),
    ("process_cpu_seconds_total", "counter"),
    ("process_open_fds", "gauge"),
    ("process_max_fds", "gauge"),
    ("process_start_time_seconds", "gauge"),
];

/// Returns the types of the metrics, by name.
fn types(metrics: &str) -> BTreeMap<&str, &str> {
    metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect()
}

#[test]
fn every_sample_has_a_type_in_both_formats() {
    let cluster = start(1);
    let endpoint = cluster.endpoint(0);
    assert_eq!(post(&endpoint, "/v3/kv/put", r#"{"key":"eA=="}"#).status, 200);
    let text = get(&endpoint, "/metrics");
    assert!(text.head.contains("text/plain; version=0.0.4"), "{}", text.head);
    assert!(!text.body.contains("# EOF"));
    let accept = "Accept: application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5\r\n";
    let open = ask(&endpoint, "GET /metrics", accept, b"");
    assert!(open.head.contains("application/openmetrics-text; version=1.0.0"), "{}", open.head);
    assert!(open.body.ends_with("\n# EOF\n"));
    for (metrics, counter) in [(&text.body, ""), (&open.body, "_total")] {
        let types = types(metrics);
        for sample in metrics.lines().filter(|line| !line.starts_with('#')) {
            let name = sample.split(['{', ' ']).next().expect("a name");
            let has_type = |suffix: &str, kind: &str| {
                name.strip_suffix(suffix).and_then(|name| types.get(name)).is_some_and(|found| *found == kind)
            };
            let is_typed = ["gauge", "unknown"].into_iter().any(|kind| has_type("", kind))
                || has_type(counter, "counter")
                || ["_bucket", "_sum", "_count"].into_iter().any(|suffix| has_type(suffix, "histogram"));
            assert!(is_typed, "{sample} has no type");
        }
    }
    let types = types(&text.body);
    for (name, kind) in PUBLISHED {
        assert_eq!(types.get(name), Some(kind), "{name}");
    }
}

/// Returns the value in the first line of `metrics` that begins with `sample`, or 0 if there is none.
fn value(metrics: &str, sample: &str) -> f64 {
    let line = metrics.lines().find_map(|line| line.strip_prefix(sample));
    line.map_or(0.0, |rest| rest.rsplit(' ').next().and_then(|value| value.parse().ok()).expect("a number"))
}

#[test]
fn the_traffic_with_each_peer_is_measured() {
    let mut cluster = start(2);
    let endpoint = cluster.endpoint(0);
    let wait_for = |sample: &str| {
        wait_until!(value(&get(&endpoint, "/metrics").body, sample) != 0.0, TIMEOUT, "{sample} stays 0");
    };
    for sample in [
        "etcd_network_active_peers{Local=",
        "etcd_network_peer_sent_bytes_total{To=",
        "etcd_network_peer_received_bytes_total{From=",
        "etcd_network_peer_round_trip_time_seconds_count{To=",
    ] {
        wait_for(sample);
    }
    let metrics = get(&endpoint, "/metrics").body;
    let types = types(&metrics);
    assert_eq!(types.get("etcd_network_peer_round_trip_time_seconds"), Some(&"histogram"));
    let mean = value(&metrics, "etcd_network_peer_round_trip_time_seconds_sum")
        / value(&metrics, "etcd_network_peer_round_trip_time_seconds_count");
    assert!(mean > 0.0 && mean < TIMEOUT.as_secs_f64(), "{mean}");

    cluster.kill(1);
    wait_for("etcd_network_disconnected_peers_total{Local=");
    wait_for("etcd_network_peer_sent_failures_total{To=");
    // The two counters above may have risen before the peer was killed. So only the gauge of active peers
    // proves that the member has noticed the kill.
    let active_peers = || value(&get(&endpoint, "/metrics").body, "etcd_network_active_peers{");
    wait_until!(active_peers() == 0.0, TIMEOUT, "the peer stays active");
}

#[test]
fn calls_are_counted_by_outcome() {
    let setup = setup(1).flag("--metrics=extensive");
    let cluster = Cluster::start(setup);
    let endpoint = cluster.endpoint(0);
    for _ in 0..3 {
        assert_eq!(post(&endpoint, "/v3/kv/put", r#"{"key":"eA=="}"#).status, 200);
    }
    // Put over gRPC too, because it reaches the store by another path than the JSON gateway does.
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async { cluster.client(0).await.put("x", "1", None).await }).expect("put");
    assert_eq!(post(&endpoint, "/v3/kv/put", "{}").status, 400);
    assert_eq!(post(&endpoint, "/v3/lease/grant", r#"{"ID":1,"TTL":100}"#).status, 200);
    assert_eq!(post(&endpoint, "/v3/lease/keepalive", r#"{"ID":1}{"ID":2}"#).status, 200);
    let put = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    let renew = r#"grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream""#;
    for line in [
        "etcd_mvcc_put_total 4".to_owned(),
        "etcd_debugging_lease_granted_total 1".to_owned(),
        "etcd_debugging_lease_renewed_total 1".to_owned(),
        format!("grpc_server_handling_seconds_count{{{put}}} 5"),
        format!(r#"grpc_server_handling_seconds_bucket{{{put},le="+Inf"}} 5"#),
        format!("grpc_server_started_total{{{put}}} 5"),
        format!(r#"grpc_server_handled_total{{grpc_code="OK",{put}}} 4"#),
        format!(r#"grpc_server_handled_total{{grpc_code="InvalidArgument",{put}}} 1"#),
        format!("grpc_server_msg_received_total{{{put}}} 5"),
        format!("grpc_server_msg_sent_total{{{put}}} 4"),
        format!("grpc_server_msg_sent_total{{{renew}}} 2"),
        format!(r#"grpc_server_handled_total{{grpc_code="OK",{renew}}} 1"#),
    ] {
        cluster.shows(0, &line);
    }
}

/// Scripts search for a metric's name and labels as one string. So the labels must be sorted by name, as
/// etcd's Prometheus library sorts them.
#[test]
fn labels_are_sorted() {
    let cluster = Cluster::start(setup(2).flag("--metrics=extensive"));
    assert_eq!(post(&cluster.endpoint(0), "/v3/kv/put", r#"{"key":"eA=="}"#).status, 200);
    let mut labelled = 0;
    for line in get(&cluster.endpoint(0), "/metrics").body.lines().filter(|line| !line.starts_with('#')) {
        let Some((_, labels)) = line.split_once('{') else { continue };
        let names = labels.split(',').map(|label| label.split_once('=').expect("a label").0);
        let names: Vec<&str> = names.collect();
        // The labels must be sorted, except that `le`, a histogram bucket's upper bound, comes last.
        let (last, others) = names.split_last().expect("labels");
        assert!(
            others.is_sorted() && others.last().is_none_or(|before| before < last || *last == "le"),
            "{line}"
        );
        labelled += usize::from(names.len() > 1);
    }
    assert!(labelled > 20, "{labelled} samples have several labels");
}

/// etcd's alerts compare the database's total size with the quota, and assume that a defragmentation frees
/// the part that is not in use. So the total size that Quorate reports must equal the size in use. The alerts
/// also assume that requests wait during a backend commit. So the metric for commits must count only a small
/// part of a checkpoint's duration, since requests go on during the rest.
#[test]
fn sizes_and_commits_mean_what_alerts_take_them_for() {
    let cluster = start(1);
    let endpoint = cluster.endpoint(0);
    let put = format!(r#"{{"key":"eA==","value":"{}"}}"#, "eHh4".repeat(50_000));
    let metrics = || get(&endpoint, "/metrics").body;
    let begun = Instant::now();
    while value(&metrics(), "quorate_checkpoint_duration_seconds_count") < 3.0 {
        assert!(begun.elapsed() < TIMEOUT, "there is no checkpoint");
        (0..30).for_each(|_| assert_eq!(post(&endpoint, "/v3/kv/put", &put).status, 200));
    }
    let metrics = metrics();
    let [total, in_use, file] = [
        "etcd_mvcc_db_total_size_in_bytes",
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "quorate_state_file_bytes",
    ]
    .map(|name| value(&metrics, &format!("{name} ")));
    assert!(
        total == in_use && total > 4e6 && file > 4e6,
        "{total} bytes, {in_use} in use, {file} in the file"
    );
    let status = post(&endpoint, "/v3/maintenance/status", "{}").body;
    let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
    assert_eq!(status["dbSize"], status["dbSizeInUse"]);

    let [held_up, checkpoints] =
        ["etcd_disk_backend_commit_duration_seconds_sum", "quorate_checkpoint_duration_seconds_sum"]
            .map(|name| value(&metrics, name));
    assert!(held_up > 0.0 && held_up < checkpoints / 2.0, "{held_up} s of {checkpoints} s");
}
