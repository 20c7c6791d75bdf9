//! Tests that the six guarantees of the `Hub`, which delivers watch events, always hold. The tests interleave
//! writes, slow clients, compactions, snapshots, and watchers that catch up. The `watch` module lists the
//! guarantees, and the test module `client` checks them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::client::{Client, Truth};
use crate::common::random;
use crate::model::Model;
use proptest::prelude::*;
use quorate_kv::*;

#[derive(Clone, Debug)]
enum Step {
    /// Change some keys in one revision: put those with a value, delete the others.
    Write(Vec<(u8, Option<u8>)>),
    Publish(usize),
    /// Compact at the newest revision minus this number.
    Compact(i64),
    Remove(usize),
    Open(u64, usize),
    Close(u64),
    /// Create a watcher on the stream with this number.
    Create(u64, WatchCreate),
    Cancel(u64, i64),
    Progress(u64),
    Tick,
    Take(u64, usize),
    CatchUp(usize),
    /// The changes of one revision never reach the watch hub, which sends events to watchers. The changes of
    /// the next revision do reach it.
    Lose,
    /// The watch hub, which sends events to watchers, skips the changes that it has not yet been given. This
    /// is what happens when a snapshot replaces the state.
    Jump,
}

fn create() -> impl Strategy<Value = WatchCreate> {
    let start = prop_oneof![3 => Just(0i64), 6 => 1..60i64, 1 => Just(-1i64)];
    let id = prop_oneof![3 => Just(0i64), 1 => 1..6i64];
    let flag = || prop::bool::weighted(0.25);
    (random::key_range(), start, id, (flag(), flag(), flag()), (any::<bool>(), any::<bool>())).prop_map(
        |(range, start_revision, watch_id, (no_put, no_delete, fragment), (prev_kv, progress_notify))| {
            WatchCreate {
                range,
                start_revision,
                progress_notify,
                no_put,
                no_delete,
                prev_kv,
                watch_id,
                fragment,
            }
        },
    )
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let stream = || 0..3u64;
    let value = prop::option::weighted(0.7, any::<u8>());
    let step = prop_oneof![
        16 => prop::collection::vec((0..8u8, value), 1..5).prop_map(Step::Write),
        14 => (1..4usize).prop_map(Step::Publish),
        2 => (0..8i64).prop_map(Step::Compact),
        2 => (1..5usize).prop_map(Step::Remove),
        1 => (stream(), 1..5usize).prop_map(|(stream, capacity)| Step::Open(stream, capacity)),
        1 => stream().prop_map(Step::Close),
        8 => (stream(), create()).prop_map(|(stream, create)| Step::Create(stream, create)),
        2 => (stream(), -1..7i64).prop_map(|(stream, id)| Step::Cancel(stream, id)),
        3 => stream().prop_map(Step::Progress),
        2 => Just(Step::Tick),
        8 => (stream(), 1..6usize).prop_map(|(stream, count)| Step::Take(stream, count)),
        8 => (1..12usize).prop_map(Step::CatchUp),
        1 => Just(Step::Lose),
        1 => Just(Step::Jump),
    ];
    prop::collection::vec(step, 1..160)
}

struct World {
    state: State<MemoryStorage>,
    model: Model,
    index: u64,
    hub: Hub,
    options: HubOptions,
    unpublished: VecDeque<(i64, Vec<Event>)>,
    clients: BTreeMap<StreamId, Client>,
}

impl World {
    fn new() -> Self {
        let options =
            HubOptions { fragment_bytes: 200, stream_bytes: 2000, batch_revisions: 4, batch_bytes: 150 };
        let mut world = World {
            state: State::restore(MemoryStorage::new()),
            model: Model::new(),
            index: 0,
            hub: Hub::new(1, options),
            options,
            unpublished: VecDeque::new(),
            clients: BTreeMap::new(),
        };
        (0..3).for_each(|stream| world.open(StreamId(stream), 3));
        world
    }

    fn open(&mut self, stream: StreamId, capacity: usize) {
        self.hub.open(stream, capacity);
        self.clients.insert(stream, Client::new(capacity));
    }

    fn apply(&mut self, command: &Command) {
        self.index += 1;
        let applied = self.state.apply(self.index, (1, 1), command);
        let (_, events) = self.model.apply(command);
        assert_eq!(applied.events, events);
        if !events.is_empty() {
            self.unpublished.push_back((applied.revision, events));
        }
    }

    fn write(&mut self, changes: &[(u8, Option<u8>)]) {
        let mut seen = BTreeSet::new();
        let ops = changes.iter().filter(|(key, _)| seen.insert(*key)).map(|(key, value)| {
            let key = ["a", "ab", "b", "c", "d", "e", "n31", "n7"][usize::from(*key)];
            match value {
                Some(value) => Op::Put(crate::common::put(key, &"x".repeat(usize::from(*value) / 3))),
                None => Op::DeleteRange(crate::common::delete(key, "")),
            }
        });
        let txn = crate::common::then(ops.collect::<Vec<_>>());
        self.apply(&Command::Txn(Box::new(txn)));
    }

