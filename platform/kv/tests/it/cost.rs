//! Tests how many records each operation reads from the storage.

use std::cell::Cell;

use crate::common::*;
use quorate_kv::*;

/// A storage that counts the records read.
#[derive(Default)]
struct Counting {
    inner: MemoryStorage,
    read: Cell<usize>,
}

impl Counting {
    fn count(&self) {
        self.read.set(self.read.get() + 1);
    }
}

impl Storage for Counting {
    fn get(&self, revision: Revision) -> Option<Record> {
        self.count();
        self.inner.get(revision)
    }
    fn insert(&mut self, revision: Revision, record: Record) {
        self.inner.insert(revision, record);
    }
    fn remove(&mut self, revisions: &[Revision]) {
        self.inner.remove(revisions);
    }
    fn scan(&self, from: Revision, visit: &mut dyn FnMut(Revision, Record) -> bool) {
        self.inner.scan(from, &mut |revision, record| {
            self.count();
            visit(revision, record)
        });
    }
    fn put_lease(&mut self, id: LeaseId, ttl: i64) {
        self.inner.put_lease(id, ttl);
    }
    fn remove_lease(&mut self, id: LeaseId) {
        self.inner.remove_lease(id);
    }
    fn leases(&self) -> Vec<(LeaseId, i64)> {
        self.inner.leases()
    }
    fn meta(&self) -> Meta {
        self.inner.meta()
    }
    fn set_meta(&mut self, meta: &Meta) {
        self.inner.set_meta(meta);
    }
    fn size(&self) -> Size {
        self.inner.size()
    }
}

/// Returns a state with a thousand keys at revisions 2 to 1001, with values of 100 bytes.
fn thousand() -> State<Counting> {
    let mut state = State::restore(Counting::default());
    for number in 0..1000 {
        let put = put(&format!("k{number:03}"), &"x".repeat(100));
        state.apply(number + 1, (1, 1), &Command::Put(put)).outcome.expect("a put");
    }
    state
}

fn reads<T>(state: &State<Counting>, work: impl FnOnce() -> T) -> (usize, T) {
    state.storage().read.set(0);
    let answer = work();
    (state.storage().read.get(), answer)
}

#[test]
fn a_put_reads_nothing() {
    let mut state = thousand();
    state.storage().read.set(0);
    state.apply(2000, (1, 1), &Command::Put(put("k500", "y"))).outcome.expect("a put");
    state.apply(2001, (1, 1), &Command::DeleteRange(delete("k600", "k700"))).outcome.expect("a removal");
    assert_eq!(state.storage().read.get(), 0);
}

#[test]
fn a_page_reads_what_it_returns() {
    let mut state = thousand();
    let page = |limit| Range { limit, ..get("k", "l") };
    let check = |state: &State<Counting>, range: Range, expected: usize| {
        let (read, outcome) = reads(state, || state.range(&range).expect("readable"));
        assert_eq!((read, outcome.count), (expected, 1000), "{range:?}");
    };
    check(&state, page(10), 10);
    check(&state, Range { count_only: true, ..page(0) }, 0);
    check(&state, Range { keys_only: true, ..page(0) }, 0);
    check(&state, Range { sort_order: SortOrder::Descend, ..page(10) }, 10);
    let oldest = Range {
        sort_order: SortOrder::Ascend,
        sort_target: SortTarget::Create,
        max_mod_revision: 900,
        ..page(1)
    };
    check(&state, oldest, 1);
    // Write 20 more keys, then read a page at the revision before these writes, as a paginating client does.
    for index in 0..20 {
        let write = put(&format!("k{index}new"), "");
        state.apply(2000 + index, (1, 1), &Command::Put(write)).outcome.expect("a put");
    }
    check(&state, Range { revision: 1001, ..page(10) }, 10);
}

#[test]
fn a_compare_and_put_reads_a_record_only_if_it_fails() {
    let mut state = thousand();
    let txn = Command::Txn(Box::new(Txn {
        success: vec![Op::Put(put("k500", "y"))],
        failure: vec![Op::Range(get("k500", ""))],
        ..when(keys("k500", ""), CompareTarget::Mod(502), CompareResult::Equal)
    }));
    for (index, read) in [(2000, 0), (2001, 1)] {
        assert_eq!(state.apply(index, (1, 1), &txn).revision, 1002);
        assert_eq!(state.storage().read.get(), read);
    }
}

