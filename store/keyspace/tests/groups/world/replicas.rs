//! The replicas: what they ask for is carried out, and compared with what others have applied.

use quorate_group::{Input, Output, may_rest};
use quorate_keyspace::placement;
use quorate_kv::{KeyspaceChange, Placed};
use quorate_protocol::{Consensus, Entry, EntryKind, Membership, NodeId, Role};

use super::{Group, IDLE, Packet, World};

impl<C: Consensus> World<C> {
    pub(super) fn wake(&mut self, node: u64, group: u32) {
        let group = self.node(node).group(group);
        (group.idle, group.rests) = (0, false);
    }

    pub(super) fn step(&mut self, id: u64, group: u32, input: Input<C::Message>) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let mut outputs = Vec::new();
            let replica = &mut self.node(id).group(group).replica;
            replica.step(input, &mut outputs);
            assert_eq!(replica.broken(), None, "node {id}, group {group}");
            for output in outputs {
                let is_resting = self.node(id).group(group).rests;
                if !matches!(output, Output::Send { .. }) || is_resting {
                    self.wake(id, group);
                }
                self.carry_out(id, group, output, &mut inputs);
            }
        }
    }

    pub(super) fn carry_out(
        &mut self,
        id: u64,
        group: u32,
        output: Output<C::Message>,
        inputs: &mut Vec<Input<C::Message>>,
    ) {
        match output {
            Output::Write { seq, ops } => {
                let wal = self.node(id).wal.as_mut().expect("it is up");
                wal.append(group, &ops).and_then(|()| wal.commit()).expect("the disk works");
                inputs.push(Input::Durable(seq));
            }
            Output::Send { to, message, .. } => {
                let image = C::carries_snapshot(&message).map(|at| {
                    let image = self.node(id).group(group).images.remove(&to).expect("it was made");
                    assert_eq!(image.applied, at);
                    image
                });
                self.send(id, to.0, group, Packet::Message(message, image));
            }
            Output::Apply(entries) => entries.into_iter().for_each(|entry| self.apply(id, group, entry)),
            Output::SendSnapshot(to) => {
                let store = self.node(id).group(group).store.clone();
                let (at, membership) = (store.applied, store.membership.clone());
                self.node(id).group(group).images.insert(to, store);
                inputs.push(Input::SnapshotReady { to, id: at, membership });
            }
            Output::InstallSnapshot(at) => {
                let store = self.node(id).group(group).image.take().expect("it came with the message");
                assert_eq!(store.applied, at);
                self.node(id).saved.insert(group, store.clone());
                self.node(id).group(group).store = store;
            }
            Output::ReadReady { .. }
            | Output::ReadFailed(_)
            | Output::Refused { .. }
            | Output::Role { .. } => {}
        }
    }

    pub(super) fn apply(&mut self, id: u64, group: u32, entry: Entry) {
        let store = &mut self.nodes[id as usize - 1].groups.get_mut(&group).expect("it runs").store;
        assert_eq!(entry.id.index, store.applied.index.next());
        store.applied = entry.id;
        store.membership = entry.membership().unwrap_or_else(|| store.membership.clone());
        if entry.kind != EntryKind::Command {
            // A new leader has to confirm the directory.
            if entry.kind == EntryKind::Noop {
                self.node(id).group(group).placed = None;
            }
            return;
        }
        let chosen = self.chosen.entry(group).or_default();
        let place = store.commands.len();
        store.commands.push(entry.data.clone());
        match chosen.get(place) {
            Some(other) => assert_eq!(*other, entry.data, "group {group}, command {place}, node {id}"),
            None => chosen.push(entry.data),
        }
    }

    /// Ask the leader of a group for the membership that the directory says.
    pub(super) fn reconcile(&mut self, id: u64, group: u32) {
        let Some((replicas, at)) = self.node(id).group(group).placed.clone() else { return };
        let replica = &self.node(id).group(group).replica;
        let status = replica.status();
        if status.role != Role::Leader || !replica.is_state_current(at) {
            return;
        }
        let target = Membership::new(replicas.iter().copied().map(NodeId), []);
        let next = placement::next_membership(target.clone(), &status);
        if *replica.desired().unwrap_or(&status.membership) != next {
            let others: Vec<NodeId> = target
                .voters()
                .nodes()
                .iter()
                .copied()
                .filter(|node| status.membership.is_voter(*node))
                .collect();
            let leaves = !next.is_voter(NodeId(id)) && !status.membership.is_joint();
            let turn = self.below(3 + others.len() as u64) as usize;
            let input = match others.get(turn).filter(|_| leaves) {
                Some(to) => Input::Transfer(*to),
                None => Input::Change { target: next, at },
            };
            return self.step(id, group, input);
        }
        if self.node(id).group(group).store.membership == target && self.is_moving(group, &replicas) {
            self.change(KeyspaceChange::Settle(vec![Placed { id: group, replicas }]));
        } else if status.membership == target {
            self.rest(id, group);
        }
    }

    pub(super) fn is_moving(&self, group: u32, replicas: &[u64]) -> bool {
        let latest = self.latest();
        latest.iter().any(|(_, keyspace)| {
            keyspace.id == group && keyspace.replicas == replicas && !keyspace.is_settled()
        })
    }

    pub(super) fn rest(&mut self, id: u64, group: u32) {
        let Group { replica, idle, .. } = self.node(id).group(group);
        if *idle < IDLE || replica.desired().is_some() {
            return;
        }
        let status = replica.status();
        let Some(followers) = may_rest(&status, |node| self.is_connected(id, node.0)) else { return };
        followers.iter().for_each(|to| self.send(id, to.0, group, Packet::Rest { last: status.commit }));
        let now = self.now;
        let group = self.node(id).group(group);
        (group.rests, group.rested_at) = (true, now);
    }

    pub(super) fn tick_group(&mut self, id: u64, group: u32) {
        if self.node(id).group(group).rests {
            return;
        }
        self.node(id).group(group).idle += 1;
        self.step(id, group, Input::Tick);
        if self.now.is_multiple_of(5) {
            self.reconcile(id, group);
        }
        if self.below(50) == 0 {
            let store = self.node(id).group(group).store.clone();
            let index = store.applied.index;
            self.node(id).saved.insert(group, store);
            self.step(id, group, Input::Checkpointed(index));
        }
    }
}
