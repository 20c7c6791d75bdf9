//! The export of a virtual host, and its restore into another cluster.

use bytes::Bytes;
use quorate_amqp_wire::Value;
use quorate_amqp_wire::method::*;
use quorate_kv::{Revision, Storage};
use quorate_protocol::EntryKind;
use quorate_protocol::codec::Writer;
use quorate_queues::{Entry, Export, ImportOutcome, ImportStep, Output, SavedRecord};

use crate::client::{consume, declare, declare_with, deliveries, error, get, reject, short};
use crate::cluster::{Cluster, REPEAT_TICKS};

/// Returns the records, unless they are only a part.
fn export(cluster: &Cluster) -> Option<Vec<SavedRecord>> {
    let mut export = Export::default();
    let mut records = Vec::new();
    cluster.members[0].checkpoint().scan(Revision::default(), &mut |_, record| {
        records.extend(export.save(record));
        true
    });
    (!export.is_partial()).then_some(records)
}

/// The backup has the queue `q` with a consumed, an unacknowledged and a ready message, and an exclusive
/// queue.
fn backup() -> Vec<SavedRecord> {
    let mut cluster = Cluster::new(3);
    let client = cluster.connect(2);
    cluster.call(client, QueueDeclare { exclusive: true, ..declare("own") });
    cluster.call(client, declare("q"));
    cluster
        .call(client, QueueBind { queue: short("q"), exchange: short("amq.fanout"), ..Default::default() });
    cluster.publish(client, "q", ["consumed", "held", "ready"]);
    cluster.call(client, BasicGet { no_ack: true, ..get("q") });
    cluster.call(client, get("q"));
    export(&cluster).expect("no restore is running")
}

fn import(cluster: &mut Cluster, step: ImportStep) -> ImportOutcome {
    cluster.commit(EntryKind::Command, Writer::whole(&Entry::Import { member: 1, request: 7, step }));
    let outputs = cluster.apply_next(0).expect("an entry");
    let Some(&Output::Imported { request: 7, outcome }) = outputs.last() else { panic!("{outputs:?}") };
    cluster.pass_on(0, outputs);
    cluster.settle();
    // A restart at any step finds the same state.
    cluster.check_replicas();
    outcome
}

fn begin(cluster: &mut Cluster, origin: &'static str) -> ImportOutcome {
    import(cluster, ImportStep::Begin { origin: Bytes::from(origin) })
}

/// Sends each record as a page, and returns the step that finishes the restore.
fn upload(cluster: &mut Cluster, records: &[SavedRecord]) -> ImportStep {
    let accepted @ ImportOutcome::Accepted { attempt } = begin(cluster, "origin") else { panic!("refused") };
    for (number, record) in (0..).zip(records) {
        assert_eq!(
            import(cluster, ImportStep::Page { attempt, number, records: vec![record.clone()] }),
            accepted
        );
    }
    ImportStep::Finish { attempt, pages: records.len() as u64 }
}

fn assert_restored(cluster: &mut Cluster) {
    cluster.run_for(8 * REPEAT_TICKS);
    let client = cluster.connect(0);
    let state = &cluster.members[0].state;
    assert_eq!(Vec::from_iter(state.bindings("q").map(|it| it.exchange)), [short("amq.fanout")]);
    assert_eq!(state.census().connections, 1);
    assert_eq!(deliveries(&cluster.call(client, consume("q"))), ["held*", "ready*"]);
    assert_eq!(error(&cluster.call(client, get("own"))).0, 404);
}

