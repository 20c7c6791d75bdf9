//! Sends the same random requests to a genuine etcd and to Quorate. Expects the same answers, and at the end
//! the same `HashKV` and the same history of events.
//!
//! The test looks for genuine etcds in `$ETCD_BIN` (paths separated by colons) and on PATH. If there is none,
//! it prints a note and passes. Each sequence of requests is determined by its seed.
//! `QUORATE_DIFFERENTIAL_SEEDS=100` runs 100 sequences instead of 3.
//!
//! The known and deliberate differences are kept out of the requests, or out of the comparison:
//!
//! - The cluster id, member id and term in a header differ from server to server, so they are not compared.
//! - A lease's remaining seconds depend on the moment of the request, so only their sign is compared.
//! - If records are equal in the sort field, etcd returns them in an unspecified order. So the test compares
//!   only the sequence of the sort field's values, and the records as a set.
//! - Quorate and newer releases of etcd refuse unknown sort orders and sort fields, but 3.4 and 3.5 do not.
//! - Quorate keeps a tombstone that is exactly at the compacted revision. etcd does so only from 3.4.34 and
//!   3.5.16 on. So histories are compared from the revision after the compacted one.

mod answer;
mod generate;

use std::collections::BTreeSet;
use std::path::Path;

use answer::{Observation, carry_out};
use bytes::Bytes;
use generate::{Generator, Op};
use quorate_api::proto::{etcdserverpb as pb, mvccpb};
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::raw::{self, Raw, Watching};
use quorate_protocol::Random;
use tonic::Status;

use crate::common::start;

/// The number of requests in one sequence.
const LENGTH: usize = 400;

async fn compare(binary: &Path, seed: u64) {
    let etcd = Etcd::start(binary);
    let ours = start(1);
    println!("seed {seed} against etcd {}", etcd.version);
    let (left, right) = (raw::at(&etcd.endpoint()), raw::at(&ours.endpoint(0)));
    let mut generator =
        Generator { random: Random::new(seed), revision: 1, compacts: seed.is_multiple_of(2) };
    let mut trail: Vec<(Op, Observation)> = Vec::new();
    let mut compacted = 1;
    for step in 0..LENGTH {
        let op = generator.next();
        let (due, got) = tokio::join!(carry_out(&left, op.clone()), carry_out(&right, op.clone()));
        if due != got {
            panic!("{}", difference(&etcd, seed, step, &trail, &op, &due, &got));
        }
        if let (Op::Compact(request), Observation::Compact(_)) = (&op, &got) {
            compacted = compacted.max(request.revision);
        }
        generator.revision = got.revision().unwrap_or(generator.revision);
        trail.push((op, got));
    }
    varied(seed, &trail);
    let (due, got) = (raw::hash_kv(&etcd.endpoint(), 0).await, raw::hash_kv(&ours.endpoint(0), 0).await);
    assert_eq!(due, got, "seed {seed}: HashKV of etcd {} and ours", etcd.version);
    let from = if compacted > 1 { compacted + 1 } else { 2 };
    let due = history(&left, from, generator.revision).await.expect("etcd's history");
    let got = history(&right, from, generator.revision).await.expect("our history");
    assert!(due.len() > LENGTH / 20 || compacted > 1, "a history worth comparing: {}", due.len());
    for (due, got) in due.iter().zip(&got) {
        assert_eq!(due, got, "seed {seed}: an event of etcd {} and ours", etcd.version);
    }
    assert_eq!(due.len(), got.len(), "seed {seed}: events of etcd {} and ours", etcd.version);
}

/// Checks that a sequence is meaningful: many requests succeeded, and many were refused, for various reasons.
fn varied(seed: u64, trail: &[(Op, Observation)]) {
    let refusals: Vec<&str> = trail
        .iter()
        .filter_map(|(_, answer)| match answer {
            Observation::Refused(_, text) => Some(text.as_str()),
            _ => None,
        })
        .collect();
    let reasons: BTreeSet<&str> = refusals.iter().copied().collect();
    println!("seed {seed}: {} of {} refused: {reasons:?}", refusals.len(), trail.len());
    assert!(refusals.len() < trail.len() / 2 && reasons.len() >= 6, "seed {seed}: {reasons:?}");
}

fn difference(
    etcd: &Etcd,
    seed: u64,
    step: usize,
    trail: &[(Op, Observation)],
    op: &Op,
    due: &Observation,
    got: &Observation,
) -> String {
    let before: Vec<String> = trail.iter().rev().take(3).map(|done| format!("  {done:?}\n")).collect();
    format!(
        "seed {seed}, request {step} is answered otherwise than by etcd {}\nrequest {op:?}\netcd    {due:?}\nours    \
         {got:?}\nbefore it, newest first:\n{}",
        etcd.version,
        before.concat()
    )
}

/// Returns all events between two revisions.
async fn history(raw: &Raw, from: i64, to: i64) -> Result<Vec<mvccpb::Event>, Status> {
    let mut events: Vec<mvccpb::Event> = Vec::new();
    if from > to {
        return Ok(events);
    }
    let all = Bytes::from_static(&[0]);
    let request = pb::WatchCreateRequest {
        key: all.clone(),
        range_end: all,
        start_revision: from,
        prev_kv: true,
        ..Default::default()
    };
    let mut watching = Watching::open(raw, request).await?;
    let seen = |events: &[mvccpb::Event]| {
        events.last().and_then(|event| event.kv.as_ref()).map_or(0, |kv| kv.mod_revision)
    };
    while seen(&events) < to {
        let answer = watching.next().await?;
        if answer.canceled {
            return Err(Status::aborted(format!("canceled: {answer:?}")));
        }
        events.extend(answer.events);
    }
    Ok(events)
}

mod long {
    use super::*;

    #[test]
    fn answers_and_histories_are_those_of_genuine_etcd() {
        let seeds = std::env::var("QUORATE_DIFFERENTIAL_SEEDS").ok().and_then(|seeds| seeds.parse().ok());
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        for binary in etcd::find() {
            for seed in 1..=seeds.unwrap_or(3) {
                runtime.block_on(compare(&binary, seed));
            }
        }
    }
}