    fn publish(&mut self, count: usize) {
        for _ in 0..count {
            if let Some((revision, events)) = self.unpublished.pop_front() {
                self.hub.publish(revision, &events, &self.state);
                self.listen();
            }
        }
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Write(changes) => self.write(changes),
            Step::Publish(count) => self.publish(*count),
            Step::Compact(below) => {
                self.apply(&Command::Compact { revision: self.state.revision() - below });
            }
            Step::Remove(budget) => drop(self.state.compact_step(*budget)),
            Step::Open(stream, capacity) => self.open(StreamId(*stream), *capacity),
            Step::Close(stream) => {
                self.hub.close(StreamId(*stream));
                self.clients.remove(&StreamId(*stream));
            }
            Step::CatchUp(budget) => drop(self.hub.catch_up(&self.state, *budget)),
            Step::Lose if self.unpublished.len() > 1 => {
                self.unpublished.pop_front();
                self.publish(1);
            }
            Step::Lose => {}
            Step::Jump => {
                self.unpublished.clear();
                self.hub.jump(self.state.revision());
            }
            Step::Tick => self.hub.tick_progress(),
            Step::Create(..) | Step::Cancel(..) | Step::Progress(_) | Step::Take(..) => self.client(step),
        }
        self.listen();
    }

    fn client(&mut self, step: &Step) {
        let (Step::Create(stream, _)
        | Step::Cancel(stream, _)
        | Step::Progress(stream)
        | Step::Take(stream, _)) = step
        else {
            return;
        };
        let stream = StreamId(*stream);
        let Some(client) = self.clients.get_mut(&stream) else { return };
        match step {
            Step::Create(_, request) => {
                client.asks_to_watch(request);
                self.hub.create(stream, request.clone(), self.state.compact_revision());
            }
            Step::Cancel(_, id) => {
                client.asks_to_cancel(*id);
                self.hub.cancel(stream, *id);
            }
            Step::Progress(_) => {
                client.asks_for_progress();
                self.hub.progress(stream);
            }
            Step::Take(_, count) => {
                let count = (*count).min(client.inbox.len());
                client.inbox.drain(..count);
                self.hub.delivered(stream, count);
            }
            _ => {}
        }
    }

    fn listen(&mut self) {
        assert_eq!(self.hub.check(), Ok(()));
        let truth = Truth { model: &self.model, published: self.hub.revision(), options: self.options };
        for (stream, message) in self.hub.drain() {
            self.clients.get_mut(&stream).expect("open").receives(message, &truth);
        }
        for (stream, client) in &self.clients {
            client.check_bounds();
            assert_eq!(self.hub.outstanding(*stream), client.inbox.len());
        }
    }

    /// Delivers messages until none is left and no watcher lags.
    fn settle(&mut self) {
        self.publish(usize::from(u16::MAX).min(self.unpublished.len()));
        for _ in 0..1000 {
            let streams: Vec<_> = self.clients.keys().copied().collect();
            for StreamId(stream) in streams {
                self.step(&Step::Take(stream, usize::MAX));
            }
            self.step(&Step::CatchUp(10));
            if self.hub.lagging() == 0 {
                break;
            }
        }
        assert_eq!(self.hub.lagging(), 0, "someone never catches up");
        assert_eq!(self.hub.revision(), self.state.revision());
        let truth = Truth { model: &self.model, published: self.hub.revision(), options: self.options };
        for client in self.clients.values() {
            client.is_content(&truth);
        }
        self.progress_everywhere();
    }

    /// Sends a progress request on every stream. The watch hub answers such a request only if no watcher of
    /// that stream lags or starts at a future revision.
    fn progress_everywhere(&mut self) {
        let streams: Vec<_> = self.clients.keys().copied().collect();
        for StreamId(stream) in streams {
            self.step(&Step::Take(stream, usize::MAX));
            self.step(&Step::Progress(stream));
        }
    }
}

/// Twelve watchers use only two distinct sets of options, so the hub must build only two messages. This holds
/// both for newly published changes and for changes read from history.
#[test]
fn watchers_that_get_the_same_events_share_a_message() {
    for (end, start_revision) in [("", 0), ("", 2), ("z", 0), ("z", 2)] {
        let mut world = World::new();
        world.write(&[(0, Some(3)), (2, Some(3)), (3, Some(3)), (4, Some(3))]);
        world.publish(1);
        for stream in 0..12 {
            let range = crate::common::keys("a", end);
            let request =
                WatchCreate { range, start_revision, prev_kv: stream < 6, ..WatchCreate::default() };
            world.open(StreamId(stream), 3);
            world.step(&Step::Create(stream, request));
        }
        world.write(&[(0, None)]);
        world.hub.publish(3, &world.unpublished[0].1, &world.state);
        world.hub.catch_up(&world.state, 100);
        let sent: Vec<_> = world.hub.drain_shared().collect();
        let distinct: BTreeSet<_> = sent.iter().map(|(_, message)| std::sync::Arc::as_ptr(message)).collect();
        assert_eq!((sent.len(), distinct.len()), (12, 2), "up to {end:?}, from {start_revision}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(600))]

    #[test]
    fn the_six_watch_guarantees(steps in steps()) {
        let mut world = World::new();
        for step in &steps {
            world.step(step);
        }
        world.settle();
    }

    #[test]
    fn the_guarantees_hold_for_equal_watchers(steps in steps()) {
        let mut world = World::new();
        for step in &steps {
            world.step(step);
            if let Step::Create(_, request) = step {
                (0..3).for_each(|stream| world.step(&Step::Create(stream, request.clone())));
            }
        }
        world.settle();
    }

    /// Without compactions, a watcher that starts at the first revision receives the complete history.
    #[test]
    fn history_and_live_events_are_equal(steps in steps(), range in random::key_range()) {
        let mut world = World::new();
        world.open(StreamId(7), 1000);
        let request = WatchCreate { range: range.clone(), start_revision: 1, ..WatchCreate::default() };
        world.step(&Step::Create(7, request.clone()));
        for step in steps.iter().filter(|step| !matches!(step, Step::Compact(_))) {
            world.step(step);
        }
        world.settle();
        world.open(StreamId(8), 1000);
        world.step(&Step::Create(8, request));
        world.settle();
        let seen = |stream| world.clients[&StreamId(stream)].seen.get(&0);
        prop_assert_eq!(seen(7), seen(8));
    }
}
