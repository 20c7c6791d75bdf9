//! Logs the balancer's decisions, and records events that say why replicas and leaders move.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_group::cluster::decision::{Decision, Reason};
use quorate_kv::{Directory, Members};
use quorate_node::Cluster;

/// The least time between two events for one reason, so that many moves do not evict all other events.
const EVENT_INTERVAL: Duration = Duration::from_secs(60);

const MAX_EXAMPLES: usize = 4;

#[derive(Default)]
pub struct Decisions(BTreeMap<Reason, Unreported>);

#[derive(Default)]
struct Unreported {
    count: usize,
    examples: Vec<String>,
    last_event: Option<Instant>,
}

impl Decisions {
    pub fn report(&mut self, cluster: &Cluster, directory: &Directory, decisions: &[Decision]) {
        for decision in decisions {
            let Some((name, _)) = directory.iter().find(|(_, it)| it.id == decision.placement.id) else {
                continue;
            };
            let text = describe(name, decision, &cluster.members());
            tracing::info!("{text}, because {}", decision.reason.text());
            let unreported = self.0.entry(decision.reason).or_default();
            unreported.count += 1;
            unreported.examples.extend((unreported.count <= MAX_EXAMPLES).then_some(text));
        }
        for (reason, it) in &mut self.0 {
            if it.count > 0 && it.last_event.is_none_or(|at| at.elapsed() >= EVENT_INTERVAL) {
                let detail = format!("{} because {}: {}", it.count, reason.text(), it.examples.join("; "));
                cluster.node.events.note("moves planned", &detail);
                *it = Unreported { last_event: Some(Instant::now()), ..Unreported::default() };
            }
        }
    }
}

fn describe(name: &str, decision: &Decision, members: &Members) -> String {
    let mut parts = Vec::new();
    for (verb, ids) in [("leaves", &decision.leaving), ("goes to", &decision.joining)] {
        let names = Vec::from_iter(ids.iter().map(|id| members.name_of(*id)));
        parts.extend((!names.is_empty()).then(|| format!("{verb} {}", names.join(","))));
    }
    if let Some((old, new)) = decision.leadership {
        parts.push(format!("is led by {} instead of {}", members.name_of(new), members.name_of(old)));
    }
    format!("{name} {}", parts.join(" and "))
}
