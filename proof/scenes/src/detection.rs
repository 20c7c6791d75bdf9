//! Failure detection: shows the effect of the same election timeout in two runs. In the first run the leader
//! crashes; in the second the network is slow for a while. A client keeps writing to whichever replica leads.

use serde_json::{Value, json};

use crate::raft::{Group, Replica, TICK_MS};
use crate::{Scene, number};

const NODES: usize = 3;
const FAULT_MS: usize = 1_000;
const SLOW_UNTIL_MS: usize = 5_500;
const END_MS: usize = 7_000;
const WRITE_EVERY_MS: usize = 100;

pub struct Detection {
    timeout_ms: usize,
    delay_ms: usize,
}

/// The timeline of one replica: its role and its election timer at each tick.
#[derive(Default)]
struct Lane {
    roles: Vec<&'static str>,
    /// How much of the replica's election timeout had passed at each tick, in percent.
    timers: Vec<u32>,
}

impl Lane {
    fn sample(&mut self, replica: &Replica) {
        let (waited, timeout) = replica.status().timer;
        let role = replica.role();
        self.roles.push(role);
        self.timers.push(if matches!(role, "leader" | "down") { 0 } else { 100 * waited / timeout.max(1) });
    }

    /// Counts how often the replica gave up on its leader.
    fn suspicions(&self) -> usize {
        self.roles.windows(2).filter(|pair| **pair == ["follower", "leaderless"]).count()
    }
}

impl Detection {
    pub fn new() -> Self {
        Detection { timeout_ms: 1_000, delay_ms: 400 }
    }

    fn run(&self, fault: &dyn Fn(&mut Group)) -> Value {
        let mut group = Group::new(NODES as u64, self.timeout_ms);
        let mut lanes: [Lane; NODES] = Default::default();
        let newest = |group: &Group| group.replicas.iter().map(|replica| replica.value).max();
        let mut commits = Vec::new();
        for now in (0..END_MS).step_by(TICK_MS) {
            match now {
                FAULT_MS => fault(&mut group),
                SLOW_UNTIL_MS => group.delay_ms = TICK_MS,
                _ => {}
            }
            for (at, lane) in lanes.iter_mut().enumerate() {
                lane.sample(&group.replicas[at]);
                if now.is_multiple_of(WRITE_EVERY_MS) && group.replicas[at].role() == "leader" {
                    group.propose(at, now as u32 + 1);
                }
            }
            let before = newest(&group);
            group.run(TICK_MS);
            if newest(&group) > before {
                commits.push(now);
            }
        }
        let gaps = [0].iter().chain(&commits).zip(commits.iter().chain(&[END_MS]));
        let outage = gaps.map(|(from, to)| (to - from, *from)).max();
        json!({
            "lanes": Value::from_iter(lanes.iter().map(|it| json!({ "roles": it.roles, "timers": it.timers }))),
            "suspicions": lanes.iter().map(Lane::suspicions).sum::<usize>(),
            "commits": commits,
            "outage": outage.map(|(ms, from)| json!({ "from": from, "ms": ms })),
        })
    }
}

impl Scene for Detection {
    fn act(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["timeout", ms] => self.timeout_ms = number(ms, 200..=3_000)?,
            ["delay", ms] => self.delay_ms = number(ms, TICK_MS..=2_000)?,
            _ => return None,
        }
        Some(())
    }

    fn state(&self) -> Value {
        json!({
            "timeout": self.timeout_ms, "delay": self.delay_ms,
            "tick": TICK_MS, "fault": FAULT_MS, "slowUntil": SLOW_UNTIL_MS, "end": END_MS,
            "crash": self.run(&|group| group.replicas[0].is_down = true),
            "slow": self.run(&|group| group.delay_ms = self.delay_ms),
        })
    }
}
