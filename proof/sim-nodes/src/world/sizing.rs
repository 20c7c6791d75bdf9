//! Measures what grows with the number of members. Nothing fails, and equal arguments give equal results.
//!
//! Traffic is counted between simulated nodes, which run consensus, the failure detector and the choice of
//! the voters. They send no surveys and no heartbeats of volumes. Placement is measured on a model of the
//! members under the product's balancer.

mod fleet;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_kv::{Command, GroupKind, Put};
use quorate_protocol::Random;

use super::cluster::Cluster;
use crate::base::event::{Event, NodeEvent};
use crate::protocol::Protocol;
use crate::settings::options::Options;
use crate::settings::swarm::Swarm;
use crate::story::trace::Trace;
use crate::{cores, label};
use fleet::{Fleet, GIB};

const SECOND_US: u64 = 1_000_000;

/// The length of each measurement, and the number of puts in it. Simulated nodes repeat their condition at
/// this interval, so each measurement has that once.
const SECONDS: u64 = 10;
const PUTS: u64 = 400;

const VALUE: &[u8] = &[0; 256];

/// What all members together send.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sent {
    pub messages: f64,
    pub bytes: f64,
}

#[derive(Debug)]
pub struct Traffic {
    pub voters: usize,
    /// In one second.
    pub idle: Sent,
    /// What a single put of 256 bytes adds.
    pub default_put: Sent,
    pub keyspace_put: Sent,
}

/// # Errors
/// Fails if the simulated cluster violates a property, or does not serve.
pub fn traffic(members: usize) -> Result<Traffic, String> {
    cores::with(Protocol::Raft, None, || {
        let mut cluster = start(members);
        let keyspace = cluster.base.env.directory.get("k0").ok_or("the keyspace was not created")?.id;
        let first = cluster.most_advanced(0).ok_or("no member runs")?.first();
        let voters = first.status().membership.voters().nodes().len();
        let idle = run(&mut cluster, SECONDS * SECOND_US);
        let traffic = Traffic {
            voters,
            idle: Sent { messages: idle.messages / SECONDS as f64, bytes: idle.bytes / SECONDS as f64 },
            default_put: put(&mut cluster, FIRST_GROUP, idle)?,
            keyspace_put: put(&mut cluster, keyspace, idle)?,
        };
        cluster.base.env.checks.failure.take().map_or(Ok(traffic), |failure| Err(format!("{failure:?}")))
    })
}

/// Starts a cluster with the product's default timing and one named keyspace, and lets it come to rest.
fn start(members: usize) -> Cluster {
    let swarm = Swarm {
        keyspaces: 1,
        sickness: 1,
        skew: false,
        lease_drift: None,
        election_ticks: 100,
        heartbeat_ticks: 10,
        max_inflight: 64,
        retain_entries: 1_000,
        checkpoint_every: 150,
        segment_bytes: 64 << 10,
        ..Swarm::with_operations(Random::new(0), 0, Some(members))
    };
    let trace = Trace::new(false, label::reader(Protocol::Raft));
    let mut cluster = Cluster::with_swarm(&Options::default(), swarm, trace);
    (0..members).for_each(|place| cluster.base.env.schedule_node(1, place, 0, NodeEvent::Start));
    for _ in 0..15 {
        run(&mut cluster, SECOND_US);
        let Some(meta) = cluster.most_advanced(0).map(|host| host.first().meta().clone()) else { continue };
        cluster.base.env.directory = meta.directory.unwrap_or_default();
        for command in cluster.missing(&meta.members, 0) {
            cluster.propose(0, FIRST_GROUP, &command);
        }
    }
    cluster
}

fn run(cluster: &mut Cluster, duration_us: u64) -> Sent {
    let until = cluster.base.env.now + duration_us;
    let mut sent = Sent::default();
    while let Some(event) = cluster.base.env.next_event_until(until) {
        let Event::Node { node, life, event } = event else { continue };
        if let NodeEvent::Packet { bytes, .. } = &event {
            sent.messages += 1.0;
            sent.bytes += bytes.len() as f64;
        }
        cluster.base.deliver(node, life, event);
    }
    sent
}

/// Returns what a put adds to `idle`.
fn put(cluster: &mut Cluster, group: GroupId, idle: Sent) -> Result<Sent, String> {
    let revision = |cluster: &Cluster| cluster.replicas(0, group).map(|(_, it)| it.meta().revision).min();
    let command = Command::Put(Put { key: "key".into(), value: Bytes::from_static(VALUE), ..Put::default() });
    let expected = revision(cluster).map(|revision| revision + PUTS as i64);
    let mut total = Sent { messages: -idle.messages, bytes: -idle.bytes };
    for _ in 0..PUTS {
        cluster.propose(0, group, &command);
        let sent = run(cluster, SECONDS * SECOND_US / PUTS);
        total = Sent { messages: total.messages + sent.messages, bytes: total.bytes + sent.bytes };
    }
    match expected.is_some() && revision(cluster) == expected {
        true => Ok(Sent { messages: total.messages / PUTS as f64, bytes: total.bytes / PUTS as f64 }),
        false => Err(format!("a replica of group {group} has not applied all puts")),
    }
}

/// Each pair is the least and the most that any member has.
#[derive(Debug)]
pub struct Spread {
    pub keyspace_replicas: [usize; 2],
    pub keyspace_leaders: [usize; 2],
    pub volume_replicas: [usize; 2],
    /// The replicas that move when one more member joins, and those that it has afterwards.
    pub moves_on_join: usize,
    pub newcomer_replicas: usize,
}

/// Places keyspaces, and ten volumes for each member but at least 64, on equal disks.
pub fn spread(members: usize, keyspaces: usize) -> Spread {
    let mut fleet = Fleet::new(0, &vec![1_000 * GIB; members]);
    fleet.create(GroupKind::Volume, 64.max(10 * members), 10 * GIB..10 * GIB + 1);
    let ids = fleet.create(GroupKind::Keyspace, keyspaces, 1 << 20..2 << 20);
    fleet.settle();
    let keyspace_replicas = fleet.replica_range(GroupKind::Keyspace);
    let volume_replicas = fleet.replica_range(GroupKind::Volume);
    let keyspace_leaders = fleet.leader_range(&ids);
    let newcomer = fleet.join(1_000 * GIB);
    let moves_on_join = fleet.settle().len();
    let newcomer_replicas = fleet.directory().iter().filter(|(_, it)| it.is_held_by(newcomer)).count();
    Spread { keyspace_replicas, keyspace_leaders, volume_replicas, moves_on_join, newcomer_replicas }
}
