//! Checks that one client never costs the others anything. See `docs/develop/chaos.md`.
//!
//! Three members with a memory limit serve the usual clients, which are called *modest* here. Careless
//! clients use the same keyspace, bucket, shards, cache and virtual host: first each alone, and then all
//! together.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate_checker::Violation;
use quorate_protocol::Random;
use rustix::process::{Resource, Rlimit, getrlimit, setpriority_process, setrlimit};

use crate::history::{History, Operation, Span, StreamEvent};
use crate::load::Load;
use crate::services::{self, Service};
use crate::testbed::Testbed;
use crate::{Options, POLL_INTERVAL, check_contents, report};

const MEMBERS: usize = 3;

/// A member is killed once its resident memory has exceeded this, as by the limit of a control group.
const CAP_BYTES: u64 = 1 << 30;

/// A session of its own gives each member an equal share of the processors (sched(7), "autogroup"), however
/// many threads the clients have. The limit is in the environment, which a release without it ignores.
const LAUNCHER: &str = "setsid setpriv --pdeathsig=KILL env --unset=MALLOC_ARENA_MAX ETCD_MEMORY_LIMIT=768MiB \
    ETCD_AUTO_COMPACTION_RETENTION=20s";

/// The members' default. Other tests have far smaller segments, which one commit of this load would exceed.
const SEGMENT_FLAG: &str = "--wal-segment-bytes=67108864";

/// Careless clients must not keep the threads of modest ones from running, and those with hundreds of threads
/// must not starve those with one. The share of this process as a whole does not depend on these values.
const NICENESS: i32 = 8;
const PARALLEL_NICENESS: i32 = 19;

/// The keyspace and the bucket for ever new names. All clients of one share its limit on the index.
pub const TENANT: &str = "careless";

/// The longest that a modest client may take for a write and a read.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// How long a careless client keeps its connections before it opens new ones.
pub const ROUND: Duration = Duration::from_secs(5);

/// The services that get careless clients: one for each protocol.
pub const TARGETS: [&str; 5] = ["etcd-default", "s3-blocks", "kafka-pinned", "redis", "amqp"];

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

/// Starts this program anew, with an arena of the C library's allocator for each thread. Otherwise a modest
/// client would wait for the lock of a careless one's thread, and count that against the cluster.
pub fn separate_arenas() -> std::io::Result<()> {
    if std::env::var_os("MALLOC_ARENA_MAX").is_some() {
        return Ok(());
    }
    let mut again = Command::new(std::env::current_exe()?);
    Err(again.args(std::env::args_os().skip(1)).env("MALLOC_ARENA_MAX", "4096").exec())
}

/// Runs careless clients instead of the plan's faults. Its seed draws their order and their members.
pub fn run(options: &Options, careless: &Careless, mut print: impl FnMut(&str)) -> Vec<Violation> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .expect("the limit of open files is raised");
    let mut testbed = Testbed::start(options, MEMBERS, &Vec::from_iter(LAUNCHER.split(' ')), &[SEGMENT_FLAG]);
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
    // The modest clients log in first.
    thread::sleep(MAX_WAIT);
    let mut violations = Vec::new();
    let mut log = String::new();
    let phases =
        offenders.chunks(1).map(|one| (one, careless.alone)).chain([(&offenders[..], careless.together)]);
    for (offenders, duration) in phases.filter(|(_, duration)| !duration.is_zero()) {
        let from = load.now();
        let Phase { peak_bytes, ended, summaries } = endure(&mut testbed, offenders, duration);
        let history = load.history();
        let span = load.since(from);
        log.extend(summaries.iter().map(Summary::line).chain([quantiles(&history, span)]));
        testbed.save("careless.log", &log);
        let mut found = harm(&history, span);
        found.extend(summaries.iter().filter_map(Summary::check));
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

struct Phase {
    /// The highest resident memory of a member.
    peak_bytes: u64,
    /// How members have ended.
    ended: Vec<String>,
    summaries: Vec<Summary>,
}

/// How a careless client was served.
struct Summary {
    name: String,
    served: usize,
    errors: Vec<String>,
    has_kept_busy: bool,
}

impl Summary {
    fn line(&self) -> String {
        let last = self.errors.last().map(|error| format!(", the last with: {error}")).unwrap_or_default();
        format!("{}: {} rounds ended well, and {} failed{last}\n", self.name, self.served, self.errors.len())
    }

    /// Finds a client that caused no load, such as one without rights. A refusal that names a limit is fine.
    fn check(&self) -> Option<Violation> {
        let is_limited = self.errors.iter().any(|error| error.contains("memory"));
        (self.served == 0 && !self.has_kept_busy && !is_limited).then(|| Violation::new("Load", self.line()))
    }
}

/// Idle connections are opened first, because beside the other clients that would take most of the time.
fn endure(testbed: &mut Testbed, offenders: &[Offender], duration: Duration) -> Phase {
    let connecting = &AtomicUsize::new(offenders.len());
    let mut begun = Instant::now();
    let is_over = &AtomicBool::new(false);
    let mut peak_bytes = 0;
    let mut ended = Vec::new();
    let summaries = thread::scope(|scope| {
        let threads =
            Vec::from_iter(offenders.iter().map(|it| scope.spawn(move || it.run(connecting, is_over))));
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
            if connecting.load(Ordering::Relaxed) > 0 {
                begun = Instant::now();
            }
            let has_one_ended = threads.iter().any(|thread| thread.is_finished());
            is_over
                .store(begun.elapsed() >= duration || has_one_ended || !ended.is_empty(), Ordering::Relaxed);
        }
        threads.into_iter().map(|thread| thread.join().expect("no client panics")).collect()
    });
    Phase { peak_bytes, ended, summaries }
}

