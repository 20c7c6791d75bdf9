//! Runs the [choice of the voters](quorate_group::cluster::voters) on a simulated node.

use quorate_group::FIRST_GROUP;
use quorate_group::cluster::voters::{Check, Selector};
use quorate_kv::{Command, levels};
use quorate_protocol::{NodeId, Role};

use super::host::Host;
use crate::base::env::Env;
use crate::plant::Plant;
use crate::story::trace::log;

/// A voter is replaced after this many election timeouts. Ordinary faults last long enough for that.
const REPLACEMENT_TIMEOUTS: u64 = 2;

impl Host {
    pub(super) fn select_voters(&mut self, env: &mut Env) {
        let election_ticks = u64::from(env.swarm.election_ticks);
        if !env.swarm.has_observers() || !self.process.ticks.is_multiple_of(election_ticks) {
            return;
        }
        let first = &self.replicas[&FIRST_GROUP];
        let meta = first.meta();
        if first.role != Role::Leader || meta.level < levels::OBSERVERS {
            self.selector = Selector::default();
            return;
        }
        let status = first.status();
        let is_planted = env.plant == Some(Plant::VoterDemotedEarly);
        let matched = |id: u64| {
            let peer = status.peers.iter().find(|peer| peer.node.0 == id)?;
            match is_planted && meta.members.is_observer(id) {
                true => Some(status.commit),
                false => self.process.is_connected(NodeId(id)).then_some(peer.matched),
            }
        };
        let check = Check {
            leader: status.id.0,
            members: &meta.members,
            directory: &meta.directory.clone().unwrap_or_default(),
            write_quorum: status.membership.write_quorum(),
            is_founder: true,
            committed: status.commit,
            matched: &matched,
        };
        let change = self.selector.check(&check, self.process.ticks, REPLACEMENT_TIMEOUTS * election_ticks);
        if let Some(change) = change {
            log!(env, "node {} chooses {change:?}", status.id);
            self.propose(FIRST_GROUP, &Command::Member(change), env);
        }
    }

    /// Renews the targets of the other groups after a change of the members, since those of the system groups
    /// depend on the voters.
    pub(super) fn follow_voters(&mut self, env: &Env) {
        if env.swarm.has_observers() {
            let others = Vec::from_iter(self.replicas.keys().copied().filter(|group| *group != FIRST_GROUP));
            others.into_iter().for_each(|group| self.request_target(group));
        }
    }
}
