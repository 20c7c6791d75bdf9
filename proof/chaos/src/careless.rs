//! Checks that one client never costs the others anything. See `docs/develop/chaos.md`.
//!
//! Three members with a memory limit serve the usual clients, which are called *modest* here. Careless
//! clients use the same keyspace, bucket, shards and cache: first each alone, and then all together.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use quorate_checker::Violation;
use quorate_protocol::Random;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::history::{History, Span, StreamEvent};
use crate::load::Load;
use crate::services::{self, Service};
use crate::testbed::Testbed;
use crate::{Options, POLL_INTERVAL, check_contents, report};

const MEMBERS: usize = 3;

/// A member is killed once its resident memory has exceeded this, as by the limit of a control group.
const CAP_BYTES: u64 = 1 << 30;

/// It is set in the environment, which a release without `--memory-limit` ignores.
const MEMORY_LIMIT: &str = "ETCD_MEMORY_LIMIT=768MiB";

/// The longest that a modest client may take for a write and a read.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// How long a careless client keeps its connections before it opens new ones.
pub const ROUND: Duration = Duration::from_secs(5);

/// The services that get careless clients: one for each protocol.
pub const TARGETS: [&str; 4] = ["etcd-default", "s3-blocks", "kafka-pinned", "redis"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Habit {
    /// Asks for much on many connections, and reads no answer.
    NotReading,
    /// Sends writes without waiting for their answers.
    Pipelining,
    /// Reads all data, many times at once.
    Everything,
    /// Keeps thousands of idle connections.
    Connections,
    /// Makes up ever new keys, groups or scripts.
    Names,
}

impl Habit {
    pub const ALL: [Habit; 5] =
        [Habit::NotReading, Habit::Pipelining, Habit::Everything, Habit::Connections, Habit::Names];

    pub fn name(self) -> &'static str {
        match self {
            Habit::NotReading => "not-reading",
            Habit::Pipelining => "pipelining",
            Habit::Everything => "everything",
            Habit::Connections => "connections",
            Habit::Names => "names",
        }
    }
}

#[derive(Debug)]
pub struct Careless {
    /// Each client's service, which is one of [`TARGETS`], and its habit.
    pub clients: Vec<(&'static str, Habit)>,
    pub alone: Duration,
    pub together: Duration,
}

#[derive(Clone)]
struct Offender {
    service: Arc<dyn Service>,
    habit: Habit,
    member: usize,
}

/// Runs careless clients instead of the plan's faults. Its seed draws their order and their members.
pub fn run(options: &Options, careless: &Careless, mut print: impl FnMut(&str)) -> Vec<Violation> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .expect("the limit of open files is raised");
    let mut testbed = Testbed::start(options, MEMBERS, &[MEMORY_LIMIT, "ETCD_AUTO_COMPACTION_RETENTION=20s"]);
    let services = services::create(&testbed).expect("the services are created");
    let mut random = Random::new(options.plan.seed);
    let mut offenders = Vec::new();
    for service in &services {
        let mut habits =
            careless.clients.iter().filter(|(name, _)| *name == service.describe().name).peekable();
        habits.peek().inspect(|_| service.store_bulk(&testbed).expect("the data for careless clients"));
        for &(_, habit) in habits {
            let [member, place] =
                [MEMBERS, offenders.len() + 1].map(|count| random.next_u64() as usize % count);
            offenders.insert(place, Offender { service: Arc::clone(service), habit, member });
        }
    }
    let load = Load::start(&testbed, &services);
    let mut violations = Vec::new();
    let phases =
        offenders.chunks(1).map(|one| (one, careless.alone)).chain([(&offenders[..], careless.together)]);
    for (offenders, duration) in phases.filter(|(_, duration)| !duration.is_zero()) {
        let from = load.now();
        let (peak_bytes, ended) = endure(&mut testbed, offenders, &|| load.now() >= from + duration);
        let history = load.history();
        let span = load.since(from);
        let mut found = harm(&history, span);
        found.extend(ended.iter().map(|what| Violation::new("Memory", what.clone())));
        print(&(describe(offenders, peak_bytes, &history, span) + &report::violations(&found)));
        testbed.save("clients.log", &report::errors(&history));
        violations.extend(found);
        if !ended.is_empty() || !violations.is_empty() && !options.keeps_going {
            return violations;
        }
    }
    violations.extend(check_contents(&testbed, &services, &load.finish(), &mut print));
    violations
}

