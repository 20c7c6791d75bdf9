//! The connections that are attached to a leader, and the responses that wait for a commit.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use quorate_commands::{ClientId, Reason, Response};

use crate::contract::{Address, Output};

#[derive(Debug)]
struct Client {
    address: Address,
    /// The responses that are held back, in sending order, each with the table position that must commit
    /// first.
    held: VecDeque<(u64, Response)>,
}

#[derive(Debug, Default)]
pub(super) struct Clients {
    all: BTreeMap<ClientId, Client>,
    /// The clients that have held responses.
    holding: Vec<ClientId>,
    /// The table's position up to which mutations are committed.
    committed: u64,
    held_bytes: usize,
    /// The size of the responses that were sent at once, and that the host has not taken yet.
    pub sent_bytes: usize,
}

impl Clients {
    pub fn new(committed: u64) -> Self {
        Clients { committed, ..Clients::default() }
    }

    pub fn address(&self, client: ClientId) -> Option<Address> {
        self.all.get(&client).map(|client| client.address)
    }

    pub fn behind(&self, link: u64) -> Vec<Address> {
        self.all.values().map(|client| client.address).filter(|address| address.link == link).collect()
    }

    pub fn insert(&mut self, address: Address) {
        self.all.insert(address.client, Client { address, held: VecDeque::new() });
    }

    pub fn remove(&mut self, client: ClientId) {
        let held = self.all.remove(&client).into_iter().flat_map(|client| client.held);
        self.held_bytes -= held.map(|(_, response)| response.size()).sum::<usize>();
    }

    pub fn response_bytes(&self) -> usize {
        self.held_bytes + self.sent_bytes
    }

    pub fn is_holding(&self) -> bool {
        !self.holding.is_empty()
    }

    pub fn committed(&self) -> u64 {
        self.committed
    }

    pub fn send(&mut self, id: ClientId, needs: u64, response: Response, out: &mut Vec<Output>) {
        let Some(client) = self.all.get_mut(&id) else { return };
        if client.held.is_empty() {
            if needs <= self.committed {
                self.sent_bytes += response.size();
                return out.push(Output::Respond(client.address, response));
            }
            self.holding.push(id);
        }
        self.held_bytes += response.size();
        client.held.push_back((needs, response));
    }

    pub fn commit(&mut self, position: u64, out: &mut Vec<Output>) {
        self.committed = position;
        self.holding.retain(|id| {
            let Some(client) = self.all.get_mut(id) else { return false };
            while let Some((_, response)) = client.held.pop_front_if(|(needs, _)| *needs <= position) {
                self.held_bytes -= response.size();
                out.push(Output::Respond(client.address, response));
            }
            !client.held.is_empty()
        });
    }

    /// Detaches the clients that have no held responses, so that they turn to the next leader.
    pub fn detach_settled(&mut self, out: &mut Vec<Output>) {
        for (_, client) in self.all.extract_if(.., |_, client| client.held.is_empty()) {
            out.push(Output::Respond(client.address, Response::Detached(Reason::SteppedDown)));
        }
    }

    /// Sends all clients to the next leader, once it is certain that nothing more will be committed. A client
    /// is closed instead if a valid response is queued behind a response whose mutations were lost.
    pub fn detach_all(&mut self, out: &mut Vec<Output>) {
        for client in self.all.values_mut() {
            if client.held.iter().all(|(needs, _)| *needs > self.committed) {
                client.held.clear();
            }
        }
        self.close_unsettled(out);
    }

    /// Closes the clients that wait for a commit, and sends all others to the next leader.
    pub fn close_unsettled(&mut self, out: &mut Vec<Output>) {
        self.detach_settled(out);
        let closed = core::mem::take(self).all.into_values();
        out.extend(closed.map(|client| Output::Respond(client.address, Response::Closed)));
    }
}
