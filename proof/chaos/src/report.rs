//! The timeline of an episode, and the table of the longest pauses.
//!
//! A client's *pause* lasts from the start of an operation to the end of the first one that succeeds. So
//! without faults it is the latency of a write and a read.

use std::time::Duration;

use quorate_checker::Violation;

use crate::history::{ClientHistory, Episode, History, ServiceHistory, Span, StreamEvent, names};
use crate::{FAULTS, MEMBERS, Role, checks, faults::Part};

/// A shorter pause is not drawn.
const VISIBLE: Duration = Duration::from_secs(1);

/// A column of the timeline is a second, or as many as keep it within this width.
const MAX_COLUMNS: u64 = 80;

/// Returns the pauses that overlap the span. The last one may not have ended.
fn pauses(client: &ClientHistory, span: Span) -> impl Iterator<Item = Span> {
    let later = &client.operations[client.operations.partition_point(|it| it.span.to < span.from)..];
    let pauses = later.split_inclusive(|operation| operation.error.is_none()).map(|run| {
        let last = &run[run.len() - 1];
        Span { from: run[0].span.from, to: if last.error.is_none() { last.span.to } else { Duration::MAX } }
    });
    pauses.take_while(move |pause| pause.from < span.to)
}

/// Returns the longest pause during the fault on the members that had to serve, and whether it outlasted the
/// observation.
fn longest_pause(history: &History, service: &ServiceHistory, episode: &Episode) -> (Duration, bool) {
    let window = episode.observation.window;
    let span = Span { from: episode.begun, to: window.to };
    let members = history.ready_among(&episode.observation.members, window);
    let all = members.iter().flat_map(|&member| pauses(&service.clients[member], span));
    all.map(|it| (it.to.min(span.to) - it.from.max(span.from), it.to > span.to)).max().unwrap_or_default()
}

fn seconds((pause, is_unfinished): (Duration, bool)) -> String {
    format!("{}{:.1}", if is_unfinished { ">" } else { "" }, pause.as_secs_f64())
}

/// Returns the time of day in UTC, as the members' logs have it.
fn clock(history: &History, at: Duration) -> String {
    let time = history.epoch + at;
    let seconds = time.as_secs();
    format!(
        "{:02}:{:02}:{:02}.{:03}",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60,
        time.subsec_millis()
    )
}

fn heading(history: &History, episode: &Episode, column: Duration) -> String {
    let Episode { fault, target, recovery, .. } = episode;
    let peer = if fault.part == Part::Link { format!(", to m{}", target.peer) } else { String::new() };
    let time = clock(history, episode.begun);
    let mut text =
        format!("\n{time}  {} on the {} m{}{peer}\n", fault.name, episode.role.name(), target.member);
    text += &format!("  leaders: {}\n", episode.placements);
    if let Some(status) = episode.observation.statuses.last() {
        text += &format!("  the status {}\n", if status.is_success { "exits with 0" } else { "fails" });
        text.extend(status.findings.lines().take(4).map(|line| format!("    {line:.200}\n")));
    }
    let stopped = names(episode.stop.as_ref().map(|stop| stop.member).as_slice());
    let took = recovery.span.to - recovery.span.from;
    text + &format!("  stopped after can-stop: {stopped}; recovery: {took:.0?}; one column: {column:?}\n")
}

/// Draws the phases of an episode, and for each service the number of members whose client is in a pause.
pub fn timeline(history: &History, episode: &Episode) -> String {
    let Episode { observation, stop, recovery, begun, .. } = episode;
    let length = (recovery.span.to - *begun).as_secs() + 1;
    let column = Duration::from_secs(length.div_ceil(MAX_COLUMNS));
    let row = |name: &str, cell: &dyn Fn(Duration) -> char| {
        let middles =
            (0..length.div_ceil(column.as_secs()) as u32).map(|it| *begun + column * it + column / 2);
        format!("  {name:<13}{}", String::from_iter(middles.map(cell)))
    };
    let digit = |count: usize| if count == 0 { '.' } else { char::from(b'0' + count as u8) };
    let stopped = |at| stop.as_ref().filter(|stop| at >= stop.signalled).map(|stop| stop.member);
    let mut text = heading(history, episode, column);
    text += &row("phase", &|at| match at {
        _ if at >= recovery.span.from => 'h',
        _ if stopped(at).is_some() => 's',
        _ if (observation.window.from..observation.window.to).contains(&at) => 'J',
        _ => 'f',
    });
    text += "\n";
    text += &row("not ready", &|at| {
        digit((0..MEMBERS).filter(|&it| !history.is_ready(it, Span { from: at, to: at })).count())
    });
    text += "\n";
    for service in &history.services {
        let whole = Span { from: *begun, to: recovery.span.to };
        let is_paused = |member: usize, at| {
            let mut pauses = pauses(&service.clients[member], whole);
            stopped(at) != Some(member)
                && pauses.any(|it| it.to - it.from >= VISIBLE && (it.from..it.to).contains(&at))
        };
        text += &row(service.description.name, &|at| {
            digit(observation.members.iter().filter(|&&it| is_paused(it, at)).count())
        });
        text += &format!(" {:>5} s\n", seconds(longest_pause(history, service, episode)));
    }
    text
}

