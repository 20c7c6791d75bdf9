//! The machines that have been a node's neighbours.
//!
//! A ring drops a machine that is stopped, paused or cut off, but the machine keeps its pieces and may
//! return. So each node remembers its neighbours, also across restarts, and names them to a purge. Only an
//! operator knows that a machine is gone for good.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::link::Link;
use crate::message::NODES_PER_MESSAGE;
use crate::{Effect, FileId, Message};

const MAX_KNOWN: usize = 256;

#[derive(Default)]
pub struct Neighbours {
    /// The present and former neighbours, in the order in which they were first seen.
    known: Vec<SocketAddr>,
    present: Vec<SocketAddr>,
    is_unsaved: bool,
}

impl Neighbours {
    pub fn recover(&mut self, nodes: Vec<SocketAddr>, link: &Link) {
        nodes.into_iter().for_each(|node| self.add(node, link));
    }

    pub fn set_present(&mut self, nodes: Vec<SocketAddr>, link: &Link) {
        self.present.clone_from(&nodes);
        nodes.into_iter().for_each(|node| self.add(node, link));
    }

    fn add(&mut self, node: SocketAddr, link: &Link) {
        if node == link.own.node || self.known.contains(&node) {
            return;
        }
        if self.known.len() >= MAX_KNOWN
            && let Some(oldest) = self.known.iter().position(|known| !self.present.contains(known))
        {
            self.known.remove(oldest);
        }
        self.known.push(node);
        self.is_unsaved = true;
    }

    pub fn forget(&mut self, gone: &[SocketAddr]) {
        let before = self.known.len();
        self.known.retain(|node| !gone.contains(node) || self.present.contains(node));
        self.is_unsaved |= self.known.len() < before;
    }

    pub fn report(&self, to: SocketAddr, file: FileId, link: &mut Link) {
        for nodes in self.known.chunks(NODES_PER_MESSAGE) {
            link.send(to, Message::Neighbours { file, nodes: nodes.to_vec() });
        }
    }

    pub fn tick(&mut self, link: &mut Link) {
        if core::mem::take(&mut self.is_unsaved) {
            link.emit(Effect::SaveNeighbours(self.known.clone()));
        }
    }
}
