//! Removes a file from all nodes of the ring.
//!
//! A home knows only some holders, so a purge walks the ring and tells every node. It first lists the nodes
//! and then tells them together, which leaves little time to pull a piece from one that has not heard yet.
//!
//! It uses only messages that every release knows. `Doubt` has no answer, so an `Ask` follows it. Since one
//! may be lost without the other, both are repeated until the node has answered `ROUNDS` times.

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::Roles;
use crate::link::{Member, Purpose};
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
    nodes: Vec<(SocketAddr, u32)>,
}

impl Purge {
    pub fn confirmations(&self) -> impl Iterator<Item = (SocketAddr, bool)> {
        self.nodes.iter().map(|&(node, answers)| (node, answers >= ROUNDS))
    }

    fn next_key(&self) -> Id {
        Id(self.reached.0.wrapping_add(1))
    }
}

impl Roles {
    pub fn begin_purge(&mut self, request: RequestId, file: FileId) {
        if self.purges.len() >= MAX_PURGES {
            return self.link.end(request, Outcome::NoRoom);
        }
        let own = self.link.own;
        let nodes = [(own.node, 0)].into();
        let purge =
            Purge { request, file, phase: Phase::Locating, began: self.link.now, reached: own.id, nodes };
        self.routes.locate(purge.next_key(), Purpose::Purge(request), &mut self.link);
        self.purges.push(purge);
    }

    pub fn purge_located(&mut self, request: RequestId, nodes: &[Member]) {
        let is_waiting = |purge: &&mut Purge| purge.request == request && purge.phase == Phase::Locating;
        let Some(purge) = self.purges.iter_mut().find(is_waiting) else { return };
        for peer in nodes {
            if purge.nodes.len() < MAX_NODES && purge.nodes.iter().all(|(known, _)| *known != peer.node) {
                purge.nodes.push((peer.node, 0));
            }
        }
        match nodes.first() {
            None => purge.phase = Phase::LookupFailed,
            Some(next) if self.link.own.id.within(purge.reached, next.id) => purge.phase = Phase::Telling,
            Some(next) => {
                purge.reached = next.id;
                self.routes.locate(purge.next_key(), Purpose::Purge(request), &mut self.link);
            }
        }
    }

    pub fn purge_answered(&mut self, from: SocketAddr, request: RequestId) {
        let purges = self.purges.iter_mut().filter(|purge| purge.request == request);
        if let Some((_, answers)) = purges.flat_map(|purge| &mut purge.nodes).find(|(node, _)| *node == from)
        {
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
                    link.send(node, Message::Doubt { file });
                    link.ask(node, Message::Ask { request, name: Name(file.0) });
                }
            }
        }
    }
}
