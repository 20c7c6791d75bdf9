//! Nothing acknowledged is lost or repeated: in reads, in streams, and in the final contents.
//!
//! A write that has failed may have taken effect, but at most once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_checker::Violation;

use crate::history::{
    ClientHistory, Description, Entry, History, Operation, StreamEvent, Streaming, WriteId,
};

type Writes<'a> = BTreeMap<WriteId, &'a Operation>;

/// Checks one service. Of each sort of violation, it reports the first.
pub fn durability(history: &History, service: usize, contents: &[Entry]) -> Vec<Violation> {
    let service = &history.services[service];
    let description = &service.description;
    let writes: Writes = service.clients.iter().flat_map(|it| &it.operations).map(|it| (it.id, it)).collect();
    let mut found = Vec::new();
    let mut report = |entry: Option<Entry>, what: &str| {
        let Some(Entry { partition, id }) = entry else { return };
        let time = writes.get(&id).map(|it| format!(" at {:.1?}", it.span.from)).unwrap_or_default();
        found.push(format!("{}: write {id}{time} to partition {partition} {what}", description.name));
    };
    let stored = BTreeSet::from_iter(contents.iter().copied());
    let copies = |id| (0..description.partitions).map(move |partition| Entry { partition, id });
    let mut acknowledged = writes.values().filter(|it| it.is_acknowledged).flat_map(|it| copies(it.id));
    report(acknowledged.find(|entry| !stored.contains(entry)), "is lost");
    report(first_repeated(contents.iter().copied()), "is stored twice");
    report(contents.iter().copied().find(|entry| !writes.contains_key(&entry.id)), "was never sent");
    for (member, client) in service.clients.iter().enumerate() {
        let missed = client.operations.iter().find_map(|it| Some(Entry { partition: 0, id: it.missed? }));
        report(missed, &format!("was not found by a later read through m{member}"));
        report(first_repeated(received(&client.stream)), &format!("came twice in the stream of m{member}"));
        let revoked = received(&client.stream).find(|entry| !stored.contains(entry));
        report(revoked, &format!("came in the stream of m{member}, but is not stored"));
        report(
            first_skipped(description, client, &writes),
            &format!("is skipped by the stream of m{member}"),
        );
    }
    super::violations("Durability", found)
}

pub fn unreadable(history: &History, service: usize, error: &str) -> Violation {
    let name = history.services[service].description.name;
    Violation::new("Durability", format!("{name}: the contents cannot be read: {error}"))
}

fn received(events: &[(Duration, StreamEvent)]) -> impl Iterator<Item = Entry> {
    events.iter().filter_map(|(_, event)| match event {
        StreamEvent::Received(entry) => Some(*entry),
        _ => None,
    })
}

fn first_repeated(mut entries: impl Iterator<Item = Entry>) -> Option<Entry> {
    let mut seen = BTreeSet::new();
    entries.find(|entry| !seen.insert(*entry))
}

/// Finds an acknowledged write that a stream lacks, although it has one that began after the acknowledgment.
fn first_skipped(description: &Description, client: &ClientHistory, writes: &Writes) -> Option<Entry> {
    let resumes = description.streaming == Streaming::Resuming;
    let mut sessions = client.stream.chunk_by(|_, (_, next)| resumes || !matches!(next, StreamEvent::Opened));
    sessions.find_map(|session| {
        let opened = if resumes { Duration::ZERO } else { session[0].0 };
        (0..description.partitions).find_map(|partition| {
            let ids =
                BTreeSet::from_iter(received(session).filter(|it| it.partition == partition).map(|it| it.id));
            let last = writes.get(ids.last()?)?;
            let is_due =
                |it: &Operation| it.is_acknowledged && it.span.from >= opened && it.span.to < last.span.from;
            let skipped = writes.values().find(|write| is_due(write) && !ids.contains(&write.id))?;
            Some(Entry { partition, id: skipped.id })
        })
    })
}
