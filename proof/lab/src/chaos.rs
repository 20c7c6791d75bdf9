//! `quorate-lab chaos`: the command line of `quorate_chaos`. See `docs/develop/chaos.md`.

use std::error::Error;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Args, value_parser};
use quorate_chaos::careless::{self, Careless, Habit, TARGETS};
use quorate_chaos::{FAULTS, Fault, Options, Plan, Role, TASKS};

use crate::beside;

/// Inject faults into five real members under clients of every protocol, and check that a sick member does
/// no more harm than a dead one. Needs root, except with --no-namespaces
#[derive(Debug, Clone, Args)]
pub(crate) struct Chaos {
    /// The quorate binary [default: the one beside quorate-lab, which `cargo lab chaos` builds]
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The consensus protocol of the members
    #[arg(long, value_name = "NAME")]
    protocol: Option<String>,
    /// Pass a flag to each member's `quorate serve`, such as --serve=--log-level=debug; may be repeated
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    serve: Vec<String>,
    /// Decides the order of the faults, and their targets
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// For how long faults are drawn, or all careless clients run together
    #[arg(long, default_value_t = 600, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Inject each fault once on a leader and once on a follower, instead of drawing faults
    #[arg(long, conflicts_with = "seconds")]
    sweep: bool,
    /// Inject only these faults
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_parser = fault_names())]
    faults: Vec<String>,
    /// Instead of faults, run careless clients against three members: all, or those whose names contain one
    /// of these words, such as redis or not-reading
    #[arg(long, value_name = "WORD,…", value_delimiter = ',', num_args = 0..=1, conflicts_with_all = ["sweep", "faults", "target"])]
    careless: Option<Vec<String>>,
    /// For how long each careless client runs alone
    #[arg(long, default_value_t = 20, requires = "careless")]
    alone_seconds: u64,
    /// Also run this shell command as an application, whose env file is $ENV_FILE. It must print a line once
    /// it works, and exit with 0 after SIGTERM
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["careless", "no_namespaces"])]
    application: Option<String>,
    /// Let an operator carry out a task during each fault: all, or only these. Adds the faults that take a
    /// majority away
    #[arg(long, value_name = "TASK,…", value_delimiter = ',', num_args = 0..=1, value_parser = task_names(), conflicts_with_all = ["careless", "no_namespaces"])]
    operator: Option<Vec<String>>,
    /// Hit only members in this role
    #[arg(long, value_name = "ROLE", value_parser = Role::ALL.map(Role::name))]
    target: Option<String>,
    /// Convert all data to the erasure code 2+2 before one fault, and back to copies during the next
    #[arg(long, conflicts_with = "careless")]
    erasure: bool,
    /// Go on after a violation, if the cluster has recovered
    #[arg(long)]
    keep_going: bool,
    /// Keep the report, the members' logs and the clients' errors in this folder
    #[arg(long, value_name = "FOLDER")]
    logs: Option<PathBuf>,
    /// Run on the loopback interface, without the faults of networks, disks and clocks
    #[arg(long)]
    no_namespaces: bool,
    /// The time between two writes of one client
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u64).range(10..=2_000))]
    interval_ms: u64,
    /// How long a client waits for an answer before it connects again
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u64).range(1_000..=60_000))]
    timeout_ms: u64,
}

fn fault_names() -> PossibleValuesParser {
    FAULTS.iter().map(|fault| PossibleValue::new(fault.name).help(fault.description)).into()
}

fn task_names() -> PossibleValuesParser {
    TASKS.iter().map(|task| PossibleValue::new(task.name).help(task.description)).into()
}

impl Chaos {
    /// Returns the exit code.
    pub(crate) fn run(&self) -> u8 {
        self.try_run().unwrap_or_else(|error| {
            eprintln!("{error}");
            2
        })
    }

