//! The properties, as pure functions of the history.
//!
//! | property | function |
//! |---|---|
//! | `Durability`: nothing acknowledged is lost or repeated | [`durability()`] |
//! | `Availability`: [`GRACE`] after a fault, ready members serve, and no stream stalls | [`availability`] |
//! | `Status`: it agrees with the clients, and a stop that `can-stop` allows does no harm | [`status`], [`stop`] |
//! | `Recovery`: after healing, redundancy is full and every client is served | [`recovery`] |

mod durability;
#[cfg(test)]
pub mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_checker::Violation;

pub use self::durability::{durability, unreadable};
use crate::history::{
    ClientHistory, Episode, History, Observation, PROBE_PERIOD, Recovery, ServiceHistory, Span, Status, Stop,
    StreamEvent, Streaming, names,
};
use crate::{Fault, MEMBERS};

/// The time that the cluster has to cope with a fault.
pub const GRACE: Duration = Duration::from_secs(15);

/// A client counts as served again after this many successful operations in a row: one for each bucket.
pub const STREAK: usize = 4;

/// The states in which the status says that a group serves nobody.
const UNAVAILABLE: [&str; 3] = ["no-leader", "no-quorum", "no-copy"];

/// Checks all but durability, which needs the final contents.
pub fn episode(history: &History, episode: &Episode) -> Vec<Violation> {
    let mut found = Vec::new();
    if !episode.fault.is_outage() {
        found.extend(availability(history, &episode.observation));
        found.extend(status(history, episode.fault, &episode.observation));
    }
    found.extend(episode.stop.iter().flat_map(|it| stop(history, &episode.observation, it)));
    found.extend(recovery(history, &episode.recovery));
    found.extend(violations("Recovery", episode.failures.clone()));
    found
}

pub fn availability(history: &History, observation: &Observation) -> Vec<Violation> {
    let window = observation.window;
    let mut found = stalled_streams(history, observation);
    // Otherwise a cluster could pass by declaring every member unready.
    let ready = history.ready_among(&observation.members, window);
    if ready.len() <= MEMBERS / 2 {
        found.push(format!("no majority is ready, only {}", names(&ready)));
    }
    found.extend(examine(history, &observation.members, |service, member| {
        let client = &service.clients[member];
        let operations = client.operations_in(window);
        let mut due = operations.iter().filter(|operation| history.is_ready(member, operation.span));
        if let Some(error) = due.find_map(|operation| operation.error.as_ref()) {
            return Some(format!("a request fails: {error}"));
        }
        let refusal = client.events_in(window).find_map(|event| match event {
            StreamEvent::Refused(begun, error) if *begun >= window.from => {
                Some(format!("no stream opens: {error}"))
            }
            _ => None,
        });
        refusal
            .or(operations.is_empty().then(|| "no request ends".into()))
            .filter(|_| ready.contains(&member))
    }));
    violations("Availability", found)
}

/// Finds the streams of ready members that have neither kept up nor ended.
pub fn stalled_streams(history: &History, observation: &Observation) -> Vec<String> {
    let window = observation.window;
    examine(history, &history.ready_among(&observation.members, window), |service, member| {
        let mut events = service.clients[member].events_in(window);
        let has_ended = events.any(|event| matches!(event, StreamEvent::Ended(_) | StreamEvent::Refused(..)));
        (!has_ended && is_behind(service, member, window))
            .then(|| "the stream neither goes on nor ends".into())
    })
}

/// Returns true if writes succeeded within the span, but some partition of the stream got none of that time.
fn is_behind(service: &ServiceHistory, member: usize, span: Span) -> bool {
    let writes = service.clients.iter().flat_map(|client| client.operations_in(span));
    let Some(first) = writes.filter(|it| it.is_acknowledged).map(|it| it.id).min() else { return false };
    let current =
        BTreeSet::from_iter(service.clients[member].events_in(span).filter_map(|event| match event {
            StreamEvent::Received(entry) if entry.id >= first => Some(entry.partition),
            _ => None,
        }));
    service.description.streaming != Streaming::None && current.len() < service.description.partitions
}

/// Finds nothing if one of the statuses agrees with the clients.
pub fn status(history: &History, fault: &Fault, observation: &Observation) -> Vec<Violation> {
    let found = observation.statuses.iter().map(|status| disagreements(history, fault, observation, status));
    violations("Status", found.min_by_key(Vec::len).unwrap_or_default())
}

