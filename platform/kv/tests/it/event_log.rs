//! The event log.

use quorate_kv::{ClusterEvent, Command, EventLog, MemoryStorage, State};

#[test]
fn an_event_counts_once_and_no_user_evicts_those_of_another() {
    let event = |nonce, user: &str| ClusterEvent { nonce, user: user.into(), ..ClusterEvent::default() };
    let flood = (2..EventLog::CAPACITY as u64 + 10).map(|nonce| event(nonce, "mallory"));
    let events = [event(1, "root"), event(1, "root")].into_iter().chain(flood).collect();
    let mut state = State::restore(MemoryStorage::default());
    state.apply(1, (1, 1), &Command::Events(events)).outcome.unwrap();
    let log = state.meta().events.as_ref().unwrap();
    assert_eq!(log.iter().len(), EventLog::CAPACITY);
    assert_eq!(
        Vec::from_iter(log.iter().take(2).map(|(number, it)| (number, &*it.user))),
        [(1, "root"), (11, "mallory")]
    );
    assert_eq!(state.revision(), 1);
}
