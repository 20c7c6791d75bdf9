//! Tests that records, messages and snapshots decode correctly, and that truncated, corrupted or random bytes
//! never cause a panic.

use crate::common::store::{Store, work};
use crate::common::world::World;
use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use quorate_commit::{
    Age, Ballot, Body, Decision, Message, Paper, Protocol, Reason, Record, Site, SiteId, Span, Termination,
    Timestamp, TxnId, Vote, Work,
};
use quorate_golden::encodings::{self, Form, variant};
use quorate_golden::strategy;
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};

fn site() -> impl Strategy<Value = SiteId> {
    any::<u64>().prop_map(SiteId)
}

fn txn() -> impl Strategy<Value = TxnId> {
    strategy!(TxnId { epoch, coordinator: site(), number })
}

fn blob() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..20).prop_map(Bytes::from)
}

fn span() -> impl Strategy<Value = Span> {
    prop_oneof![
        blob().prop_map(Span::Key),
        (blob(), prop::option::of(blob())).prop_map(|(start, end)| Span::Range(start, end)),
    ]
}

fn any_work() -> impl Strategy<Value = Work> {
    let spans = || prop::collection::vec(span(), 0..4);
    strategy!(Work { reads: spans(), writes: spans(), payload: blob() })
}

fn ts() -> impl Strategy<Value = Timestamp> {
    any::<u64>().prop_map(Timestamp)
}

fn ballot() -> impl Strategy<Value = Ballot> {
    (any::<u64>(), any::<u64>()).prop_map(|(round, site)| Ballot { round, site: SiteId(site) })
}

fn decision() -> impl Strategy<Value = Decision> {
    prop_oneof![Just(Decision::Abort), strategy!(Decision::Commit { ts: ts(), first })]
}

fn reason() -> impl Strategy<Value = Reason> {
    prop::sample::select(vec![
        Reason::Conflict,
        Reason::Overloaded,
        Reason::Stale,
        Reason::Timeout,
        Reason::Fenced,
        Reason::Decided,
    ])
}

fn protocol() -> impl Strategy<Value = Protocol> {
    prop::sample::select(vec![
        Protocol::TwoPhase,
        Protocol::Parallel,
        Protocol::ThreePhase(Termination::Classical),
        Protocol::ThreePhase(Termination::Skeen),
        Protocol::ThreePhase(Termination::Quorum),
    ])
}

fn sites() -> impl Strategy<Value = Vec<SiteId>> {
    prop::collection::vec(site(), 0..50)
}

fn answers() -> impl Strategy<Value = Vec<(SiteId, Bytes)>> {
    prop::collection::vec((site(), blob()), 0..5)
}

fn record() -> impl Strategy<Value = Record> {
    let age = || any::<u64>().prop_map(Age);
    prop_oneof![
        strategy!(Record::Prepare {
            txn: txn(),
            age: age(),
            protocol: protocol(),
            participants: sites(),
            work: any_work(),
            ts: ts()
        }),
        strategy!(Record::Refuse { txn: txn(), reason: reason() }),
        strategy!(Record::Promise { txn: txn(), ballot: ballot() }),
        strategy!(Record::Accept { txn: txn(), ballot: ballot(), decision: decision() }),
        strategy!(Record::Resolve { txn: txn(), decision: decision(), known }),
        strategy!(Record::Ready {
            txn: txn(),
            protocol: protocol(),
            decision: decision(),
            participants: sites(),
            answers: answers()
        }),
        strategy!(Record::Decide {
            txn: txn(),
            decision: decision(),
            reason: reason(),
            learnt,
            participants: sites(),
            answers: answers()
        }),
        strategy!(Record::Forget { txn: txn() }),
        strategy!(Record::Local { txn: txn(), age: age(), work: any_work(), ts: ts() }),
        strategy!(Record::Close { ts: ts() }),
        strategy!(Record::Floor { epoch }),
    ]
}

fn body() -> impl Strategy<Value = Body> {
    let prepare = (any::<u64>().prop_map(Age), protocol(), sites(), any_work(), ts());
    prop_oneof![
        prepare.prop_map(|(age, protocol, participants, work, ts)| Body::Prepare {
            age,
            protocol,
            participants,
            work,
            ts
        }),
        strategy!(Vote::Yes { ts: ts(), holds, answer: blob() }).prop_map(Body::Vote),
        reason().prop_map(|reason| Body::Vote(Vote::No(reason))),
        decision().prop_map(Body::Decision),
        strategy!(Body::Ack { result: blob() }),
        Just(Body::Enquiry),
        Just(Body::Wait),
        strategy!(Body::PreCommit { ballot: ballot(), decision: decision() }),
        strategy!(Body::PreAck { ballot: ballot() }),
        strategy!(Body::Query { ballot: ballot() }),
        strategy!(Body::State {
            ballot: ballot(),
            accepted: prop::option::of((ballot(), decision())),
            recovered
        }),
    ]
}

/// Asserts that a value survives encoding and decoding, and that every truncated encoding fails to decode.
fn survives<T: Encode + Decode + PartialEq + std::fmt::Debug>(value: &T) {
    let bytes = Writer::whole(value);
    assert_eq!(Reader::whole::<T>(bytes.clone()).as_ref(), Ok(value));
    for cut in 0..bytes.len() {
        assert!(Reader::whole::<T>(bytes.slice(..cut)).is_err(), "cut at {cut}");
    }
}

