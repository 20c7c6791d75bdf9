//! The steps and the properties that concern observers. They apply from eight nodes on.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_group::FIRST_GROUP;
use quorate_group::cluster::assessment::Survey;
use quorate_group::cluster::voters::wanted;
use quorate_kv::{Command, DirectoryChange, MemberChange, VoterPolicy, is_system_group};
use quorate_protocol::Membership;

use super::OperationsWorld;
use crate::draw::one_of;
use crate::plant::Plant;

/// A new voter must have all that was applied this many rounds ago. Rounds without progress do not count.
const MAX_LAG_ROUNDS: usize = 10;

#[derive(Default)]
pub struct Promotions {
    observers: BTreeSet<u64>,
    /// The first group's applied index in recent rounds, the oldest first.
    applied: VecDeque<u64>,
    /// The end of each member's log, when the member last ran.
    last: BTreeMap<u64, u64>,
}

impl OperationsWorld {
    pub(super) fn disturb_voters(&mut self, survey: &Survey) {
        let members = Vec::from_iter(survey.members.full_members());
        match self.random.below(6) {
            0 => {
                let policies = [VoterPolicy::Automatic, VoterPolicy::Five, VoterPolicy::All];
                let change = MemberChange::Policy(one_of(&mut self.random, &policies));
                self.cluster.propose(0, FIRST_GROUP, &Command::Member(change));
            }
            1 => {
                for member in members {
                    let zone = one_of(&mut self.random, &["a", "a", "b", "c"]).into();
                    self.change(DirectoryChange::Zone { member, zone });
                }
            }
            _ => self.stop_several(survey.clone(), &members),
        }
    }

    /// Stops as many members at once as `quorate node can-stop` allows.
    fn stop_several(&mut self, mut survey: Survey, members: &[u64]) {
        if self.cluster.base.env.plant == Some(Plant::GuardCountsObservers) {
            let reports = survey.answers.values_mut().flatten();
            for replica in reports.flat_map(|report| report.replicas.values_mut()) {
                replica.membership = Membership::new(replica.membership.nodes(), []);
            }
        }
        let mut stopping = Vec::new();
        for _ in members {
            stopping.push(one_of(&mut self.random, members));
            if !self.passes(survey.against_stop(&stopping)) {
                stopping.pop();
            }
        }
        stopping.into_iter().for_each(|member| self.stop(member, true));
    }

    pub(super) fn check_promotions(&mut self) {
        let Promotions { observers, applied, last } = &mut self.promotions;
        let Some(meta) = self.cluster.most_advanced(0).map(|host| host.first().meta()) else { return };
        if !self.cluster.base.env.swarm.has_observers() || applied.back() >= Some(&meta.applied_index) {
            return;
        }
        last.extend(self.cluster.replicas(0, FIRST_GROUP).map(|(id, it)| (id.0, it.status().last.index.0)));
        let before = std::mem::replace(observers, meta.members.observers().collect());
        let behind =
            before.into_iter().find(|id| meta.members.is_voter(*id) && last.get(id) < applied.front());
        applied.push_back(meta.applied_index);
        if applied.len() > MAX_LAG_ROUNDS {
            applied.pop_front();
        }
        if let Some(member) = behind {
            let detail =
                format!("node {member} becomes a voter, but its log ends at {:?}", last.get(&member));
            self.cluster.base.env.checks.fail("SuccessorCurrent", detail);
        }
    }

    pub(super) fn check_voters(&mut self) {
        if !self.cluster.base.env.swarm.has_observers() {
            return;
        }
        let survey = self.survey();
        let Survey { members, directory, .. } = &survey;
        let has_enough = members.quorum_voters().count() == wanted(members, members.voting().policy, 0);
        let undrained = Vec::from_iter(members.quorum_voters().filter(|id| !directory.is_drained(*id)));
        let wrong = survey.assess(&[]).into_iter().filter(|group| match group.id {
            FIRST_GROUP => !has_enough || !members.quorum_voters().eq(group.current.iter().copied()),
            _ => is_system_group(&group.name) && group.current != undrained,
        });
        let wrong = BTreeSet::from_iter(wrong.map(|group| group.id));
        self.expect("VotersReplaced", &wrong - &self.given_up, "do not have the right voters");
    }
}
