//! The steps of an episode. Each wait ends as soon as the history allows a verdict.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use quorate_harness::TIMEOUT;

use crate::checks::{self, GRACE, STREAK};
use crate::faults::{Part, Target};
use crate::history::{Episode, History, Observation, Recovery, Span, Stop, names};
use crate::load::Load;
use crate::operator::Operator;
use crate::plan::Step;
use crate::services::{Placement, Service};
use crate::testbed::{RECOVERY_TIMEOUT, Testbed, list};
use crate::{Fault, MEMBERS, POLL_INTERVAL, Result, Role, retry};

/// The shortest time for which requests are judged.
const WINDOW: Duration = Duration::from_secs(3);

pub struct Runner<'a> {
    pub testbed: &'a mut Testbed,
    pub services: &'a [Arc<dyn Service>],
    pub load: &'a Load,
    pub operator: Operator,
}

/// The members that an episode concerns.
pub struct Aim {
    target: Target,
    /// The members for which `can-stop` is asked. The group's other replicas come first.
    candidates: Vec<usize>,
    placements: String,
}

impl Runner<'_> {
    /// Waits until no replica moves, and chooses the target.
    pub fn aim(&self, step: &Step) -> Result<Aim> {
        self.testbed.await_placement()?;
        let mut placements = Vec::new();
        let mut words = Vec::new();
        for service in self.services {
            if let Some(placement) = retry(TIMEOUT, || service.placement(self.testbed))? {
                let Placement { leader, followers } = &placement;
                words.push(format!("{} m{leader} ({})", service.describe().name, names(followers)));
                placements.push(placement);
            }
        }
        let Placement { leader, followers } = placements.swap_remove(step.group % placements.len());
        let follower = followers[step.follower % followers.len()];
        let target = match step.role {
            Role::Leader => Target { member: leader, peer: follower },
            Role::Follower => Target { member: follower, peer: leader },
        };
        retry(TIMEOUT, || self.move_default_leader(leader))?;
        let mut candidates = Vec::from_iter(target.others());
        candidates.sort_by_key(|member| (*member == target.peer, !followers.contains(member)));
        Ok(Aim { target, candidates, placements: format!("etcd-default m{leader}, {}", words.join(", ")) })
    }

    fn move_default_leader(&self, to: usize) -> Result<()> {
        let endpoints = self.testbed.ask("endpoint status")?;
        if !list(&endpoints).all(|row| self.testbed.member(&row["Status"]["leader"]) == Some(to)) {
            self.testbed.ask(&format!("move-leader m{to}"))?;
        }
        Ok(())
    }

    pub fn run(&mut self, step: &Step, aim: Aim) -> Episode {
        let Aim { target, candidates, placements } = aim;
        let fault = step.fault;
        self.operator.prepare(self.testbed, target);
        let mut results = Vec::from_iter(self.services.iter().map(|it| it.begin_change(self.testbed)));
        let begun = self.load.now();
        results.push(fault.inject.apply(self.testbed, target));
        thread::sleep(GRACE);
        let observation = self.observe(fault, target);
        self.operator.act(self.testbed);
        let stoppable = if fault.is_outage() { None } else { self.stoppable(&candidates) };
        let stop = stoppable.map(|member| {
            let signalled = self.load.now();
            results.push(self.testbed.stop(member));
            self.observe_stop(&observation, member, signalled)
        });
        results.push(fault.heal.apply(self.testbed, target));
        for member in 0..MEMBERS {
            if self.testbed.is_running(member) {
                continue;
            }
            let may_end = member == target.member && fault.part == Part::Disk;
            if self.testbed.cluster.runs(member) && !may_end {
                results.push(Err(format!("m{member} has ended by itself").into()));
            }
            self.testbed.launch(member, &[]);
        }
        let recovery = self.await_recovery();
        results.extend(self.services.iter().map(|it| it.await_change(self.testbed)));
        let failures = results.into_iter().filter_map(|result| Some(result.err()?.to_string())).collect();
        Episode { fault, role: step.role, target, placements, begun, observation, stop, recovery, failures }
    }

    fn observe(&self, fault: &Fault, target: Target) -> Observation {
        let from = self.load.now();
        let mut observation = Observation {
            window: self.load.since(from),
            members: fault.spares(target),
            statuses: Vec::new(),
        };
        if fault.is_outage() {
            return observation;
        }
        // The faulty member is the first endpoint, since its view is the most likely to be wrong.
        observation.statuses.push(self.testbed.status(target.member));
        self.wait(from, WINDOW + 3 * self.testbed.timeout, |history, window| {
            observation.window = window;
            let is_late = window.to > from + WINDOW + self.testbed.timeout;
            is_decided(history, &history.ready_among(&observation.members, window), window)
                && (is_late || checks::stalled_streams(history, &observation).is_empty())
        });
        if !checks::status(&self.load.history(), fault, &observation).is_empty() {
            observation.statuses.push(self.testbed.status(target.member));
            observation.window.to = self.load.now();
        }
        observation
    }

    /// Returns the first candidate that may be stopped. Each is asked itself, as by a script on its machine.
    fn stoppable(&self, candidates: &[usize]) -> Option<usize> {
        let testbed = &*self.testbed;
        let ask = |member| testbed.run(member, &format!("node can-stop m{member}")).status.success();
        thread::scope(|scope| {
            let answers =
                Vec::from_iter(candidates.iter().map(|&it| scope.spawn(move || ask(it).then_some(it))));
            answers.into_iter().find_map(|answer| answer.join().expect("the command ends"))
        })
    }

    fn observe_stop(&self, before: &Observation, member: usize, signalled: Duration) -> Stop {
        let from = self.load.now();
        let mut stop = Stop { member, signalled, span: self.load.since(from) };
        self.wait(from, GRACE + WINDOW + 3 * self.testbed.timeout, |history, span| {
            stop.span = span;
            checks::stop(history, before, &stop).is_empty()
                || is_decided(history, &before.members, Span { from: from + GRACE, ..span })
        });
        stop
    }

    pub fn await_recovery(&self) -> Recovery {
        let from = self.load.now();
        self.wait(from, RECOVERY_TIMEOUT, |history, span| checks::unserved(history, span).is_empty());
        loop {
            let status = self.testbed.status(0);
            let recovery = Recovery { span: self.load.since(from), status };
            if recovery.span.to > from + RECOVERY_TIMEOUT
                || checks::recovery(&self.load.history(), &recovery).is_empty()
            {
                return recovery;
            }
            thread::sleep(4 * POLL_INTERVAL);
        }
    }

    /// Waits until a condition holds for the time since `from`, or that time exceeds the timeout.
    fn wait(&self, from: Duration, timeout: Duration, mut holds: impl FnMut(&History, Span) -> bool) {
        while !holds(&self.load.history(), self.load.since(from)) && self.load.now() < from + timeout {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Returns true if every client on these members has either failed, or has worked for a whole [`WINDOW`].
fn is_decided(history: &History, members: &[usize], span: Span) -> bool {
    let mut clients =
        history.services.iter().flat_map(|service| members.iter().map(|&it| &service.clients[it]));
    clients.all(|client| {
        let operations = client.operations_in(span);
        let is_enough = operations.len() >= STREAK || operations.iter().any(|it| it.error.is_some());
        is_enough && operations.last().is_some_and(|last| last.span.to >= span.from + WINDOW)
    })
}
