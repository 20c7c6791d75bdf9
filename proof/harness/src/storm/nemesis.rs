//! The nemesis: injects the faults of a [schedule](super::schedule).
//!
//! A fault's target is determined when the fault begins, so "the leader" means the member that leads at that
//! moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_api::proto::etcdserverpb as pb;
use quorate_checker::Violation;
use quorate_protocol::Random;
use tokio::runtime::Runtime;

use super::history::History;
use super::schedule::{self, Class};
use crate::proxy::{Proxies, Rule};
use crate::tmpfs::Tmpfs;
use crate::{Cluster, raw};

/// The index of the member whose data is on the small disk that gets filled, if the run has such a disk.
pub const SMALL_DISK: usize = 2;

/// Timeout of a query for the leader.
const LOOK: Duration = Duration::from_millis(300);

/// Injects faults and counts them.
pub struct Nemesis {
    random: Random,
    history: Arc<History>,
    counts: BTreeMap<&'static str, u64>,
    /// Number of times a member ended because of its full disk.
    pub ended_of_full_disk: u64,
    runtime: Runtime,
    /// Member ids by index.
    ids: Vec<u64>,
    paused: Vec<usize>,
    /// True from when the small disk is filled until the faults are next healed. During that time, the member
    /// on that disk is allowed to exit.
    full: bool,
}

/// The targets of faults: the cluster, its proxies and the small disk.
struct Stage<'a> {
    cluster: &'a mut Cluster,
    proxies: &'a Proxies,
    disk: Option<&'a mut Tmpfs>,
}

impl Nemesis {
    pub fn new(random: Random, history: Arc<History>) -> Nemesis {
        let runtime = Runtime::new().expect("a runtime");
        Nemesis {
            random,
            history,
            counts: BTreeMap::new(),
            ended_of_full_disk: 0,
            runtime,
            ids: Vec::new(),
            paused: Vec::new(),
            full: false,
        }
    }

