//! Tests automatic maintenance. History is compacted once it exceeds the configured retention. When the quota
//! is reached, writes are refused until there is room again. Also tests the alarms and downgrades that an
//! operator requests.

use std::time::{Duration, Instant};

use etcd_client::{Client, DeleteOptions, GetOptions};
use pb::AlarmType;
use pb::alarm_request::AlarmAction;
use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::raw::{self, Raw};
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use crate::common::{setup, start};

const QUOTA_BYTES: usize = 3_000_000;
const VALUE_BYTES: usize = 900_000;

/// Returns true if the history at `revision` is compacted.
async fn is_compacted(client: &mut Client, revision: i64) -> bool {
    let answer = client.get("key", Some(GetOptions::new().with_revision(revision))).await;
    answer.is_err_and(|error| error.to_string().contains("required revision has been compacted"))
}

#[tokio::test(flavor = "multi_thread")]
async fn history_is_compacted_and_growth_is_bounded_without_being_asked() {
    let setup = setup(1)
        .flag("--auto-compaction-mode=periodic")
        .flag("--auto-compaction-retention=1s")
        .flag(&format!("--quota-backend-bytes={QUOTA_BYTES}"));
    let cluster = Cluster::start(setup);
    let mut client = cluster.client(0).await;

    client.put("key", "old", None).await.expect("put");
    let first = client.get("key", None).await.expect("get").header().map_or(0, |header| header.revision());
    client.put("key", "new", None).await.expect("put");
    wait_until!(is_compacted(&mut client, first).await, TIMEOUT, "it is never compacted");
    let kept = client.get("key", None).await.expect("get");
    assert_eq!(kept.kvs()[0].value(), b"new", "the newest value is never compacted");

    let value = vec![b'x'; VALUE_BYTES];
    let mut grown = 0;
    let refusal = loop {
        match client.put(format!("large/{grown}"), value.clone(), None).await {
            Ok(_) => grown += 1,
            Err(error) => break error.to_string(),
        }
        assert!(grown <= 2 * QUOTA_BYTES / VALUE_BYTES, "growth has no bound");
    };
    assert!(refusal.contains("etcdserver: mvcc: database space exceeded"), "{refusal}");
    assert!(grown * VALUE_BYTES >= QUOTA_BYTES - VALUE_BYTES, "refused long before the quota: {grown}");

    let raw = cluster.raw(0);
    let alarms = alarms(&raw, AlarmAction::Get, AlarmType::None).await;
    assert_eq!(alarms, [AlarmType::Nospace], "the refusal raises the alarm");

    client.delete("large/", Some(DeleteOptions::new().with_prefix())).await.expect("deletes still work");
    wait_until!(client.put("small", "x", None).await.is_ok(), TIMEOUT, "there is no room again");
    assert!(raw::status(&cluster.endpoint(0)).await.expect("a status").errors.is_empty());
}

/// The quota must hold to within 10%, even if clients write through all members at once, as fast as they can.
#[tokio::test(flavor = "multi_thread")]
async fn the_quota_is_kept_within_a_tenth() {
    const QUOTA: usize = 16_000_000;
    const VALUE: usize = 50_000;
    let setup = setup(3).flag(&format!("--quota-backend-bytes={QUOTA}"));
    let cluster = Cluster::start(setup);
    let mut writers = Vec::new();
    for writer in 0..12 {
        let mut client = cluster.client(writer % 3).await;
        writers.push(tokio::spawn(async move {
            let mut stored = 0;
            let begun = Instant::now();
            loop {
                match client.put(format!("{writer}/{stored}"), vec![b'x'; VALUE], None).await {
                    Ok(_) => stored += 1,
                    Err(error) if error.to_string().contains("database space exceeded") => break stored,
                    // An election fails the puts that are in flight.
                    Err(error) => assert!(begun.elapsed() < TIMEOUT, "{error}"),
                }
            }
        }));
    }
    let mut stored = 0;
    for writer in writers {
        stored += VALUE * writer.await.expect("a writer");
    }
    assert!(stored.abs_diff(QUOTA) <= QUOTA / 10, "{stored} bytes were stored");
}