proptest! {
    #[test]
    fn records_survive(record in record()) {
        survives(&record);
    }

    #[test]
    fn messages_survive(txn in txn(), body in body()) {
        survives(&Message { txn, body });
    }

    #[test]
    fn made_up_bytes_are_harmless(bytes in prop::collection::vec(any::<u8>(), 0..200), tag in 0u8..13) {
        let _ = Reader::whole::<Record>(Bytes::from(bytes.clone()));
        let mut tagged = vec![tag];
        tagged.extend(&bytes);
        let _ = Reader::whole::<Record>(Bytes::from(tagged));
        let mut message = bytes.clone();
        if let Some(at) = message.get_mut(24) {
            *at = tag;
        }
        let _ = Reader::whole::<Message>(Bytes::from(message));
    }
}

fn samples<S: Strategy>(strategy: S) -> impl Iterator<Item = S::Value> {
    let mut runner = TestRunner::deterministic();
    (0..1_000).map(move |_| strategy.new_tree(&mut runner).expect("a sample").current())
}

#[test]
fn an_encoding_never_changes() {
    let records = Form::of(variant);
    encodings::check("tests/encodings/records-level-3.txt", &records, samples(record()));
    let messages = Form::of(|message: &Message| variant(&message.body));
    let message = strategy!(Message { txn: txn(), body: body() });
    encodings::check("tests/encodings/messages-level-3.txt", &messages, samples(message));
    encodings::check("tests/encodings/reasons-level-7.txt", &Form::of(variant), [Reason::ReadOnly]);
}

/// Returns a world in which a site has state of every kind.
fn eventful() -> World<Paper> {
    let mut world: World<Paper> = World::new(4, 1, crate::common::config);
    let txn = |number| TxnId { epoch: 1, coordinator: SiteId(2), number };
    let works = |payload: &str| vec![(SiteId(2), work(payload)), (SiteId(3), work(payload))];
    let quorum = Protocol::ThreePhase(Termination::Quorum);
    world.begin(txn(1), Age(1), Protocol::TwoPhase, works("put a 1;range b c")).unwrap();
    world.stabilize().unwrap();
    world.begin(txn(2), Age(2), quorum, works("put b 2;get a")).unwrap();
    for _ in 0..2 {
        world.deliver(0).unwrap();
        world.sync(SiteId(2)).unwrap();
        world.sync(SiteId(3)).unwrap();
    }
    for _ in 0..3 {
        world.deliver(0).unwrap();
        world.sync(SiteId(2)).unwrap();
    }
    world.begin(txn(3), Age(3), Protocol::TwoPhase, works("put a 3")).unwrap();
    world.deliver(world.net.len() - 1).unwrap();
    world.sync(SiteId(3)).unwrap();
    world
}

#[test]
fn images_survive() {
    let world = eventful();
    for id in [2, 3].map(SiteId) {
        let site = world.site(id).unwrap();
        assert!(site.in_doubt().next().is_some(), "there is something to lose");
        let bytes = Writer::whole(site);
        let mut reader = Reader::new(bytes.clone());
        let back: Site<Store> = Site::decode(crate::common::config(id), &mut reader).unwrap();
        assert_eq!(reader.remaining(), 0);
        assert_eq!(back.check(), Ok(()));
        assert_eq!(Writer::whole(&back), bytes);
        assert!(back.in_doubt().map(|doubt| doubt.txn).eq(site.in_doubt().map(|doubt| doubt.txn)));
        for cut in 0..bytes.len() {
            assert!(
                Site::<Store>::decode(crate::common::config(id), &mut Reader::new(bytes.slice(..cut)))
                    .is_err()
            );
        }
        for at in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[at] ^= 0xff;
            let _ = Site::<Store>::decode(crate::common::config(id), &mut Reader::new(changed.into()));
        }
    }
}

/// Forged messages may cause wrong decisions, but must not cause a panic or break the core's own invariants.
#[test]
fn any_message_in_any_order_is_harmless() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let small = (1u64..5, 0u64..3, 1u64..4);
    let small = small.prop_map(|(site, epoch, number)| TxnId { epoch, coordinator: SiteId(site), number });
    let said = prop::collection::vec((1u64..6, small, body(), any::<bool>()), 1..60);
    runner
        .run(&said, |said| {
            let mut world = eventful();
            world.ghost.blind = true;
            for (from, txn, body, sync) in said {
                let event =
                    quorate_commit::Event::Receive { from: SiteId(from), message: Message { txn, body } };
                let place = world.places.get_mut(&SiteId(2)).unwrap();
                let mut effects = Vec::new();
                place.replicas[0].as_mut().unwrap().site.step(event, &mut effects);
                for effect in effects {
                    if let quorate_commit::Effect::Propose(record) = effect
                        && sync
                    {
                        let applied = quorate_commit::Event::Applied(record);
                        place.replicas[0].as_mut().unwrap().site.step(applied, &mut Vec::new());
                    }
                }
                prop_assert_eq!(place.replicas[0].as_ref().unwrap().site.check(), Ok(()));
            }
            Ok(())
        })
        .unwrap();
}
