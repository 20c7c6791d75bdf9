//! Removes a file from all nodes of the ring.
//!
//! A home knows only some holders, so a purge walks the ring and tells every node. It first lists the nodes
//! and then tells them together, which leaves little time to pull a piece from one that has not heard yet.
//!
//! Machines outside the ring may have the file too. So the seeds must also confirm, and so must the
//! [neighbours](crate::neighbours) that each node names when it is told.
//!
//! Apart from `Forget`, it sends only messages that every release knows. Not every release answers `Doubt`,
//! so an `Ask` follows it. Since one may be lost without the other, both are repeated until the node has
//! answered `ROUNDS` times.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::Roles;
use crate::link::{Member, Purpose};
use crate::message::NODES_PER_MESSAGE;
use crate::{Failure, FileId, Id, Message, Name, Outcome, RequestId};

const ROUNDS: u32 = 4;
const MAX_PURGES: usize = 64;
const MAX_NODES: usize = 16_384;
const NODES_PER_TICK: usize = 128;
const TIMEOUT_MS: u64 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Locating,
    LookupFailed,
    Telling,
    Ended,
}

pub struct Purge {
    pub request: RequestId,
    file: FileId,
    phase: Phase,
    began: u64,
    /// The last node that the walk has reached.
    reached: Id,
    /// Each node, and how often it has answered.
    nodes: BTreeMap<SocketAddr, u32>,
    gone: Vec<SocketAddr>,
}

impl Purge {
    pub fn confirmations(&self) -> impl Iterator<Item = (SocketAddr, bool)> {
        self.nodes.iter().map(|(&node, &answers)| (node, answers >= ROUNDS))
    }

    fn add(&mut self, node: SocketAddr) {
        if self.nodes.len() < MAX_NODES {
            self.nodes.entry(node).or_insert(0);
        }
    }

    fn add_unless_gone(&mut self, node: SocketAddr) {
        if !self.gone.contains(&node) {
            self.add(node);
        }
    }

    fn next_key(&self) -> Id {
        Id(self.reached.0.wrapping_add(1))
    }
}

impl Roles {
    pub fn begin_purge(&mut self, request: RequestId, file: FileId, gone: Vec<SocketAddr>) {
        if self.purges.len() >= MAX_PURGES {
            return self.link.end(request, Outcome::NoRoom);
        }
        let own = self.link.own;
        let nodes = [(own.node, 0)].into();
        let began = self.link.now;
        let mut purge = Purge { request, file, phase: Phase::Locating, began, reached: own.id, nodes, gone };
        // On a seed, its own name often resolves to loopback.
        let seeds = self.seeds.iter().filter(|seed| own.node.ip().is_loopback() || !seed.ip().is_loopback());
        seeds.for_each(|seed| purge.add_unless_gone(*seed));
        self.routes.locate(purge.next_key(), Purpose::Purge(request), &mut self.link);
        self.purges.push(purge);
    }

    pub fn purge_located(&mut self, request: RequestId, nodes: &[Member]) {
        let is_waiting = |purge: &&mut Purge| purge.request == request && purge.phase == Phase::Locating;
        let Some(purge) = self.purges.iter_mut().find(is_waiting) else { return };
        nodes.iter().for_each(|peer| purge.add(peer.node));
        match nodes.first() {
            None => purge.phase = Phase::LookupFailed,
            Some(next) if self.link.own.id.within(purge.reached, next.id) => purge.phase = Phase::Telling,
            Some(next) => {
                purge.reached = next.id;
                self.routes.locate(purge.next_key(), Purpose::Purge(request), &mut self.link);
            }
        }
    }

    pub fn purge_widened(&mut self, file: FileId, nodes: &[SocketAddr]) {
        for purge in self.purges.iter_mut().filter(|purge| purge.file == file && purge.phase != Phase::Ended)
        {
            nodes.iter().for_each(|node| purge.add_unless_gone(*node));
        }
    }

    pub fn purge_answered(&mut self, from: SocketAddr, request: RequestId) {
        let purge = self.purges.iter_mut().find(|purge| purge.request == request);
        if let Some(answers) = purge.and_then(|purge| purge.nodes.get_mut(&from)) {
            *answers = answers.saturating_add(1);
        }
    }

    pub fn tick_purges(&mut self) {
        let Roles { purges, routes, link, .. } = self;
        for purge in purges.iter_mut().filter(|purge| purge.phase != Phase::Ended) {
            let Purge { request, file, .. } = *purge;
            let open = purge.confirmations().filter(|(node, is_done)| !is_done && !link.is_silent(*node));
            let open: Vec<_> = open.map(|(node, _)| node).take(NODES_PER_TICK).collect();
            if open.is_empty() || link.now - purge.began >= TIMEOUT_MS {
                purge.phase = Phase::Ended;
                let is_complete = purge.confirmations().all(|(_, is_done)| is_done);
                link.end(
                    request,
                    if is_complete { Outcome::Complete } else { Outcome::Failed(Failure::Broken) },
                );
            } else if purge.phase == Phase::LookupFailed {
                purge.phase = Phase::Locating;
                routes.locate(purge.next_key(), Purpose::Purge(request), link);
            } else if purge.phase == Phase::Telling {
                for node in open {
                    for gone in purge.gone.chunks(NODES_PER_MESSAGE) {
                        link.send(node, Message::Forget { nodes: gone.to_vec() });
                    }
                    link.send(node, Message::Doubt { file });
                    link.ask(node, Message::Ask { request, name: Name(file.0) });
                }
            }
        }
    }
}
