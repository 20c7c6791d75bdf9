//! Derives the product's settings from those of a run.

use quorate_commit::SiteId;
use quorate_detector::Detector;
use quorate_group::cluster::{Timing, election_priority};
use quorate_group::orderer::{Limits, Resting};
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_protocol::{Config, NodeId};

use crate::base::env::Env;
use crate::faults::Fault;
use crate::plant::Plant;

/// Returns the configuration of a node. With the fault class `mixed` it differs between nodes and between
/// incarnations.
pub fn config(id: NodeId, group: GroupId, env: &mut Env) -> Config {
    let mut config = Config {
        election_ticks: env.swarm.election_ticks,
        heartbeat_ticks: env.swarm.heartbeat_ticks,
        max_message_bytes: env.swarm.max_message_bytes,
        max_inflight: env.swarm.max_inflight,
        max_uncommitted_bytes: env.swarm.limits.uncommitted_bytes,
        priority: priority(id, group, env),
        lease_drift_percent: env.swarm.lease_drift,
        // The configured membership is empty: a node takes it from its stored state or from the leader.
        ..Config::new(id, Vec::new())
    };
    if env.swarm.mixed && env.random.host.percent(50) {
        env.stats.count(Fault::Mixed);
        config.max_message_bytes = env.random.host.between(32, 1024) as usize;
        config.max_inflight = env.random.host.between(1, 64) as usize;
        if env.swarm.lease_drift.is_none() {
            config.election_ticks += env.random.host.below(u64::from(config.election_ticks / 2) + 1) as u32;
        }
    }
    config
}

pub fn priority(id: NodeId, group: GroupId, env: &Env) -> u8 {
    if env.swarm.priorities { election_priority(group, (id.0 % 3) as u8) } else { 0 }
}

pub fn limits(group: GroupId, leads_first: bool, env: &Env) -> Limits {
    let (swarm, election) = (&env.swarm, u64::from(env.swarm.election_ticks));
    let answer_ticks = if env.plant == Some(Plant::RestsThroughCampaign) { u64::MAX } else { election / 2 };
    Limits {
        request_ticks: (election * swarm.limits.patience_tenths / 10).max(1),
        retry_ticks: u64::from(swarm.heartbeat_ticks / 2).max(1),
        single_voter_ticks: 4 * swarm.election_ticks,
        first_leader_ticks: if leads_first { 2 * swarm.election_ticks } else { 0 },
        max_proposals: swarm.limits.proposals,
        max_reads: swarm.limits.reads,
        retain_entries: swarm.retain_entries,
        retain_bytes: 1 << 20,
        retain_extra_bytes: 3 << 20,
        retain_unneeded_ticks: Some(0),
        reconcile_ticks: swarm.heartbeat_ticks.into(),
        transfer_ticks: if env.plant == Some(Plant::RemovalWithoutTransfer) { 0 } else { 3 * election },
        resting: (group != FIRST_GROUP).then_some(Resting { idle_ticks: 2 * election, answer_ticks }),
    }
}

pub fn new_detector(own: NodeId, env: &Env) -> Option<Detector> {
    let timeout_ms = env.swarm.election_us() / 1000;
    let timing = quorate_detector::Timing { suspicion_ms: timeout_ms, timeout_ms };
    env.swarm.has_detector().then(|| Detector::new(own, timing))
}

pub fn timing(env: &Env) -> Timing {
    let election = u64::from(env.swarm.election_ticks);
    Timing {
        busy_ticks: election / 2,
        idle_ticks: 5 * election,
        transfer_ticks: 3 * election,
        dead_ticks: match env.swarm.has_files() {
            true => env.swarm.files.dead_ms * 1000 / env.swarm.tick_us,
            // A lasting fault must be contained without the help of new replicas.
            false if env.swarm.has_detector() => 1_000 * election,
            false => 8 * election,
        },
    }
}

pub fn keyspace_config(group: GroupId, env: &Env) -> quorate_keyspace::Config {
    let mut config = quorate_keyspace::Config::new(group, env.swarm.election_us() / 1000);
    let (commit, election) = (&mut config.commit, u64::from(env.swarm.election_ticks));
    (commit.vote_ticks, commit.retry_ticks, commit.doubt_ticks) = (2 * election, election / 2, election);
    if env.swarm.limits.are_tight() {
        commit.max_proposed = 1;
    }
    config
}

pub fn site_config(site: usize, env: &Env) -> quorate_commit::Config {
    let commit = &env.swarm.commit;
    quorate_commit::Config {
        vote_ticks: commit.vote_ticks,
        retry_ticks: commit.retry_ticks,
        doubt_ticks: commit.doubt_ticks,
        close_ticks: commit.close_ticks,
        read_ticks: commit.vote_ticks,
        max_proposed: commit.max_proposed,
        ..quorate_commit::Config::new(SiteId(site as u64))
    }
}
