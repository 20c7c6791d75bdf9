//! What a journal keeps in its store.

use bytes::Bytes;
use quorate_cache::{Content, Entry, Journal, JournalState};
use quorate_golden::encodings::{Form, check};
use quorate_group::{Context, Kind, Now, Replicated};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::codec::Writer;

/// Returns a journal with one epoch that has these contents.
fn journal_of(contents: impl IntoIterator<Item = Content>) -> JournalState<MemoryStorage> {
    let mut state = JournalState::restore(State::restore(MemoryStorage::new())).expect("it is empty");
    let now = Now { monotonic_ms: 0, wall_us: 0 };
    let mut context =
        Context { now, is_leader: false, is_established: false, proposals: Vec::new(), outputs: Vec::new() };
    let begin = Entry::Begin { ends: 0, round: 1, nonce: 2, seed: (3, 4) };
    let numbered = (0..).zip(contents).map(|(number, content)| Entry::Numbered { epoch: 1, number, content });
    for (index, entry) in (1..).zip([begin].into_iter().chain(numbered)) {
        let encoded = Writer::whole(&entry);
        Journal::<MemoryStorage>::default().apply(&mut state, index, (entry, encoded), &mut context);
    }
    state.save();
    state
}

#[test]
fn the_saved_head_keeps_its_encoding() {
    let state =
        journal_of([Content::BeginRewrite((3, 4)), Content::EndRewrite, Content::BeginRewrite((3, 4))]);
    let form = Form::<(Bytes, _)> {
        kind: |saved| format!("{saved:?}"),
        encode: |(saved, _)| saved.clone(),
        decode: |saved| {
            let mut store = State::restore(MemoryStorage::new());
            store.set_transactions(saved.clone());
            (saved, JournalState::restore(store).expect("a recorded head").bounds())
        },
    };
    check(
        "tests/encodings/head-level-6.txt",
        &form,
        [(state.store().meta().transactions.clone(), state.bounds())],
    );
}

#[test]
fn a_rewrite_deletes_the_records_before_it() {
    let batch = || Content::LastPiece(vec![7; 200_000].into());
    let state = journal_of([batch(), Content::BeginRewrite((3, 4)), batch(), Content::EndRewrite]);
    let store = state.store();
    let is_kept = |number: &u64| store.at(&number.to_be_bytes(), store.revision()).is_some();
    assert_eq!((0..9).filter(is_kept).collect::<Vec<_>>(), [3, 4, 5]);
    assert_eq!(state.read(0).expect("a chunk").offset, state.bounds().start);
}
