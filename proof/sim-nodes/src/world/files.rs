//! Methods of `Cluster` for simulations of the object store. They create the cluster and change its members.

use std::ops::Range;

use quorate_group::FIRST_GROUP;
use quorate_kv::{MemberChange, Meta, Storage};
use quorate_protocol::Levels;

use super::cluster::Cluster;
use super::operator::Operator;
use super::recovery::Recovery;
use crate::base::Base;
use crate::base::env::Env;
use crate::node::Node;

impl Cluster {
    /// Creates a cluster at the newest level, whose first members are the nodes with the indexes in
    /// `founders`. Nodes with lower indexes never start.
    pub fn for_files(mut env: Env, founders: Range<usize>) -> Self {
        let operator = Operator::new(founders.clone());
        let mut state = operator.initial_state(0, true);
        state.set_meta(&Meta { level: Levels::OWN.max, ..state.meta() });
        let mut nodes: Vec<_> =
            (0..founders.end).map(|place| Node::new(place, 0, state.clone(), &mut env)).collect();
        nodes[..founders.start].iter_mut().for_each(|node| node.retire(&mut env));
        let base = Base { env, nodes };
        Cluster { base, operators: vec![operator], recovery: Recovery::default(), directory_index: 0 }
    }

    /// Starts a new node, which the operator adds and promotes.
    pub fn add_member(&mut self) {
        let id = self.add_node(0);
        self.want_learner(0, id);
    }

    /// Tells the simulated operator to remove a member. The member's node runs until it no longer votes in
    /// the first group.
    pub fn remove_member(&mut self, id: u64) {
        self.operators[0].wanted.push(MemberChange::Remove { id, strict: false });
    }

    /// Performs the operator's periodic work. Returns true if all changes of the members are complete.
    pub fn operate_files(&mut self) -> bool {
        self.operate();
        for command in self.missing(&self.members_table(0), 0) {
            self.propose(0, FIRST_GROUP, &command);
        }
        let is_done = self.has_wanted_membership(0);
        if is_done {
            self.stop_removed(0);
        }
        is_done
    }
}