    /// Returns the number of faults by class.
    pub fn tally(&self) -> BTreeMap<&'static str, u64> {
        self.counts.clone()
    }

    /// Injects faults for at least `duration`, and then heals them all.
    ///
    /// # Errors
    /// Fails if a member ended by itself.
    pub fn rage(
        &mut self,
        cluster: &mut Cluster,
        proxies: &Proxies,
        disk: Option<&mut Tmpfs>,
        duration: Duration,
    ) -> Result<(), Violation> {
        let mut stage = Stage { cluster, proxies, disk };
        self.learn_ids(stage.cluster);
        self.calm(700);
        for step in schedule::draw(&mut self.random, duration, stage.disk.is_some()) {
            for class in step.classes {
                self.strike(class, step.lasts_ms, &mut stage);
            }
            self.calm(step.lasts_ms);
            self.heal(&mut stage)?;
            self.calm(step.calm_ms);
        }
        self.heal(&mut stage)
    }

    fn calm(&self, ms: u64) {
        std::thread::sleep(Duration::from_millis(ms));
    }

    fn strike(&mut self, class: Class, lasts: u64, stage: &mut Stage<'_>) {
        let name = class.name();
        *self.counts.entry(name).or_default() += 1;
        let members = stage.cluster.len();
        let leader = self.leader(stage.cluster);
        let follower = (leader + 1 + self.random.below(members as u64 - 1) as usize) % members;
        let other = (0..members).find(|&at| at != leader && at != follower).unwrap_or(follower);
        self.history.mark(format!("{name} (m{leader} leads, m{follower} is drawn)"));
        match class {
            Class::KillLeader => self.kill(leader, stage),
            Class::KillFollower => self.kill(follower, stage),
            Class::KillTwo => [leader, follower].into_iter().for_each(|at| self.kill(at, stage)),
            Class::KillAll => (0..members).for_each(|at| self.kill(at, stage)),
            Class::CrashLoop => self.crash_loop(follower, lasts, stage),
            Class::PauseLeader => self.pause(leader, stage),
            Class::PauseFollower => self.pause(follower, stage),
            Class::PauseTwo => [leader, other].into_iter().for_each(|at| self.pause(at, stage)),
            Class::IsolateLeader => self.isolate(leader, true, true, stage),
            Class::IsolateFollower => self.isolate(follower, true, true, stage),
            Class::LeaderMute => self.isolate(leader, true, false, stage),
            Class::LeaderDeaf => self.isolate(leader, false, true, stage),
            Class::OneWay => self.cut(follower, other, stage),
            Class::Delay => self.late(stage),
            Class::Slow => self.slow(stage),
            Class::Flap => self.flap(leader, follower, lasts, stage),
            Class::DiskFull => {
                if let Some(disk) = &stage.disk {
                    disk.fill();
                    self.full = true;
                }
            }
        }
    }

    fn kill(&self, at: usize, stage: &mut Stage<'_>) {
        if stage.cluster.runs(at) {
            stage.cluster.kill(at);
        }
    }

    fn crash_loop(&mut self, at: usize, lasts: u64, stage: &mut Stage<'_>) {
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_millis(lasts) {
            self.kill(at, stage);
            self.calm(20);
            stage.cluster.launch(at);
            let life = self.random.between(5, 400);
            self.calm(life);
        }
    }

    fn pause(&mut self, at: usize, stage: &mut Stage<'_>) {
        if stage.cluster.runs(at) && !self.paused.contains(&at) {
            stage.cluster.hang(at, true);
            self.paused.push(at);
        }
    }

    /// Cuts the links from a member, to it, or both. Half of the time the connections are closed as well, so
    /// that messages in flight are lost and not only delayed.
    fn isolate(&mut self, at: usize, from: bool, to: bool, stage: &mut Stage<'_>) {
        let lose = self.random.percent(50);
        for other in (0..stage.cluster.len()).filter(|&other| other != at) {
            if from {
                self.rule(at, other, stage, |rule| cut(rule, lose));
            }
            if to {
                self.rule(other, at, stage, |rule| cut(rule, lose));
            }
        }
    }

    fn cut(&mut self, from: usize, to: usize, stage: &mut Stage<'_>) {
        let lose = self.random.percent(50);
        self.rule(from, to, stage, |rule| cut(rule, lose));
    }

    fn rule(&self, from: usize, to: usize, stage: &Stage<'_>, change: impl FnOnce(&mut Rule)) {
        stage.proxies.set((self.ids[from], to), change);
    }

    /// Delays some links, each by a different time.
    fn late(&mut self, stage: &mut Stage<'_>) {
        self.some_links(stage, |random, rule| rule.delay = Duration::from_millis(random.between(5, 250)));
    }

    fn slow(&mut self, stage: &mut Stage<'_>) {
        self.some_links(stage, |random, rule| rule.bytes_per_second = random.between(4_000, 400_000));
    }

    fn some_links(&mut self, stage: &mut Stage<'_>, spoil: impl Fn(&mut Random, &mut Rule)) {
        let members = stage.cluster.len();
        let share = self.random.between(30, 101);
        for (from, to) in (0..members).flat_map(|from| (0..members).map(move |to| (from, to))) {
            if from != to && self.random.percent(share) {
                let mut random = self.random.fork();
                self.rule(from, to, stage, |rule| spoil(&mut random, rule));
            }
        }
    }

    /// Repeatedly cuts and restores the links between two members.
    fn flap(&mut self, one: usize, other: usize, lasts: u64, stage: &mut Stage<'_>) {
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_millis(lasts) {
            let lose = self.random.percent(50);
            self.rule(one, other, stage, |rule| cut(rule, lose));
            self.rule(other, one, stage, |rule| cut(rule, lose));
            let away = self.random.between(20, 500);
            self.calm(away);
            self.rule(one, other, stage, |rule| rule.cut = false);
            self.rule(other, one, stage, |rule| rule.cut = false);
            let back = self.random.between(20, 500);
            self.calm(back);
        }
    }

    /// Heals all faults, and starts all members that do not run.
    fn heal(&mut self, stage: &mut Stage<'_>) -> Result<(), Violation> {
        stage.proxies.heal();
        for at in self.paused.drain(..) {
            stage.cluster.hang(at, false);
        }
        let filled = std::mem::take(&mut self.full);
        if let Some(disk) = &stage.disk {
            disk.free();
        }
        for at in 0..stage.cluster.len() {
            let ended = stage.cluster.runs(at).then(|| stage.cluster.member_mut(at).ended()).flatten();
            if let Some(status) = ended {
                stage.cluster.member(at).await_output();
                let said = stage.cluster.member(at).said();
                let last: Vec<&str> = said.lines().rev().take(5).collect();
                // A member may still have been exiting when the previous step freed its disk. Then `filled`
                // is false by now, and only its log shows the cause.
                let was_full = filled || last.iter().any(|line| line.contains("No space left on device"));
                if !(was_full && at == SMALL_DISK) {
                    let detail = format!("m{at} ended by itself with {status}, saying last {last:#?}");
                    return Err(Violation::new("MemberEnded", detail));
                }
                self.history.mark(format!("m{at} has ended, its disk being full"));
                self.ended_of_full_disk += 1;
                stage.cluster.bury(at);
            }
            if !stage.cluster.runs(at) {
                stage.cluster.launch(at);
            }
        }
        self.history.mark("healed");
        Ok(())
    }

    /// Returns the member that reports itself as leader in the latest term, or the first member if none does.
    fn leader(&self, cluster: &Cluster) -> usize {
        let claims = (0..cluster.len()).filter(|at| !self.paused.contains(at)).filter_map(|at| {
            let status = self.status(cluster, at)?;
            (status.leader != 0 && status.leader == self.ids[at]).then_some((status.raft_term, at))
        });
        claims.max().map_or(0, |(_, at)| at)
    }

    fn status(&self, cluster: &Cluster, at: usize) -> Option<pb::StatusResponse> {
        let asking = async { tokio::time::timeout(LOOK, raw::status(&cluster.endpoint(at))).await };
        self.runtime.block_on(asking).ok().flatten()
    }

    fn learn_ids(&mut self, cluster: &Cluster) {
        self.ids = (0..cluster.len())
            .map(|at| {
                let status = self.runtime.block_on(raw::status(&cluster.endpoint(at)));
                status.and_then(|status| status.header).map_or(0, |header| header.member_id)
            })
            .collect();
        assert!(self.ids.iter().all(|id| *id != 0), "every member was ready: {:?}", self.ids);
    }
}

fn cut(rule: &mut Rule, lose: bool) {
    rule.cut = true;
    rule.epoch += u64::from(lose);
}