fn disagreements(
    history: &History,
    fault: &Fault,
    observation: &Observation,
    status: &Status,
) -> Vec<String> {
    if status.groups.is_empty() {
        return vec![format!("there is no status: {}", status.findings)];
    }
    let window = observation.window;
    let ready = history.ready_among(&observation.members, window);
    let mut found = examine(history, &ready, |service, member| {
        let is_refused = service.clients[member].operations_in(window).iter().all(|it| it.error.is_some());
        (is_refused && status.is_success).then(|| "every request fails, but the status exits with 0".into())
    });
    if fault.is_fatal && status.is_success {
        found.push("a member is down, but the status exits with 0".into());
    }
    let serves_all =
        |&member: &usize| history.services.iter().all(|it| is_served(&it.clients[member], window));
    let serving =
        Vec::from_iter(ready.iter().copied().filter(|it| status.down.contains(it) && serves_all(it)));
    if !serving.is_empty() {
        found.push(format!("it lists {} as down, where every client is served", names(&serving)));
    }
    for service in &history.services {
        let mut groups =
            status.groups.iter().filter(|group| service.description.groups.contains(&group.name));
        if let Some(group) = groups.find(|group| UNAVAILABLE.contains(&group.state.as_str()))
            && service.clients.iter().any(|client| is_served(client, window))
        {
            found.push(format!(
                "it lists {} as {}, but {} is served",
                group.name, group.state, service.description.name
            ));
        }
    }
    found
}

/// Demands that the clients that were served before the stop are served again, whether or not their members
/// still call themselves ready.
pub fn stop(history: &History, before: &Observation, stop: &Stop) -> Vec<Violation> {
    let mut members = history.ready_among(&before.members, before.window);
    members.retain(|&member| member != stop.member);
    let found = examine(history, &members, |service, member| {
        let client = &service.clients[member];
        let late = client.operations_in(Span { from: stop.span.from + GRACE, ..stop.span });
        let error =
            late.iter().find_map(|it| it.error.clone()).or_else(|| lasting_error(client, stop.span))?;
        is_served(client, before.window)
            .then(|| format!("can-stop allowed the stop of m{}, and then: {error}", stop.member))
    });
    violations("Status", found)
}

/// Finds the clients and members that do not work again at the end of the span.
pub fn unserved(history: &History, span: Span) -> Vec<String> {
    let all = Vec::from_iter(0..MEMBERS);
    let mut found = examine(history, &all, |service, member| {
        let stalled = || is_behind(service, member, span).then(|| "the stream does not go on".into());
        lasting_error(&service.clients[member], span).or_else(stalled)
    });
    // The last probe may still be waiting for its answer.
    let ready = history.ready_among(&all, Span { from: span.to.saturating_sub(PROBE_PERIOD), to: span.to });
    if ready != all {
        found.push(format!("not all members are ready, only {}", names(&ready)));
    }
    found
}

pub fn recovery(history: &History, recovery: &Recovery) -> Vec<Violation> {
    let status = &recovery.status;
    let mut found = unserved(history, recovery.span);
    if !status.is_success {
        found.push(format!("the status fails: {}", status.findings));
    }
    if let Some(group) = status.groups.iter().find(|it| it.state != "healthy" || it.current.len() < it.wanted)
    {
        found.push(format!("{} is {}, and current on {}", group.name, group.state, names(&group.current)));
    }
    let mut used = history.services.iter().flat_map(|service| &service.description.groups);
    if let Some(name) = used.find(|name| !status.groups.iter().any(|group| group.name == **name)) {
        found.push(format!("the status does not list {name}"));
    }
    violations("Recovery", found)
}

/// Returns true if the client has worked throughout the span.
fn is_served(client: &ClientHistory, span: Span) -> bool {
    let operations = client.operations_in(span);
    operations.len() >= STREAK && operations.iter().all(|operation| operation.error.is_none())
}

/// Returns why a client does not count as served again at the end of the span.
fn lasting_error(client: &ClientHistory, span: Span) -> Option<String> {
    let operations = client.operations_in(span);
    let error = operations.iter().rev().take(STREAK).find_map(|operation| operation.error.clone());
    error.or_else(|| (operations.len() < STREAK).then(|| "too few requests end".into()))
}

/// Applies a test to the clients on these members. Returns one line for each service that fails it.
fn examine(
    history: &History,
    members: &[usize],
    test: impl Fn(&ServiceHistory, usize) -> Option<String>,
) -> Vec<String> {
    let line = |service: &ServiceHistory| {
        let (failed, why): (Vec<_>, Vec<_>) =
            members.iter().filter_map(|&member| Some((member, test(service, member)?))).unzip();
        Some(format!("{} through {}: {}", service.description.name, names(&failed), why.first()?))
    };
    history.services.iter().filter_map(line).collect()
}

fn violations(property: &'static str, details: Vec<String>) -> Vec<Violation> {
    details.into_iter().map(|detail| Violation::new(property, detail)).collect()
}
