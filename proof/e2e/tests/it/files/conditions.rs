//! Tests conditional writes while members are killed. If several writers try to create the same key, exactly
//! one must win. If they increment a shared counter, each increment must count exactly once. A writer that
//! does not know the outcome of its write finds it out by reading the object.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_harness::s3::Condition;

use super::store::{BUCKET, INLINE_BYTES, Roaming, Store, scaled};

quorate_harness::under_each_protocol!(each_contested_key_has_one_winner, a_counter_is_exact);

const WRITERS: usize = 8;

/// Returns `text` padded with spaces. Every second writer gets a body that is too large to be stored inline.
fn body(writer: usize, text: &str) -> Vec<u8> {
    let mut body = text.as_bytes().to_vec();
    body.resize(100 + writer % 2 * INLINE_BYTES, b' ');
    body
}

/// Creates the key unless it exists. Returns true if this writer was the one that created it.
fn put_if_absent(roaming: &mut Roaming, writer: usize, key: &str) -> bool {
    let (own, mut may_have_won) = (body(writer, &writer.to_string()), false);
    let has_won = roaming.retry(|client| match client.put_if(BUCKET, key, &own, Condition::Absent) {
        Err(failure) if failure.status() == Some(412) => Ok(false),
        result => result.map(|_| true).inspect_err(|failure| may_have_won |= failure.is_outcome_unknown()),
    });
    has_won || may_have_won && roaming.retry(|client| client.get(BUCKET, key)).expect("it exists").body == own
}

fn each_contested_key_has_one_winner(protocol: &str) {
    let mut store = Store::start(protocol);
    // Every writer tries the first key that is not known to be taken, so all contend for the same one.
    let next = AtomicUsize::new(0);
    let claims = store.under_kills(WRITERS, |writer, mut roaming, is_enough| {
        let mut claims = Vec::new();
        while next.load(Ordering::SeqCst) < scaled(30, 1_000) || !is_enough.load(Ordering::SeqCst) {
            let number = next.load(Ordering::SeqCst);
            claims.push((number, writer, put_if_absent(&mut roaming, writer, &number.to_string())));
            next.fetch_max(number + 1, Ordering::SeqCst);
        }
        claims
    });
    let (claims, mut winners) = (claims.concat(), BTreeMap::<usize, Vec<usize>>::new());
    for (number, writer, has_won) in &claims {
        winners.entry(*number).or_default().extend(has_won.then_some(writer));
    }
    let mut roaming = store.roaming(0);
    for (number, winners) in &winners {
        let [winner] = winners[..] else { panic!("key {number} was won by {winners:?}") };
        let read = roaming.retry(|client| client.get(BUCKET, &number.to_string())).expect("it exists");
        assert_eq!(read.text().trim(), winner.to_string(), "key {number}");
    }
    println!("{} keys, {} claims", winners.len(), claims.len());
    assert!(claims.len() > 2 * winners.len(), "the writers have hardly contended");
}

/// Reads the object `counter`, which holds one count for each writer. Returns these counts and the ETag.
fn read_counter(roaming: &mut Roaming) -> (Vec<usize>, String) {
    let read = roaming.retry(|client| client.get(BUCKET, "counter")).expect("it exists");
    (
        read.text().split_whitespace().map(|count| count.parse().expect("a number")).collect(),
        read.etag().into(),
    )
}

/// Increments this writer's count in the counter from `own` to `own + 1`. Returns how often the conditional
/// put failed because the counter had changed since it was read.
fn increment(roaming: &mut Roaming, writer: usize, own: usize) -> usize {
    let (mut may_be_done, mut conflicts) = (false, 0);
    loop {
        let (mut counts, etag) = read_counter(roaming);
        if may_be_done && counts[writer] == own + 1 {
            return conflicts;
        }
        assert_eq!(counts[writer], own, "the number of writer {writer}");
        counts[writer] += 1;
        let text = counts.iter().map(usize::to_string).collect::<Vec<_>>().join(" ");
        let condition = Condition::Matches(&etag);
        match roaming.once(|client| client.put_if(BUCKET, "counter", &body(writer, &text), condition)) {
            Ok(_) => return conflicts,
            Err(failure) if failure.status() == Some(412) => conflicts += 1,
            Err(failure) if failure.is_transient() => may_be_done |= failure.is_outcome_unknown(),
            Err(failure) => panic!("{failure}"),
        }
    }
}

fn a_counter_is_exact(protocol: &str) {
    let mut store = Store::start(protocol);
    let zeros = "0 ".repeat(WRITERS);
    store.roaming(0).retry(|client| client.put(BUCKET, "counter", zeros.as_bytes()));
    let done = store.under_kills(WRITERS, |writer, mut roaming, is_enough| {
        let (mut own, mut conflicts) = (0, 0);
        while !is_enough.load(Ordering::SeqCst) {
            conflicts += increment(&mut roaming, writer, own);
            own += 1;
        }
        (own, conflicts)
    });
    let (counts, conflicts): (Vec<usize>, Vec<usize>) = done.into_iter().unzip();
    assert_eq!(read_counter(&mut store.roaming(0)).0, counts);
    let (total, conflicts): (usize, usize) = (counts.iter().sum(), conflicts.iter().sum());
    println!("counted to {total}, with {conflicts} conflicts");
    assert!(total >= WRITERS && conflicts > 0, "the writers have hardly contended");
}