impl Offender {
    const CONNECTIONS: usize = 2_000;

    fn name(&self) -> String {
        format!("{}:{} at m{}", self.service.describe().name, self.habit.name(), self.member)
    }

    fn run(&self, connecting: &AtomicUsize, is_over: &AtomicBool) -> Summary {
        _ = setpriority_process(None, NICENESS);
        let rounds = || (0..).take_while(|_| !is_over.load(Ordering::Relaxed));
        let mut errors = Vec::new();
        let count = if self.habit == Habit::Connections { Self::CONNECTIONS } else { 0 };
        let connect =
            |_| self.service.connect_idle(self.member).map_err(|error| errors.push(error.to_string())).ok();
        let idle = Vec::from_iter(rounds().take(count).map_while(connect));
        connecting.fetch_sub(1, Ordering::Relaxed);
        let mut served = idle.len();
        let mut has_kept_busy = false;
        for round in rounds() {
            if self.habit == Habit::Connections || connecting.load(Ordering::Relaxed) > 0 {
                thread::sleep(POLL_INTERVAL);
                continue;
            }
            let begun = Instant::now();
            match self.service.misbehave(self.habit, self.member, round) {
                Ok(()) => served += 1,
                Err(error) => {
                    has_kept_busy |= begun.elapsed() > ROUND / 5;
                    errors.push(error.to_string());
                    thread::sleep(POLL_INTERVAL);
                }
            }
        }
        Summary { name: self.name(), served, errors, has_kept_busy }
    }
}

/// Repeats `work` for one [`ROUND`], or until it fails.
pub fn repeat<T, E>(mut work: impl FnMut() -> Result<T, E>) -> Result<(), E> {
    let begun = Instant::now();
    while begun.elapsed() < ROUND {
        work()?;
    }
    Ok(())
}

/// Runs `work` on this many threads at once. Fails if one of them does.
pub fn in_parallel(count: usize, work: impl Fn(usize) -> crate::Result<()> + Sync) -> crate::Result<()> {
    let work = &|number| {
        _ = setpriority_process(None, PARALLEL_NICENESS);
        work(number)
    };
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

/// Returns a line for each service, with the waits of its modest client at each member.
fn quantiles(history: &History, span: Span) -> String {
    let of_client = |operations: &[Operation]| {
        let spans = operations.iter().map(|it| it.span).filter(|it| it.to >= span.from);
        let mut waits = Vec::from_iter(spans.map(|it| ((it.to - it.from).as_millis(), it.from.as_secs())));
        waits.sort_unstable();
        let (longest, at) = waits.last()?;
        let [p50, p99] = [50, 99].map(|percent| waits[waits.len() * percent / 100].0);
        Some(format!("p50 {p50}, p99 {p99}, max {longest} ms at {at} s"))
    };
    String::from_iter(history.services.iter().map(|service| {
        let clients = Vec::from_iter(service.clients.iter().filter_map(|it| of_client(&it.operations)));
        format!("  {}: {}\n", service.description.name, clients.join("; "))
    }))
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
        [one] => one.name(),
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
    fn a_careless_client_that_causes_no_load_is_found() {
        let summary = |error: &str| Summary {
            name: String::new(),
            served: 0,
            errors: vec![error.into()],
            has_kept_busy: false,
        };
        assert!(summary("permission denied").check().is_some());
        assert!(summary("raise --index-memory").check().is_none());
    }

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
