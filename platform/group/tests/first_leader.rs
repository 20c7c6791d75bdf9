//! One replica of a new group is designated as its first leader. Tests that this replica wins the election.
//! On a fast network, that must happen at once. It must also happen when a message takes longer than a tick,
//! although repeated campaigns could then abort each other.

use std::collections::VecDeque;

use quorate_group::orderer::{Limits, Orderer, Output};
use quorate_kv::{Command, DirectoryChange, GroupSettings, Member, MemoryStorage, State};
use quorate_paxos::Paxos;
use quorate_protocol::{Config, Consensus, Effect, Event, NodeId, Random, Recovered, Role};
use quorate_raft::Raft;
use quorate_zab::Zab;

const FIRST: usize = 1;

/// Returns how many ticks it takes until the first leader of a new group of three has won its election. Each
/// message takes `delay` ticks.
fn election_ticks<C: Consensus>(delay: usize) -> usize {
    let voters: Vec<NodeId> = (1..=3).map(NodeId).collect();
    let mut replicas: Vec<Orderer<C>> = (0..3)
        .map(|at| {
            let config = Config::new(voters[at], voters.clone());
            let first_leader_ticks = if at == FIRST { 2 * config.election_ticks } else { 0 };
            let core = C::recover(config, Recovered::default(), Random::new(at as u64));
            Orderer::new(core, Limits { first_leader_ticks, ..Limits::default() })
        })
        .collect();
    let mut sent: VecDeque<Vec<(usize, Event<C::Message>)>> = (0..=delay).map(|_| Vec::new()).collect();
    for ticks in 0..1_000 {
        let mut inputs = sent.pop_front().expect("one for each tick of the delay");
        sent.push_back(Vec::new());
        inputs.extend((0..3).map(|at| (at, Event::Tick)));
        while let Some((at, input)) = inputs.pop() {
            let mut out = Vec::new();
            replicas[at].step(input.into(), &mut out);
            for output in out {
                match output {
                    Output::Core(Effect::Write { seq, .. }) => inputs.push((at, Event::Durable(seq))),
                    Output::Core(Effect::Send { to, message, .. }) => {
                        let receive = Event::Receive { from: voters[at], message };
                        sent[delay - 1].push((to.0 as usize - 1, receive));
                    }
                    _ => {}
                }
            }
        }
        if replicas[FIRST].core().status().role == Role::Leader {
            return ticks;
        }
    }
    panic!("the first leader was not elected")
}

#[test]
fn the_first_leader_is_elected_at_any_speed() {
    for (delay, limit) in [(1, 10), (4, 70), (10, 150)] {
        for ticks in [election_ticks::<Paxos>(delay), election_ticks::<Zab>(delay)] {
            assert!(ticks <= limit, "{ticks} ticks with messages that take {delay}");
        }
    }
}

/// Returns how many ticks a replica takes from its start to its first campaign. The replica is either the
/// only voter or the designated first leader.
fn campaign_ticks<C: Consensus>(voters: u64, lease_drift_percent: Option<u8>) -> u32 {
    let config = Config { lease_drift_percent, ..Config::new(NodeId(1), (1..=voters).map(NodeId).collect()) };
    let ticks = 4 * config.election_ticks;
    let limits = match voters {
        1 => Limits { single_voter_ticks: ticks, ..Limits::default() },
        _ => Limits { first_leader_ticks: ticks, ..Limits::default() },
    };
    let mut orderer = Orderer::new(C::recover(config, Recovered::default(), Random::new(1)), limits);
    let has_begun = |_: &u32| {
        let mut out = Vec::new();
        orderer.step(Event::Tick.into(), &mut out);
        out.iter().any(|output| matches!(output, Output::Core(Effect::Send { .. } | Effect::Role { .. })))
    };
    (1..=ticks).find(has_begun).expect("it campaigns")
}

/// With read leases, a replica must wait an election timeout after its start, because before the restart it
/// may have promised a leader not to campaign. Even the only voter must wait: it may have made that promise
/// to a leader that was removing itself from the group.
#[test]
fn with_read_leases_nobody_campaigns_early() {
    let promised = Config::new(NodeId(1), Vec::new()).election_ticks;
    for ticks in [campaign_ticks::<Raft>, campaign_ticks::<Paxos>, campaign_ticks::<Zab>] {
        for voters in [1, 3] {
            assert_eq!(ticks(voters, None), 1);
            assert!(ticks(voters, Some(5)) >= promised, "{voters} voters");
        }
    }
}

#[test]
fn a_member_that_hangs_is_replaced_as_first_leader() {
    let members = (1..=3).map(|id| Member { id, ..Member::default() });
    let mut state = State::found(MemoryStorage::new(), members, bytes::Bytes::new());
    let create = |name: u8| {
        let name = format!("k{name}");
        let settings = GroupSettings::default();
        Command::Keyspace(DirectoryChange::Create {
            name,
            settings,
            write_quorum: 0,
            replicas: vec![1, 2, 3],
        })
    };
    for command in [Command::Level(5)].into_iter().chain((0..9).map(create)) {
        state.apply(state.meta().applied_index + 1, (1, 1), &command).outcome.expect("a valid command");
    }
    let cluster = quorate_group::cluster::Cluster {
        own: NodeId(1),
        members: &state.meta().members,
        directory: state.meta().directory.as_deref().expect("it has keyspaces"),
        is_connected: &|_| true,
        leads: &|_| false,
    };
    let usual = cluster.leaders();
    let first = cluster.first_leaders(|member| member == NodeId(3));
    assert!(usual.values().any(|leader| *leader == NodeId(3)));
    for (group, leader) in usual {
        assert_eq!(first[&group] != leader, leader == NodeId(3), "only the groups of member 3 change");
    }
}
