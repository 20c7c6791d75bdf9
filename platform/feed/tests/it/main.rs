//! Senders and the replicated part together, over a log that loses, repeats and reorders entries.

use bytes::Bytes;
use quorate_feed::{Entry, Feed, Feeds, MAX_ENTRY_BYTES, MAX_IN_FLIGHT_BYTES, Monitor, Outcome, Sender};
use quorate_protocol::codec::Reader;
use quorate_protocol::{NodeId, Random};

const MEMBER: NodeId = NodeId(1);
const TIMEOUT_TICKS: u32 = 3;

/// A member whose replica applies each entry at once.
struct Member {
    feeds: Feeds,
    sender: Sender<u64>,
    executed: Vec<u64>,
}

impl Member {
    fn new() -> Member {
        let feeds = Feeds::default();
        Member { sender: Sender::new(MEMBER, 1, &feeds, TIMEOUT_TICKS), feeds, executed: Vec::new() }
    }

    fn open() -> Member {
        let mut member = Member::new();
        member.commit_all();
        member
    }

    fn commit(&mut self, entry: &Bytes) -> Option<Feed> {
        let (feed, outcome) = self.feeds.apply(Reader::whole::<Entry<u64>>(entry.clone()).unwrap())?;
        if let Outcome::Execute(commands) = outcome {
            self.executed.extend(commands);
        }
        self.sender.on_applied(&feed);
        Some(feed)
    }

    fn commit_all(&mut self) {
        self.sender.poll().iter().for_each(|entry| _ = self.commit(entry));
    }
}

#[test]
fn the_commands_of_each_connection_are_executed_once_and_in_order() {
    const CONNECTIONS: u64 = 3;
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let mut member = Member::new();
        let mut network = Vec::new();
        let mut pushed = 0;
        for _ in 0..100_000 {
            if pushed < 100 && random.percent(30) {
                member.sender.push(pushed % CONNECTIONS, pushed, 1 << random.below(24));
                pushed += 1;
            }
            member.sender.tick();
            network.extend(member.sender.poll().into_iter().filter(|_| random.percent(90)));
            for _ in 0..network.len().min(8) {
                let at = random.below(network.len().min(3) as u64) as usize;
                let entry = if random.percent(10) { network[at].clone() } else { network.remove(at) };
                member.commit(&entry);
            }
            if member.executed.len() >= 100 && network.is_empty() {
                break;
            }
        }
        let mut expected = Vec::from_iter(0..100);
        for commands in [&mut member.executed, &mut expected] {
            commands.sort_by_key(|command| command % CONNECTIONS);
        }
        assert_eq!(member.executed, expected, "seed {seed}");
    }
}

#[test]
fn a_modest_connection_passes_the_backlog_of_busy_ones() {
    const MODEST: u64 = u64::MAX;
    let mut member = Member::open();
    (0..20_000).for_each(|command| member.sender.push(command / 1_000, command, 1 << 10));
    member.commit_all();
    member.sender.push(MODEST, MODEST, 100);
    member.commit_all();
    assert!(member.executed.contains(&MODEST) && member.executed.len() < 5_000);
}

#[test]
fn a_large_command_is_not_starved_by_small_ones() {
    const LARGE: [u64; 2] = [u64::MAX - 1, u64::MAX];
    let mut member = Member::open();
    LARGE.into_iter().for_each(|command| member.sender.push(0, command, 4 * MAX_IN_FLIGHT_BYTES));
    let mut feed_modestly = |command| {
        member.sender.push(1, command, 100);
        member.commit_all();
    };
    (0..5).for_each(&mut feed_modestly);
    assert!(LARGE.iter().all(|command| member.executed.contains(command)), "{:?}", member.executed);
}

#[test]
fn the_window_and_each_entry_are_bounded_but_take_one_larger_command() {
    let mut member = Member::open();
    (0..100).for_each(|command| member.sender.push(0, command, MAX_ENTRY_BYTES / 2));
    let entries = member.sender.poll();
    assert_eq!((entries.len(), member.sender.poll().len()), (MAX_IN_FLIGHT_BYTES / MAX_ENTRY_BYTES, 0));
    member.commit(&entries[0]);
    assert_eq!(member.executed, [0, 1]);
    assert_eq!(member.sender.poll().len(), 1);

    let mut member = Member::open();
    [1, 2 * MAX_IN_FLIGHT_BYTES, 1].into_iter().for_each(|bytes| member.sender.push(0, 0, bytes));
    for executed in 1..=3 {
        member.commit_all();
        assert_eq!(member.executed.len(), executed);
    }
}

#[test]
fn repetitions_slow_down_while_nothing_is_applied() {
    let mut member = Member::open();
    member.sender.push(0, 0, 1);
    member.sender.poll();
    let is_repeated = |_: &u32| {
        member.sender.tick();
        !member.sender.poll().is_empty()
    };
    assert_eq!(Vec::from_iter((1..40).filter(is_repeated)), [3, 9, 21, 33]);
}

#[test]
fn late_entries_of_a_former_process_change_nothing() {
    let mut member = Member::new();
    let open = member.sender.poll().remove(0);
    member.commit(&open);
    member.sender.push(0, 7, 1);
    let commands = member.sender.poll().remove(0);
    let former = std::mem::replace(&mut member.sender, Sender::new(MEMBER, 2, &member.feeds, TIMEOUT_TICKS));
    member.commit_all();
    for late in [open, commands, former.end().unwrap()] {
        assert_eq!(member.commit(&late), None);
    }
}

#[test]
fn a_process_does_not_take_the_feed_of_a_former_one_for_its_own() {
    let mut member = Member::new();
    let former = member.sender.poll().remove(0);
    member.sender = Sender::new(MEMBER, 2, &member.feeds, TIMEOUT_TICKS);
    let own = member.sender.poll().remove(0);
    member.commit(&former);
    assert_eq!((member.commit(&own), member.sender.open_feed()), (None, None));
    member.commit_all();
    assert_eq!(member.sender.open_feed().map(|feed| feed.generation), Some(2));
}

#[test]
fn only_a_silent_feed_ends_and_it_stays_ended() {
    let mut member = Member::new();
    let open = member.sender.poll().remove(0);
    member.commit(&open);
    let feed = member.sender.open_feed().unwrap();
    let mut monitor = Monitor::new(3);
    let is_ended = |tick: &u32| {
        if *tick <= 10 {
            monitor.on_report(feed);
        }
        monitor.tick(&member.feeds) == [feed]
    };
    assert_eq!(Vec::from_iter((1..17).filter(is_ended)), [12, 15]);
    member.sender.push(0, 7, 1);
    let commands = member.sender.poll().remove(0);
    let end = quorate_protocol::codec::Writer::whole(&Entry::<u64>::End { feed });
    member.commit(&end);
    assert!(member.sender.has_ended());
    assert_eq!([member.commit(&commands), member.commit(&open)], [None, None]);
    assert_eq!(member.feeds.open().count(), 0);
}
