//! What every node does about the directory, as the server does it.

use quorate_keyspace::placement;
use quorate_kv::{Command, Keyspace, KeyspaceChange};
use quorate_protocol::{Consensus, Index, Membership, NodeId, Recovered};

use super::links::begin;
use super::{Planted, Store, World, directory, founding};

impl<C: Consensus> World<C> {
    pub(super) fn follow(&mut self, id: u64) {
        let applied = self.node(id).applied;
        let Some(change) = self.changes.get(applied).cloned() else { return };
        let node = self.node(id);
        node.applied += 1;
        node.directory.apply(node.applied as u64, (0, 0), &change);
        let directory = directory(&node.directory);
        if let Command::Keyspace(KeyspaceChange::Delete { name }) = &change {
            let known: Vec<u32> = directory.iter().map(|(_, keyspace)| keyspace.id).collect();
            self.delete(id, name, &known);
        }
        let known: Vec<u32> = self.node(id).groups.keys().copied().collect();
        for group in known {
            let is_held =
                directory.iter().any(|(_, keyspace)| keyspace.id == group && keyspace.is_held_by(id));
            if !is_held {
                self.leave(id, group);
            }
        }
        for (name, keyspace) in directory.iter().filter(|(_, keyspace)| keyspace.is_held_by(id)) {
            if !self.node(id).groups.contains_key(&keyspace.id) {
                self.join(id, name, keyspace);
            }
            // The directory has to be confirmed again.
            let group = self.node(id).group(keyspace.id);
            if group.placed.as_ref().is_some_and(|(replicas, _)| *replicas != keyspace.replicas) {
                group.placed = None;
            }
        }
    }

    /// Nothing of a deleted keyspace stays. `known`: the ids of those that are left.
    fn delete(&mut self, id: u64, name: &str, known: &[u32]) {
        let planted = self.planted;
        let node = self.node(id);
        node.groups.retain(|group, _| known.contains(group));
        node.promises.retain(|group, _| known.contains(group));
        for (_, store) in node.saved.extract_if(.., |group, _| !known.contains(group)) {
            if planted == Some(Planted::RevivesNames) {
                node.left_over.insert(name.to_owned(), store);
            }
        }
    }

    pub(super) fn join(&mut self, id: u64, name: &str, keyspace: &Keyspace) {
        let seed = self.random.next_u64();
        let node = self.node(id);
        let mut store = Store::default();
        let recovered = match node.promises.remove(&keyspace.id) {
            Some(promises) => promises,
            None if keyspace.founders.contains(&id) => {
                store.membership = Membership::new(keyspace.founders.iter().copied().map(NodeId), []);
                store.applied.index = Index(1);
                Recovered {
                    applied: store.applied,
                    membership: store.membership.clone(),
                    ..Recovered::default()
                }
            }
            None => Recovered::default(),
        };
        store.commands = node.left_over.remove(name).map_or(Vec::new(), |left_over| left_over.commands);
        node.saved.insert(keyspace.id, store.clone());
        node.groups.insert(keyspace.id, begin(id, recovered, store, seed));
    }

    pub(super) fn leave(&mut self, id: u64, group: u32) {
        let node = self.node(id);
        node.groups.remove(&group);
        let promises = node.wal.as_mut().expect("it is up").start_over(group).expect("the disk works");
        node.promises.insert(group, promises);
        node.saved.remove(&group);
    }

    /// A linearizable read of the first group, after which its leaders may act on the directory.
    pub(super) fn confirm(&mut self, id: u64, group: u32) {
        if self.node(id).group(group).placed.is_some() {
            return;
        }
        let at = self.node(id).group(group).store.applied.index;
        while self.node(id).applied < self.changes.len() {
            self.follow(id);
        }
        if let Some((_, keyspace)) = self.node(id).find(group)
            && self.node(id).groups.contains_key(&group)
        {
            self.node(id).group(group).placed = Some((keyspace.replicas, at));
            // Also at rest.
            self.reconcile(id, group);
        }
    }

    pub(super) fn balance(&mut self) {
        let latest = self.latest();
        let members = founding().members().clone();
        let mut planned = placement::plan(&members, &latest, |_| false);
        planned.truncate(2);
        if !planned.is_empty() {
            self.moved += planned.len();
            self.change(KeyspaceChange::Place(planned));
        }
    }
}