/// Counts keys at past revisions in an index of several levels. The tests that compare the store with the
/// model have too few keys to build such an index.
#[test]
fn every_past_revision_is_counted_without_reading() {
    let mut state = thousand();
    let mut counts = Vec::new();
    for step in 0..600 {
        let key = format!("k{:03}", step * 35 % 1000);
        let command = match step % 3 {
            0 => Command::DeleteRange(delete(&key, &format!("{}:", &key[..3]))),
            _ => Command::Put(put(&key, "y")),
        };
        let revision = state.apply(2000 + step, (1, 1), &command).revision;
        counts.push((revision, state.count(&keys("k1", "k9")) as i64));
    }
    state.apply(3000, (1, 1), &Command::Compact { revision: counts[200].0 }).outcome.expect("a compaction");
    for &(revision, count) in &counts[200..] {
        state.compact_step(2);
        let range = Range { revision, count_only: true, ..get("k1", "k9") };
        assert_eq!(reads(&state, || state.range(&range).expect("readable").count), (0, count));
        let listed = state.range(&Range { count_only: false, ..range }).expect("readable");
        assert_eq!(listed.kvs.len() as i64, count);
    }
}

#[test]
fn conditions_on_numbers_read_nothing() {
    let state = thousand();
    let txn = when(keys("k", "l"), CompareTarget::Mod(5000), CompareResult::Less);
    assert_eq!(reads(&state, || state.txn_read(&txn).expect("readable").succeeded), (0, true));
}

#[test]
fn a_key_behind_a_long_history_is_found_through_the_index() {
    let mut state = thousand();
    state.apply(2000, (1, 1), &Command::Put(put("k001", "y"))).outcome.expect("a put");
    let (read, history) =
        reads(&state, || state.history(&keys("k001", ""), 1, 2000, 1000).expect("readable"));
    assert_eq!((read, history.events.len(), history.next), (2, 2, 1003));
}

/// A lagging watcher reads the history in batches of `batch_bytes`. That limit bounds both the number of
/// records that are read and the number of events that are sent.
#[test]
fn catching_up_reads_a_batch_at_a_time() {
    let state = thousand();
    let mut hub = Hub::new(state.revision(), HubOptions { batch_bytes: 1200, ..HubOptions::default() });
    hub.open(StreamId(1), 1000);
    let request = WatchCreate { range: keys("\0", "\0"), start_revision: 1, ..WatchCreate::default() };
    hub.create(StreamId(1), request, -1);
    let (read, more) = reads(&state, || hub.catch_up(&state, 1));
    assert_eq!((read, more), (12, true), "one beyond the batch shows where it ends");
    let sent: Vec<_> = hub.drain().map(|(_, message)| (message.events.len(), message.revision)).collect();
    assert_eq!(sent, [(0, 1001), (11, 12)]);
    let (read, _) = reads(&state, || while hub.catch_up(&state, 1) {});
    assert!(read < 1100, "{read} records for the other 989");
}

/// Watchers of different ranges cannot share a batch, so the host encodes the same events once per watcher.
/// The total size of these copies must stay bounded.
#[test]
fn many_lagging_watchers_do_not_overfill_their_stream() {
    let state = thousand();
    let options = HubOptions { stream_bytes: 2000, batch_bytes: 1200, ..HubOptions::default() };
    let mut hub = Hub::new(state.revision(), options);
    hub.open(StreamId(1), 1000);
    for id in 0..100 {
        let range = keys("k", &format!("l{id}"));
        hub.create(StreamId(1), WatchCreate { range, start_revision: 982, ..WatchCreate::default() }, -1);
    }
    let mut received: Vec<Vec<i64>> = vec![Vec::new(); 100];
    for _ in 0..2000 {
        hub.catch_up(&state, usize::MAX);
        let mut value_bytes = 0;
        for (_, message) in hub.drain() {
            value_bytes += 100 * message.events.len();
            let revisions = message.events.iter().map(|(event, _)| event.revision.main);
            received[message.watch_id as usize].extend(revisions);
        }
        assert!(value_bytes <= 3 * 2000, "{value_bytes} bytes are outstanding");
        hub.delivered(StreamId(1), usize::MAX);
    }
    assert!(received.into_iter().all(|revisions| revisions.into_iter().eq(982..=1001)));
}