/// Runs careless clients. Returns the highest resident memory of a member, and how members have ended.
fn endure(testbed: &mut Testbed, offenders: &[Offender], is_due: &dyn Fn() -> bool) -> (u64, Vec<String>) {
    let is_over = &AtomicBool::new(false);
    let mut peak_bytes = 0;
    let mut ended = Vec::new();
    thread::scope(|scope| {
        let threads = Vec::from_iter(offenders.iter().map(|it| scope.spawn(move || it.run(is_over))));
        while !threads.iter().all(|thread| thread.is_finished()) {
            thread::sleep(POLL_INTERVAL);
            for at in Vec::from_iter((0..MEMBERS).filter(|at| testbed.cluster.runs(*at))) {
                peak_bytes = peak_bytes.max(testbed.cluster.member(at).memory_bytes());
                if testbed.cluster.member(at).peak_memory_bytes() > CAP_BYTES {
                    ended.push(format!("m{at} has exceeded {} MiB, and is killed", CAP_BYTES >> 20));
                    testbed.cluster.kill(at);
                } else if !testbed.is_running(at) {
                    ended.push(format!("m{at} has ended by itself"));
                    testbed.cluster.bury(at);
                }
            }
            is_over.store(is_due() || !ended.is_empty(), Ordering::Relaxed);
        }
    });
    (peak_bytes, ended)
}

impl Offender {
    const CONNECTIONS: usize = 2_000;

    fn run(&self, is_over: &AtomicBool) {
        let mut idle = Vec::new();
        for round in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let result = match self.habit {
                Habit::Connections if idle.len() == Self::CONNECTIONS => Err("enough are open".into()),
                Habit::Connections => self.service.connect_idle(self.member).map(|it| idle.push(it)),
                habit => self.service.misbehave(habit, self.member, round),
            };
            // Refusals are what a careless client should get.
            if result.is_err() {
                thread::sleep(POLL_INTERVAL);
            }
        }
    }
}

/// Runs `work` on this many threads at once. Fails if one of them does.
pub fn in_parallel(count: usize, work: impl Fn(usize) -> crate::Result<()> + Sync) -> crate::Result<()> {
    let work = &work;
    thread::scope(|scope| {
        let threads = Vec::from_iter((0..count).map(|number| scope.spawn(move || work(number))));
        threads.into_iter().try_for_each(|thread| thread.join().expect("no client panics"))
    })
}

/// Returns the longest operation of each service that has ended within the span.
fn longest_waits(history: &History, span: Span) -> impl Iterator<Item = (Duration, &'static str)> {
    history.services.iter().map(move |service| {
        let operations = service.clients.iter().flat_map(|client| &client.operations);
        let waits = operations.filter(|it| it.span.to >= span.from).map(|it| it.span.to - it.span.from);
        (waits.max().unwrap_or(span.to - span.from), service.description.name)
    })
}

/// Finds the modest clients that got an error, or waited too long, since the span began.
fn harm(history: &History, span: Span) -> Vec<Violation> {
    let slow = longest_waits(history, span).filter(|(wait, _)| *wait > MAX_WAIT);
    let mut found = Vec::from_iter(slow.map(|(wait, name)| format!("{name} has waited {wait:.1?}")));
    for service in &history.services {
        let operations = service.clients.iter().flat_map(|client| &client.operations);
        let of_requests = operations.filter(|it| it.span.to >= span.from).filter_map(|it| it.error.as_ref());
        let of_streams =
            service.clients.iter().flat_map(|it| it.events_in(span)).filter_map(|event| match event {
                StreamEvent::Refused(_, error) | StreamEvent::Ended(error) => Some(error),
                StreamEvent::Opened | StreamEvent::Received(_) => None,
            });
        let error = of_requests.chain(of_streams).next();
        found.extend(error.map(|error| format!("{} has failed: {error}", service.description.name)));
    }
    found.into_iter().map(|detail| Violation::new("Isolation", detail)).collect()
}

fn describe(offenders: &[Offender], peak_bytes: u64, history: &History, span: Span) -> String {
    let who = match offenders {
        [Offender { service, habit, member }] => {
            format!("{}:{} at m{member}", service.describe().name, habit.name())
        }
        _ => format!("{} together", offenders.len()),
    };
    let (wait, name) = longest_waits(history, span).max().unwrap_or_default();
    format!(
        "{who:<32} memory {:>4} MiB, longest wait {:.1} s ({name})\n",
        peak_bytes >> 20,
        wait.as_secs_f64()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::tests::Run;

    #[test]
    fn an_error_a_long_wait_and_an_ended_stream_are_found() {
        let found = |plant: fn(&mut Run)| {
            let mut run = Run::clean();
            plant(&mut run);
            harm(&run.history, Span { from: Duration::from_secs(30), to: Duration::from_secs(60) }).len()
        };
        assert_eq!(found(|run| run.fail(1, 2..5)), 0);
        assert_eq!(found(|run| run.fail(1, 40..41)), 1);
        assert_eq!(found(|run| run.history.services[0].clients[1].operations[29].span.to += MAX_WAIT), 1);
        assert_eq!(
            found(|run| run.history.services[0].clients[1].stream[400].1 = StreamEvent::Ended("x".into())),
            1
        );
    }
}
