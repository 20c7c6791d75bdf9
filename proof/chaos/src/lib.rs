//! Checks that a sick member does no more harm than a dead one. See `docs/develop/chaos.md`.
//!
//! Five real members run with TLS and users, and each has a client of every service. A run is a sequence of
//! *episodes*. Each injects one fault, observes clients and status, stops a member if `node can-stop` allows
//! it, heals, and waits for full redundancy.
//!
//! | module | content |
//! |---|---|
//! | `faults` | the table of faults |
//! | `plan` | the episodes that a seed draws |
//! | `machines` | the members' network namespaces, disks and clocks |
//! | `testbed` | the cluster with its certificates and users, and the operator's commands |
//! | `services` | the trait `Service`, and its implementation for each protocol |
//! | `load` | the threads that run the clients |
//! | `application` | an outside program that runs beside the clients |
//! | `operator` | administrative commands during the faults, and the model that judges them |
//! | `history` | what clients and the operator have observed |
//! | `checks` | the four properties, as pure functions of the history |
//! | `episode` | the steps of one episode |
//! | [`careless`] | a run with careless clients instead of faults |
//! | `report` | the timeline, and the table of pauses |
//!
//! A failure of the machinery, such as a missing program, is a panic. What the cluster does wrong is a
//! [`Violation`].
#![forbid(unsafe_code)]

mod application;
pub mod careless;
mod checks;
mod episode;
mod faults;
mod history;
mod load;
mod machines;
mod operator;
mod plan;
mod report;
mod services;
mod testbed;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_checker::Violation;

use self::application::Application;
use self::episode::Runner;
pub use self::faults::{FAULTS, Fault};
use self::history::History;
use self::load::Load;
pub use self::machines::{Isolation, isolate};
use self::operator::Operator;
pub use self::operator::{TASKS, Task};
pub use self::plan::{Plan, Role};
use self::services::Service;
use self::testbed::Testbed;

const MEMBERS: usize = 5;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Debug)]
pub struct Options {
    pub binary: PathBuf,
    /// Further flags for all members.
    pub flags: Vec<String>,
    pub plan: Plan,
    /// Without it, members share the loopback interface, and the plan may have only faults of processes.
    pub isolation: Option<Isolation>,
    /// The time between two writes of one client.
    pub interval: Duration,
    /// How long a client waits for an answer.
    pub timeout: Duration,
    /// If true, a violation ends the run only if the cluster has not recovered.
    pub keeps_going: bool,
    /// If true, erasure coding is turned on before one fault, and off before the next.
    pub has_erasure: bool,
    /// What the operator does during the faults, one task in each episode.
    pub tasks: Vec<&'static Task>,
    /// An existing folder for the members' logs and the clients' errors.
    pub logs: Option<PathBuf>,
}

/// Runs the plan, and gives each part of the report to `print` once it is known.
pub fn run(options: &Options, print: impl FnMut(&str)) -> Vec<Violation> {
    run_with(options, None, print)
}

/// Like [`run`], with a shell command that runs as an application, and whose audit must succeed.
pub fn run_with(options: &Options, application: Option<&str>, mut print: impl FnMut(&str)) -> Vec<Violation> {
    let mut testbed = Testbed::start(options, MEMBERS, &[], &[]);
    let services = services::create(&testbed).expect("the services are created");
    let mut application = application.map(|it| Application::start(&testbed, it).expect("an application"));
    let load = Load::start(&testbed, &services);
    let operator = Operator::new(options.plan.seed, &options.tasks);
    let mut runner = Runner { testbed: &mut testbed, services: &services, load: &load, operator };
    let recovery = runner.await_recovery();
    let mut violations = checks::recovery(&load.history(), &recovery);
    print(&report::violations(&violations));
    let mut is_over = !violations.is_empty();
    let mut episodes = Vec::new();
    let begun = Instant::now();
    for step in options.plan.steps() {
        if is_over || options.plan.duration.is_some_and(|duration| begun.elapsed() >= duration) {
            break;
        }
        let episode = match runner.aim(&step) {
            Ok(aim) => runner.run(&step, aim),
            Err(error) => {
                let found = [Violation::new("Recovery", error.to_string())];
                print(&report::violations(&found));
                violations.extend(found);
                break;
            }
        };
        let (commands, mut found) = runner.operator.complete(runner.testbed);
        runner.testbed.save_logs();
        let history = load.history();
        found.extend(checks::episode(&history, &episode));
        is_over = !checks::recovery(&history, &episode.recovery).is_empty();
        is_over |= !found.is_empty() && !options.keeps_going;
        let text = report::timeline(&history, &episode) + &commands + &report::violations(&found);
        runner.testbed.save("clients.log", &report::errors(&history));
        drop(history);
        print(&text);
        if let Some(application) = &application {
            print(&format!("  acknowledged to the application so far: {}\n", application.acknowledged()));
        }
        violations.extend(found);
        episodes.push(episode);
    }
    let history = load.finish();
    testbed.save("clients.log", &report::errors(&history));
    if let Some(application) = &mut application {
        let found = application.audit();
        testbed.save("application.log", &application.log());
        print(&report::violations(found.as_slice()));
        violations.extend(found);
    }
    violations.extend(check_contents(&testbed, &services, &history, &mut print));
    print(&report::summary(&history, &episodes));
    violations
}

/// Reads all data, and checks its durability.
fn check_contents(
    testbed: &Testbed,
    services: &[Arc<dyn Service>],
    history: &History,
    print: &mut dyn FnMut(&str),
) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (number, service) in services.iter().enumerate() {
        let mut member = 0;
        let read = || {
            member = (member + 1) % testbed.cluster.len();
            service.connect(member)?.contents()
        };
        let found = match retry(quorate_harness::TIMEOUT, read) {
            Ok(contents) => checks::durability(history, number, &contents),
            Err(error) => vec![checks::unreadable(history, number, &error.to_string())],
        };
        print(&report::violations(&found));
        violations.extend(found);
    }
    violations
}

/// Repeats an attempt until it succeeds. After the timeout, returns its last error.
fn retry<T>(timeout: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    loop {
        match attempt() {
            Err(_) if begun.elapsed() < timeout => std::thread::sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}
