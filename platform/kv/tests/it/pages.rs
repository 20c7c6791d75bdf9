//! The paged index: long histories beside an index in memory, and how many pages each operation touches.

use std::cell::Cell;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv::*;

use crate::common::{delete, get, keys, put};

#[derive(Clone, Debug)]
enum Step {
    Put(String),
    Delete(String, String),
    /// Compacts up to this many revisions before the newest.
    Compact(i64),
    /// Runs a step of the physical compaction.
    Remove(usize),
    Restart,
    /// Reads a range this many revisions before the newest.
    Read(String, String, i64),
}

fn key() -> impl Strategy<Value = String> {
    prop_oneof![2 => "b", 4 => "[abc\0]{1,4}", 1 => "[ac]x{130}"]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        30 => key().prop_map(Step::Put),
        6 => key().prop_map(|key| Step::Delete(key, String::new())),
        1 => (key(), key()).prop_map(|(from, to)| Step::Delete(from, to)),
        2 => (0..30_i64).prop_map(Step::Compact),
        3 => (1..40_usize).prop_map(Step::Remove),
        1 => Just(Step::Restart),
        8 => (key(), key(), 0..40_i64).prop_map(|(from, to, back)| Step::Read(from, to, back)),
    ]
}

fn compare_reads(states: &[State<MemoryStorage>; 2], from: &str, to: &str, revision: i64) {
    for (end, sort_order) in [(to, SortOrder::None), (to, SortOrder::Descend), ("", SortOrder::None)] {
        let range = Range { revision, sort_order, limit: 7, ..get(from, end) };
        assert_eq!(states[0].range(&range), states[1].range(&range), "{range:?}");
    }
    let [expected, found] = states.each_ref().map(|state| {
        let mut found = Vec::new();
        let revision = revision.max(state.compact_revision());
        state.scan_keys(from.as_bytes(), &to.as_bytes()[..1], revision, &mut |key| {
            found.push(key.to_vec());
            true
        });
        found
    });
    assert_eq!(expected, found);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    /// The key `b` gets so many versions that they fill several pages, and compactions overtake each other.
    #[test]
    fn a_paged_index_answers_like_one_in_memory(
        steps in prop::collection::vec(step(), 200..400),
        paged_at in 1..200_usize,
    ) {
        let mut states = [(); 2].map(|()| State::restore(MemoryStorage::new()));
        for (index, step) in steps.iter().enumerate() {
            let [memory, paged] = &mut states;
            if index >= paged_at {
                paged.page_index();
            }
            let command = match step {
                Step::Put(key) => Command::Put(put(key, "")),
                Step::Delete(from, to) => Command::DeleteRange(delete(from, to)),
                Step::Compact(back) => Command::Compact { revision: memory.revision() - back },
                Step::Remove(budget) => {
                    paged.compact_step(*budget);
                    prop_assert_eq!(paged.check(), Ok(()));
                    continue;
                }
                Step::Restart => {
                    *paged = State::restore(paged.storage().clone());
                    continue;
                }
                Step::Read(from, to, back) => {
                    let revision = (memory.revision() - back).max(1);
                    compare_reads(&states, from, to, revision);
                    continue;
                }
            };
            let index = index as u64 + 1;
            prop_assert_eq!(memory.apply(index, (1, 1), &command), paged.apply(index, (1, 1), &command));
        }
        prop_assert!(states[1].is_index_paged());
        prop_assert_eq!(states[1].check(), Ok(()));
        prop_assert_eq!(states[0].digest(), states[1].digest());
    }
}

/// A storage with pages of a realistic size, which counts the pages and records that are touched.
#[derive(Default)]
struct Counting {
    inner: MemoryStorage,
    touched: Cell<Touched>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Touched {
    pages_read: usize,
    pages_written: usize,
    record_scans: usize,
}

impl Counting {
    fn count(&self, counter: fn(&mut Touched) -> &mut usize) {
        let mut touched = self.touched.get();
        *counter(&mut touched) += 1;
        self.touched.set(touched);
    }
}

impl Storage for Counting {
    fn get(&self, revision: Revision) -> Option<Record> {
        self.inner.get(revision)
    }

    fn insert(&mut self, revision: Revision, record: Record) {
        self.inner.insert(revision, record);
    }

    fn remove(&mut self, revisions: &[Revision]) {
        self.inner.remove(revisions);
    }

