//! Plants each violation into a clean history, and beside it what looks alike but is allowed.

use std::ops::Range;

use super::*;
use crate::Role;
use crate::faults::Target;
use crate::history::{Description, Entry, Group, Operation, WriteId};

/// A minute in which each client writes once a second. m0 is cut off at 0 s, requests are judged from 15 to
/// 20 s, m4 is stopped until 45 s, and then all is healed.
pub struct Run {
    pub history: History,
    pub episode: Episode,
    contents: Vec<Entry>,
}

fn span(seconds: Range<u64>) -> Span {
    Span { from: Duration::from_secs(seconds.start), to: Duration::from_secs(seconds.end) }
}

fn id(second: u64, member: usize) -> WriteId {
    second * MEMBERS as u64 + member as u64
}

impl Run {
    pub fn clean() -> Run {
        let mut clients: [ClientHistory; MEMBERS] = Default::default();
        let mut contents = Vec::new();
        let mut stream = vec![(Duration::ZERO, StreamEvent::Opened)];
        for (second, member) in (0..60).flat_map(|second| (0..MEMBERS).map(move |member| (second, member))) {
            let from = Duration::from_secs(second);
            let span = Span { from, to: from + Duration::from_millis(10) };
            let id = id(second, member);
            clients[member].operations.push(Operation {
                span,
                id,
                is_acknowledged: true,
                missed: None,
                error: None,
            });
            let entries = [0, 1].map(|partition| Entry { partition, id });
            contents.extend(entries);
            stream.extend(entries.map(|entry| (span.to, StreamEvent::Received(entry))));
        }
        clients.iter_mut().for_each(|client| client.stream.clone_from(&stream));
        let group =
            Group { name: "shard 0".into(), state: "healthy".into(), wanted: 3, current: vec![0, 1, 2] };
        let groups = vec![group.name.clone()];
        let description = Description { name: "log", groups, partitions: 2, streaming: Streaming::Resuming };
        let status =
            Status { is_success: true, down: Vec::new(), groups: vec![group], findings: String::new() };
        let fault = Fault::named("cut-off").expect("a fault");
        let target = Target { member: 0, peer: 1 };
        let episode = Episode {
            fault,
            role: Role::Leader,
            target,
            placements: String::new(),
            begun: Duration::ZERO,
            observation: Observation {
                window: span(15..20),
                members: fault.spares(target),
                statuses: vec![status.clone()],
            },
            stop: Some(Stop { member: 4, signalled: Duration::from_secs(20), span: span(20..45) }),
            recovery: Recovery { span: span(45..60), status },
            failures: Vec::new(),
        };
        let history =
            History { services: vec![ServiceHistory { description, clients }], ..History::default() };
        Run { history, episode, contents }
    }

    fn client(&mut self, member: usize) -> &mut ClientHistory {
        &mut self.history.services[0].clients[member]
    }

    fn status(&mut self) -> &mut Status {
        &mut self.episode.observation.statuses[0]
    }

    pub fn fail(&mut self, member: usize, seconds: Range<usize>) {
        for operation in &mut self.client(member).operations[seconds] {
            operation.is_acknowledged = false;
            operation.error = Some("timed out".into());
        }
    }

    /// Adds an event to the stream of m1.
    fn insert(&mut self, second: u64, event: StreamEvent) {
        self.client(1).stream.push((Duration::from_secs(second), event));
        self.client(1).stream.sort_by_key(|(at, _)| *at);
    }

    /// Holds back one partition of the stream of m1.
    fn stall(&mut self, seconds: Range<u64>) {
        let Span { from, to } = span(seconds);
        for (at, event) in &mut self.client(1).stream {
            if (from..to).contains(at) && matches!(event, StreamEvent::Received(Entry { partition: 1, .. })) {
                *at = to;
            }
        }
        self.client(1).stream.sort_by_key(|(at, _)| *at);
    }

    fn skip(&mut self, member: usize, id: WriteId) {
        self.client(member)
            .stream
            .retain(|(_, event)| !matches!(event, StreamEvent::Received(it) if it.id == id));
    }

    fn findings(&self) -> Vec<Violation> {
        [episode(&self.history, &self.episode), durability(&self.history, 0, &self.contents)].concat()
    }

    #[track_caller]
    fn passes_if(mut self, change: impl FnOnce(&mut Run)) {
        change(&mut self);
        assert_eq!(self.findings(), []);
    }
}

#[track_caller]
fn finds(property: &str, text: &str, plant: impl FnOnce(&mut Run)) -> Run {
    let mut run = Run::clean();
    assert_eq!(run.findings(), []);
    plant(&mut run);
    let found = run.findings();
    assert!(found.iter().any(|it| it.property == property && it.detail.contains(text)), "{found:?}");
    run
}