pub fn violations(violations: &[Violation]) -> String {
    violations.iter().map(|it| format!("  VIOLATED {}: {}\n", it.property, it.detail)).collect()
}

/// Returns a table in Markdown, with the longest pause for each fault, role and service.
pub fn summary(history: &History, episodes: &[Episode]) -> String {
    let services = Vec::from_iter(history.services.iter().map(|service| service.description.name));
    let mut text = "\nThe longest pause of a client of another, ready member, in seconds:\n\n".to_owned();
    text += &format!("| fault | on a | {} | passed |\n", services.join(" | "));
    text += &format!("|---|---|{}\n", "--:|".repeat(services.len() + 1));
    for (fault, role) in FAULTS.iter().flat_map(|fault| Role::ALL.map(|role| (fault.name, role))) {
        let alike = Vec::from_iter(episodes.iter().filter(|it| it.fault.name == fault && it.role == role));
        if alike.is_empty() {
            continue;
        }
        text += &format!("| {fault} | {} |", role.name());
        for service in &history.services {
            let longest = alike.iter().map(|episode| longest_pause(history, service, episode)).max();
            text += &format!(" {} |", seconds(longest.unwrap_or_default()));
        }
        let passed = alike.iter().filter(|episode| checks::episode(history, episode).is_empty()).count();
        text += &format!(" {passed} of {} |\n", alike.len());
    }
    let operations = history.services.iter().flat_map(|it| &it.clients).flat_map(|it| &it.operations);
    text + &format!("\n{} writes were acknowledged.\n", operations.filter(|it| it.is_acknowledged).count())
}

/// Lists all errors that clients have seen, in the order of time.
pub fn errors(history: &History) -> String {
    let mut lines = Vec::new();
    for service in &history.services {
        for (member, client) in service.clients.iter().enumerate() {
            let mut add = |at, what: String| {
                lines.push((
                    at,
                    format!("{} {} m{member}: {what}\n", clock(history, at), service.description.name),
                ));
            };
            for operation in &client.operations {
                let Some(error) = &operation.error else { continue };
                let request = if operation.is_acknowledged { "read" } else { "write" };
                let Span { from, to } = operation.span;
                add(to, format!("a {request} fails after {:.1?}: {error}", to - from));
            }
            for (at, event) in &client.stream {
                match event {
                    StreamEvent::Refused(_, error) => add(*at, format!("no stream opens: {error}")),
                    StreamEvent::Ended(error) => add(*at, format!("the stream ends: {error}")),
                    StreamEvent::Opened | StreamEvent::Received(_) => {}
                }
            }
        }
    }
    lines.sort();
    lines.into_iter().map(|(_, line)| line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::tests::Run;

    #[test]
    fn the_pauses_of_other_members_are_drawn_and_summarized() {
        let mut run = Run::clean();
        run.fail(0, 0..50);
        run.fail(1, 2..5);
        run.fail(2, 4..6);
        let drawn = timeline(&run.history, &run.episode);
        assert!(drawn.contains("  log          ..1121...."), "{drawn}");
        let table = |run: &Run| summary(&run.history, std::slice::from_ref(&run.episode));
        assert!(table(&run).contains("| cut-off | leader | 3.0 | 1 of 1 |"), "{}", table(&run));
        run.fail(3, 10..50);
        assert!(table(&run).contains("| cut-off | leader | >10.0 | 0 of 1 |"), "{}", table(&run));
    }
}