    fn scan(&self, from: Revision, visit: &mut dyn FnMut(Revision, Record) -> bool) {
        self.count(|touched| &mut touched.record_scans);
        self.inner.scan(from, visit);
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

    fn pages(&self) -> Option<&dyn PageStore> {
        Some(self)
    }

    fn pages_mut(&mut self) -> Option<&mut dyn PageStore> {
        Some(self)
    }
}

impl PageStore for Counting {
    fn page_bytes(&self) -> usize {
        4000
    }

    fn page(&self, page: PageVersion) -> Bytes {
        self.count(|touched| &mut touched.pages_read);
        self.inner.page(page)
    }

    fn put_page(&mut self, id: u64, page: StoredPage) {
        self.count(|touched| &mut touched.pages_written);
        self.inner.put_page(id, page);
    }

    fn remove_page(&mut self, id: u64) {
        self.inner.remove_page(id);
    }

    fn scan_summaries(&self, visit: &mut dyn FnMut(PageVersion, Bytes)) {
        self.inner.scan_summaries(visit);
    }
}

const KEYS: u64 = 20_000;

/// Returns a name of 60 bytes. The names are in no order.
fn name(number: u64) -> String {
    format!("o{:016x}{:043}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15), 0)
}

fn apply(state: &mut State<Counting>, command: Command) {
    state.apply(state.meta().applied_index + 1, (1, 1), &command).outcome.expect("it is accepted");
}

/// Returns a state like a bucket's: each new key has also changed a counter, `c`.
fn filled() -> State<Counting> {
    let mut state = State::restore(Counting::default());
    for number in 0..KEYS {
        apply(&mut state, Command::Put(put(&name(number), "")));
        apply(&mut state, Command::Put(put("c", "")));
        state.page_index();
    }
    state.storage().touched.take();
    state
}

#[test]
fn an_operation_touches_few_pages_whatever_the_number_of_keys_and_versions() {
    let mut state = State::restore(filled().into_storage());
    assert_eq!(state.storage().touched.take(), Touched::default(), "a start reads only the summaries");
    assert!(state.index_bytes(2 * KEYS) <= 5 * KEYS, "{} bytes", state.index_bytes(2 * KEYS));
    let pages_read = |state: &State<Counting>| state.storage().touched.take().pages_read;
    let found = [state.at(b"c", 3), state.at(b"c", 20_001), state.at(name(KEYS).as_bytes(), i64::MAX)];
    assert_eq!(
        (found.map(|kv| kv.map(|kv| kv.version)), pages_read(&state)),
        ([Some(1), Some(10_000), None], 3)
    );
    assert_eq!((state.count(&keys("a", "p")), pages_read(&state)), (KEYS + 1, 1));
    state.scan_keys(b"c", b"c", 20_001, &mut |_| true);
    assert!(pages_read(&state) <= 2, "a scan passes the other versions of a key");
    apply(&mut state, Command::Put(put("c", "")));
    let Touched { pages_read, pages_written, .. } = state.storage().touched.take();
    assert!(pages_read == 1 && pages_written <= 2);
}

#[test]
fn a_compaction_reads_only_pages_with_garbage_and_merges_what_is_left() {
    let mut state = filled();
    let compact = |state: &mut State<Counting>| {
        apply(state, Command::Put(put("c", "")));
        apply(state, Command::Compact { revision: state.revision() });
        state.storage().touched.take();
        while state.compact_step(100) {}
        state.storage().touched.take().pages_read
    };
    compact(&mut state);
    apply(&mut state, Command::DeleteRange(delete(&name(7), "")));
    assert!(compact(&mut state) <= 4);
    let before = state.index_bytes(0);
    for number in (0..KEYS).filter(|number| number % 20 != 0) {
        apply(&mut state, Command::DeleteRange(delete(&name(number), "")));
    }
    compact(&mut state);
    assert!(state.index_bytes(0) <= before / 10, "{} of {before} bytes are left", state.index_bytes(0));
    assert_eq!(state.check(), Ok(()));
}

/// The planted bug is a checkpoint that saves the records without the pages, or the pages without them.
#[test]
fn the_check_finds_an_index_that_was_saved_apart_from_its_records() {
    let mut store = crate::common::Store::new();
    store.put("a", "");
    store.state.page_index();
    let old = store.state.storage().clone();
    store.put("b", "");
    let new = store.state.storage();
    for (records, pages) in [(new, &old), (&old, new)] {
        let mut mixed = records.clone();
        pages.scan_summaries(&mut |page, summary| {
            mixed.put_page(page.id, StoredPage { version: page.version, summary, content: pages.page(page) });
        });
        assert_eq!(State::restore(mixed).check(), Err("the index is not that of the stored records"));
    }
}