    fn try_run(&self) -> Result<u8, Box<dyn Error>> {
        let plan = self.plan()?;
        let careless = self.careless.as_deref().map(|words| self.careless_clients(words)).transpose()?;
        if careless.is_some() {
            careless::separate_arenas()?;
        }
        let binary = self.binary()?;
        let isolation = (!self.no_namespaces && careless.is_none()).then(quorate_chaos::isolate).transpose();
        let isolation = isolation
            .map_err(|error| format!("no namespaces ({error}): run as root, or with --no-namespaces"))?;
        let protocol = self.protocol.iter().map(|name| format!("--protocol={name}"));
        let options = Options {
            binary,
            flags: protocol.chain(self.serve.iter().cloned()).collect(),
            plan,
            isolation,
            interval: Duration::from_millis(self.interval_ms),
            timeout: Duration::from_millis(self.timeout_ms),
            keeps_going: self.keep_going,
            has_erasure: self.erasure,
            tasks: TASKS.iter().filter(|task| self.has_task(task.name)).collect(),
            logs: self.logs.clone(),
        };
        let mut report = None;
        if let Some(folder) = &self.logs {
            let file = fs::create_dir_all(folder).and_then(|()| File::create(folder.join("report.txt")));
            report = Some(file.map_err(|error| format!("cannot write into {}: {error}", folder.display()))?);
        }
        let mut print = |text: &str| {
            print!("{text}");
            if let Some(Err(error)) = report.as_mut().map(|file| file.write_all(text.as_bytes())) {
                eprintln!("cannot write the report: {error}");
            }
        };
        print(&format!(
            "seed {}, members of {} {}\n",
            self.seed,
            options.binary.display(),
            options.flags.join(" ")
        ));
        let violations = match &careless {
            Some(careless) => careless::run(&options, careless, &mut print),
            None => quorate_chaos::run_with(&options, self.application.as_deref(), &mut print),
        };
        match violations.len() {
            0 => print("every promise was kept\n"),
            count => print(&format!("violations: {count}\n")),
        }
        Ok(u8::from(!violations.is_empty()))
    }

    fn has_task(&self, name: &str) -> bool {
        self.operator.as_ref().is_some_and(|names| names.is_empty() || names.iter().any(|it| it == name))
    }

    fn careless_clients(&self, words: &[String]) -> Result<Careless, String> {
        let mut clients =
            Vec::from_iter(TARGETS.into_iter().flat_map(|it| Habit::ALL.map(|habit| (it, habit))));
        let name = |(service, habit): &(&str, Habit)| format!("{service}:{}", habit.name());
        let names = Vec::from_iter(clients.iter().map(name));
        if let Some(word) = words.iter().find(|word| !names.iter().any(|name| name.contains(*word))) {
            return Err(format!("no careless client has {word} in its name: {}", names.join(", ")));
        }
        clients.retain(|client| words.is_empty() || words.iter().any(|word| name(client).contains(word)));
        let [alone, together] = [self.alone_seconds, self.seconds].map(Duration::from_secs);
        Ok(Careless { clients, alone, together })
    }

    fn plan(&self) -> Result<Plan, String> {
        let is_possible = |fault: &Fault| !(self.no_namespaces && fault.needs_namespaces());
        let mut faults = Vec::from_iter(self.faults.iter().filter_map(|name| Fault::named(name)));
        if let Some(fault) = faults.iter().find(|fault| !is_possible(fault)) {
            return Err(format!("the fault {} needs namespaces", fault.name));
        }
        if faults.is_empty() {
            let is_drawn =
                |fault: &&Fault| is_possible(fault) && (self.operator.is_some() || !fault.is_outage());
            faults.extend(FAULTS.iter().filter(is_drawn));
        }
        let mut roles = Role::ALL.to_vec();
        roles.retain(|role| self.target.as_ref().is_none_or(|name| name == role.name()));
        let duration = (!self.sweep).then_some(Duration::from_secs(self.seconds));
        Ok(Plan { seed: self.seed, faults, roles, duration })
    }

    /// Returns the members' program. Under Cargo the default one is built first, so that it is never stale.
    fn binary(&self) -> Result<PathBuf, Box<dyn Error>> {
        if self.binary.is_none()
            && let Some(cargo) = std::env::var_os("CARGO")
        {
            let profile = if cfg!(debug_assertions) { "dev" } else { "release" };
            let mut build = Command::new(cargo);
            build.args(["build", "--package", "quorate", "--profile", profile]);
            // Cargo has set these for this process. Build scripts that read them would run again.
            for (name, _) in std::env::vars_os() {
                if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|it| name.to_string_lossy().starts_with(it)) {
                    build.env_remove(name);
                }
            }
            if !build.status()?.success() {
                return Err("quorate cannot be built".into());
            }
        }
        let binary = self.binary.clone().unwrap_or_else(beside::quorate);
        Ok(binary.canonicalize().map_err(|error| format!("{}: {error}", binary.display()))?)
    }
}