#[test]
fn lost_and_repeated_writes_are_found() {
    let entry = Entry { partition: 1, id: id(3, 2) };
    finds("Durability", "is lost", |run| run.contents.retain(|it| *it != entry)).passes_if(|run| {
        run.fail(2, 3..4);
        (0..MEMBERS).for_each(|member| run.skip(member, entry.id));
    });
    finds("Durability", "is stored twice", |run| run.contents.push(entry));
    finds("Durability", "was never sent", |run| run.contents.push(Entry { id: 9_999, ..entry }));
    finds("Durability", "later read through m1", |run| run.client(1).operations[4].missed = Some(entry.id));
    finds("Durability", "came twice", |run| run.insert(9, StreamEvent::Received(entry)));
    finds("Durability", "but is not stored", |run| {
        run.fail(2, 3..4);
        run.contents.retain(|it| *it != entry);
    });
}

#[test]
fn only_a_subscription_that_is_closed_may_miss_writes() {
    let subscribe = |run: &mut Run| run.history.services[0].description.streaming = Streaming::Live;
    let reopen = |run: &mut Run| run.insert(4, StreamEvent::Opened);
    finds("Durability", "skipped by the stream of m1", |run| {
        run.skip(1, id(3, 2));
        reopen(run);
    })
    .passes_if(subscribe);
    finds("Durability", "skipped by the stream of m1", |run| {
        run.skip(1, id(3, 2));
        subscribe(run);
    })
    .passes_if(reopen);
}

#[test]
fn a_ready_member_that_does_not_serve_is_found() {
    Run::clean().passes_if(|run| run.fail(1, 0..15));
    finds("Availability", "m1: a request fails", |run| run.fail(1, 0..16))
        .passes_if(|run| run.history.unready[1].push(span(1..16)));
    finds("Availability", "m1: a request fails", |run| {
        run.history.unready[1].push(span(1..16));
        run.fail(1, 18..19);
    });
    finds("Availability", "no request ends", |run| drop(run.client(1).operations.drain(15..20)));
    finds("Availability", "no majority", |run| run.history.unready[1..3].fill(vec![span(1..30)]));
}

#[test]
fn the_faulty_member_need_not_serve_but_the_ends_of_a_link_must() {
    Run::clean().passes_if(|run| run.fail(0, 0..45));
    finds("Availability", "m0: a request fails", |run| {
        run.fail(0, 0..45);
        run.episode.observation.members =
            Fault::named("link-one-way").expect("a fault").spares(run.episode.target);
    });
}

#[test]
fn a_stream_must_go_on_or_end() {
    finds("Availability", "neither goes on nor ends", |run| run.stall(1..30))
        .passes_if(|run| run.insert(16, StreamEvent::Ended("reset".into())));
    let refused = |second| StreamEvent::Refused(Duration::from_secs(second), "reset".into());
    finds("Availability", "no stream opens", |run| run.insert(17, refused(16)));
    Run::clean().passes_if(|run| run.insert(17, refused(14)));
}

#[test]
fn a_status_that_disagrees_with_the_clients_is_found() {
    finds("Status", "every request fails", |run| run.fail(1, 0..20));
    finds("Status", "a member is down", |run| run.episode.fault = Fault::named("kill").expect("a fault"))
        .passes_if(|run| run.status().is_success = false);
    finds("Status", "lists m2 as down", |run| run.status().down = vec![2])
        .passes_if(|run| run.status().down = vec![0]);
    finds("Status", "shard 0 as no-leader", |run| run.status().groups[0].state = "no-leader".into())
        .passes_if(|run| run.episode.observation.statuses.push(run.episode.recovery.status.clone()));
    finds("Status", "no status", |run| run.status().groups.clear());
}

#[test]
fn a_harmful_stop_is_found() {
    Run::clean().passes_if(|run| run.fail(4, 20..45));
    Run::clean().passes_if(|run| run.fail(1, 20..35));
    finds("Status", "can-stop allowed", |run| run.fail(1, 20..36));
    finds("Status", "can-stop allowed", |run| {
        run.fail(1, 20..45);
        run.history.unready[1].push(span(21..45));
    });
}

#[test]
fn an_incomplete_recovery_is_found() {
    finds("Recovery", "m0: timed out", |run| run.fail(0, 58..59));
    finds("Recovery", "too few requests", |run| run.client(0).operations.truncate(45));
    finds("Recovery", "does not go on", |run| run.stall(40..70));
    finds("Recovery", "not all members are ready", |run| run.history.unready[0].push(span(1..59)));
    finds("Recovery", "the status fails", |run| run.episode.recovery.status.is_success = false);
    finds("Recovery", "current on m0,m1", |run| run.episode.recovery.status.groups[0].current.truncate(2));
    finds("Recovery", "is unknown", |run| run.episode.recovery.status.groups[0].state = "unknown".into());
    finds("Recovery", "does not list shard 0", |run| run.episode.recovery.status.groups.clear());
    finds("Recovery", "has ended", |run| run.episode.failures.push("m3 has ended by itself".into()));
}