/// Sends an alarm request, and returns the alarms that its answer lists.
async fn alarms(raw: &Raw, action: AlarmAction, alarm: AlarmType) -> Vec<AlarmType> {
    let request = pb::AlarmRequest { action: action.into(), member_id: 7, alarm: alarm.into() };
    let answer = raw.call(request).await.expect("an answer");
    answer.alarms.iter().map(|alarm| alarm.alarm()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn alarms_raised_by_hand_stay_until_they_are_cleared() {
    let cluster = start(3);
    let raws = [0, 1, 2].map(|at| cluster.raw(at));
    let (nospace, corrupt) = (AlarmType::Nospace, AlarmType::Corrupt);
    cluster.client(0).await.put("k", "x", None).await.expect("put");
    for (alarm, refusal) in
        [(nospace, "etcdserver: mvcc: database space exceeded"), (corrupt, "etcdserver: corrupt cluster")]
    {
        assert_eq!(alarms(&raws[0], AlarmAction::Deactivate, alarm).await, []);
        assert_eq!(alarms(&raws[0], AlarmAction::Activate, alarm).await, [alarm]);
        // Wait longer than the interval at which a member checks its own alarms. That check must
        // not clear this alarm.
        tokio::time::sleep(Duration::from_millis(1200)).await;
        for (at, raw) in raws.iter().enumerate() {
            assert_eq!(alarms(raw, AlarmAction::Get, AlarmType::None).await, [alarm], "member {at}");
            let mut client = cluster.client(at).await;
            let error = client.put("k", "y", None).await.expect_err("refused").to_string();
            assert!(error.contains(refusal), "{error}");
            assert_eq!(client.get("k", None).await.expect("reads go on").kvs()[0].value(), b"x");
            let errors = raw::status(&cluster.endpoint(at)).await.expect("a status").errors;
            assert_eq!(errors, [format!("memberID:7 alarm:{} ", alarm.as_str_name())]);
        }
        assert_eq!(alarms(&raws[1], AlarmAction::Deactivate, alarm).await, [alarm]);
        assert_eq!(alarms(&raws[2], AlarmAction::Get, alarm).await, []);
        wait_until!(raws[2].call(raw::put("k", "x")).await.is_ok(), TIMEOUT, "puts are still refused");
    }
    for (action, alarm) in [(9, 0), (0, 9)] {
        let request = pb::AlarmRequest { action, member_id: 0, alarm };
        let refusal = raws[0].call(request).await.expect_err("an unknown number");
        assert_eq!(refusal.code(), tonic::Code::InvalidArgument);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_downgrade_is_checked_and_shown() {
    let cluster = start(1);
    let raw = cluster.raw(0);
    let ask = async |action: i32, version: &str| {
        let request = pb::DowngradeRequest { action, version: version.to_owned() };
        match raw.call(request).await {
            Ok(answer) => answer.version,
            Err(status) => status.message().to_owned(),
        }
    };
    let (validate, enable, cancel) = (0, 1, 2);
    let in_progress = "etcdserver: cluster has a downgrade job in progress";
    assert_eq!(ask(validate, "3.6.0").await, "3.7.0");
    assert_eq!(ask(cancel, "").await, "etcdserver: no inflight downgrade job");
    assert_eq!(ask(validate, "x").await, "etcdserver: wrong downgrade target version format");
    assert_eq!(ask(enable, "3.5").await, "etcdserver: invalid downgrade target version");
    assert_eq!(ask(enable, "3.6").await, "3.7.0");
    assert_eq!(ask(enable, "3.6").await, in_progress);
    assert_eq!(ask(validate, "3.6").await, in_progress);
    let shown =
        raw::status(&cluster.endpoint(0)).await.expect("a status").downgrade_info.expect("always there");
    assert_eq!((shown.enabled, shown.target_version.as_str()), (true, "3.6.0"));
    assert_eq!(ask(cancel, "").await, "3.7.0");
    assert_eq!(ask(9, "").await, "etcdserver: unknown method");
}