#[test]
fn a_restore_closes_the_clients_and_requeues_what_was_held() {
    let mut cluster = Cluster::new(2);
    let early = cluster.connect(1);
    let finish = upload(&mut cluster, &backup());
    assert_eq!(error(&cluster.received(early)).0, 320);
    assert!(export(&cluster).is_none(), "half a restore must not be saved");
    assert_eq!(import(&mut cluster, finish), ImportOutcome::Finished);
    cluster.run_for(4);
    assert_eq!(begin(&mut cluster, "origin"), ImportOutcome::Finished, "time alone changes nothing");
    assert_eq!(begin(&mut cluster, "another"), ImportOutcome::NotEmpty);
    assert_restored(&mut cluster);
    assert!(export(&cluster).is_some());
    assert_eq!(begin(&mut cluster, "origin"), ImportOutcome::NotEmpty, "a client has changed it");
}

#[test]
fn a_second_attempt_replaces_an_interrupted_one() {
    let records = backup();
    let mut cluster = Cluster::new(2);
    let interrupted = upload(&mut cluster, &records[..records.len() / 2]);
    let finish = upload(&mut cluster, &records);
    assert_eq!(import(&mut cluster, interrupted), ImportOutcome::Superseded);
    let ImportStep::Finish { attempt, pages } = finish else { unreachable!() };
    assert_eq!(
        import(&mut cluster, ImportStep::Finish { attempt, pages: pages + 1 }),
        ImportOutcome::Superseded
    );
    assert_eq!(import(&mut cluster, finish), ImportOutcome::Finished);
    assert_restored(&mut cluster);
}

#[test]
fn a_virtual_host_with_a_queue_is_left_alone() {
    let mut cluster = Cluster::new(1);
    let client = cluster.connect(0);
    cluster.call(client, declare("mine"));
    assert_eq!(begin(&mut cluster, "origin"), ImportOutcome::NotEmpty);
    assert_eq!(cluster.depth(client, "mine"), 0);
}

#[test]
fn records_that_refer_to_absent_ones_are_refused() {
    let mut records = backup();
    records.retain(|record| !Writer::whole(record).windows(5).any(|bytes| bytes == b"ready"));
    let mut cluster = Cluster::new(1);
    let finish = upload(&mut cluster, &records);
    assert_eq!(import(&mut cluster, finish), ImportOutcome::Damaged);
    assert!(cluster.members[0].state.is_restoring());
}

#[test]
fn a_restore_keeps_the_level_and_does_not_count_as_disuse() {
    let (mut source, client) = Cluster::at_level_7(1).and_queues([
        declare_with("unused", [("x-expires", Value::I32(2_000))]),
        declare_with("q", [("x-queue-type", "quorum".into())]),
    ]);
    source.publish(client, "q", ["m"]);
    source.run_for(1);
    let mut cluster = Cluster::new(1);
    let finish = upload(&mut cluster, &export(&source).expect("no restore is running"));
    cluster.run_for(10);
    assert_eq!(import(&mut cluster, finish), ImportOutcome::Finished);
    cluster.run_for(3);
    assert_eq!(cluster.members[0].state.census().queues, 2);
    cluster.run_for(8 * REPEAT_TICKS);
    let client = cluster.connect(0);
    for tag in 1..=25 {
        cluster.call(client, get("q"));
        cluster.call(client, reject(tag, true));
    }
    cluster.publish(client, "q", ["new"]);
    assert_eq!(deliveries(&cluster.call(client, consume("q"))), ["m*", "new"]);
}

#[test]
fn a_lower_level_refuses_a_backup_as_release_0_5_does() {
    let records = backup();
    // That release refuses a page with the key 0.
    assert!(
        records.iter().any(|record| Writer::whole(record).starts_with(&Writer::whole(&Bytes::from("\0"))))
    );
    let mut cluster = Cluster::at_level_7(2);
    let ImportOutcome::Accepted { attempt } = begin(&mut cluster, "origin") else { panic!("refused") };
    let page = ImportStep::Page { attempt, number: 0, records: records.clone() };
    assert_eq!(import(&mut cluster, page), ImportOutcome::Damaged);
    cluster.raise_level();
    let finish = upload(&mut cluster, &records);
    assert_eq!(import(&mut cluster, finish), ImportOutcome::Finished);
    assert_restored(&mut cluster);
}
