//! Lookups on the ring, and a cache of their results by arcs.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;

use crate::Id;
use crate::link::{Link, Member, Purpose, Work};

const FRESH_MS: u64 = 2000;
/// A lookup that takes this long is answered from older knowledge, if there is any.
const GUESS_MS: u64 = 1500;
const GIVE_UP_MS: u64 = 4000;
const MAX_ARCS: usize = 1024;
const MAX_LOOKUPS: usize = 8192;

struct Route {
    after: Id,
    nodes: Vec<Member>,
    fresh_until: u64,
}

struct Lookup {
    key: Id,
    purpose: Purpose,
    since: u64,
}

#[derive(Default)]
pub struct Routes {
    /// The node's successors. There are none if it is alone, or in no ring.
    pub successors: Vec<Member>,
    /// The lookups that have not been passed to the Chord core yet.
    pub unsent: VecDeque<(u64, Id)>,
    /// The cached results of lookups, by the identifier of the node that owns the arc.
    arcs: BTreeMap<Id, Route>,
    lookups: BTreeMap<u64, Lookup>,
}

impl Routes {
    /// Looks up the successors of a key. Each call leads to exactly one [`Work::Located`].
    pub fn locate(&mut self, key: Id, purpose: Purpose, link: &mut Link) {
        let nodes = match self.route(key) {
            _ if self.successors.is_empty() => vec![link.own],
            Some(route) if link.now < route.fresh_until => route.nodes.clone(),
            _ if self.lookups.len() >= MAX_LOOKUPS => self.guess(key, link.own),
            _ => {
                let lookup = link.next_serial();
                self.lookups.insert(lookup, Lookup { key, purpose, since: link.now });
                return self.unsent.push_back((lookup, key));
            }
        };
        link.work.push_back(Work::Located(purpose, nodes));
    }

    fn route(&self, key: Id) -> Option<&Route> {
        let (owner, route) = self.arcs.range(key..).next().or(self.arcs.first_key_value())?;
        key.within(route.after, *owner).then_some(route)
    }

    fn guess(&self, key: Id, own: Member) -> Vec<Member> {
        if let Some(route) = self.route(key) {
            return route.nodes.clone();
        }
        self.successors.iter().copied().skip_while(|peer| !key.within(own.id, peer.id)).collect()
    }

    pub fn located(&mut self, lookup: u64, after: Id, listed: &[Member], link: &mut Link) {
        // A node that has restarted may be listed under two identifiers.
        let mut nodes: Vec<Member> = Vec::new();
        for peer in listed {
            if nodes.iter().all(|known| known.node != peer.node) {
                nodes.push(*peer);
            }
        }
        if let Some(Lookup { purpose, .. }) = self.lookups.remove(&lookup) {
            link.work.push_back(Work::Located(purpose, nodes.clone()));
        }
        let Some(owner) = nodes.first().map(|owner| owner.id) else { return };
        while let Some((&inner, _)) = self.arcs.range(..owner).next_back().or(self.arcs.last_key_value())
            && inner.between(after, owner)
        {
            self.arcs.remove(&inner);
        }
        if self.arcs.len() >= MAX_ARCS {
            self.arcs.clear();
        }
        self.arcs.insert(owner, Route { after, nodes, fresh_until: link.now + FRESH_MS });
    }

    pub fn failed(&mut self, lookup: u64, link: &mut Link) {
        if let Some(Lookup { key, purpose, .. }) = self.lookups.remove(&lookup) {
            link.work.push_back(Work::Located(purpose, self.guess(key, link.own)));
        }
    }

    pub fn ring_changed(&mut self, successors: &[Member]) {
        self.successors = successors.to_vec();
        self.arcs.values_mut().for_each(|route| route.fresh_until = 0);
    }

    pub fn tick(&mut self, link: &mut Link) {
        let is_late = |lookup: &Lookup| {
            let age = link.now - lookup.since;
            age >= GIVE_UP_MS || age >= GUESS_MS && !self.guess(lookup.key, link.own).is_empty()
        };
        let late: Vec<u64> =
            self.lookups.iter().filter(|(_, lookup)| is_late(lookup)).map(|(id, _)| *id).collect();
        late.into_iter().for_each(|lookup| self.failed(lookup, link));
    }
}
