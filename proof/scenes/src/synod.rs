//! Single-decree Paxos. The user of the page plays the network: each message waits until the user delivers or
//! drops it.

use std::collections::BTreeMap;

use quorate_protocol::{Ballot, NodeId};
use quorate_synod::{Acceptor, Learner, Message, Proposal, Proposer, Quorums};
use serde_json::{Value, json};

use crate::{Scene, number};

type Drink = &'static str;

/// The acceptors, the proposers and the learner. A node's id is its index here.
const NAMES: [&str; 6] = ["1", "2", "3", "A", "B", "L"];
const ACCEPTORS: usize = 3;
const LEARNER: usize = 5;
const WANTED: [Drink; 2] = ["tea", "coffee"];

/// Any set of this many acceptors is a quorum. Unlike the product's quorums, these need not intersect, so
/// they may be unsafe.
struct AtLeast(usize);

impl Quorums for AtLeast {
    fn has_election_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.has_write_quorum(holds)
    }

    fn has_write_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        (0..ACCEPTORS as u64).filter(|id| holds(NodeId(*id))).count() >= self.0
    }
}

struct Packet {
    id: usize,
    from: usize,
    to: usize,
    message: Message<Drink>,
}

pub struct Synod {
    quorum: AtLeast,
    acceptors: [Acceptor<Drink>; ACCEPTORS],
    proposers: [Proposer<Drink>; 2],
    learner: Learner<Drink>,
    /// One extra learner for each ballot. These learners see every acceptance at once, bypassing the network,
    /// so they know the chosen value before any node does.
    observers: BTreeMap<Ballot, Learner<Drink>>,
    is_down: [bool; NAMES.len()],
    sent: usize,
    waiting: Vec<Packet>,
    past: Vec<Value>,
}

impl Synod {
    pub fn new() -> Self {
        Synod {
            quorum: AtLeast(2),
            acceptors: Default::default(),
            proposers: [0, 1].map(|at| Proposer::new(NodeId((ACCEPTORS + at) as u64), WANTED[at], 0)),
            learner: Learner::new(),
            observers: BTreeMap::new(),
            is_down: Default::default(),
            sent: 0,
            waiting: Vec::new(),
            past: Vec::new(),
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message<Drink>) {
        self.sent += 1;
        self.waiting.push(Packet { id: self.sent, from, to, message });
    }

    fn broadcast(&mut self, from: usize, message: &Message<Drink>) {
        (0..ACCEPTORS).for_each(|to| self.send(from, to, message.clone()));
    }

    fn receive(&mut self, Packet { from, to, message, .. }: Packet) {
        let sender = NodeId(from as u64);
        match to {
            LEARNER => _ = self.learner.receive(sender, &message, &self.quorum),
            ACCEPTORS.. => {
                if let Some(accept) = self.proposers[to - ACCEPTORS].receive(sender, &message, &self.quorum) {
                    self.broadcast(to, &accept);
                }
            }
            _ => {
                let Some(answer) = self.acceptors[to].receive(&message) else { return };
                let answer = answer.saved();
                let Message::Accepted(proposal) = &answer else { return self.send(to, from, answer) };
                let observer = self.observers.entry(proposal.ballot).or_default();
                observer.receive(NodeId(to as u64), &answer, &self.quorum);
                self.send(to, LEARNER, answer);
            }
        }
    }
}

impl Scene for Synod {
    fn act(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["quorum", size] if self.sent == 0 => self.quorum = AtLeast(number(size, 1..=ACCEPTORS)?),
            // All of an acceptor's state is durable, so a crash only makes it miss messages.
            ["toggle", acceptor] => self.is_down[number(acceptor, 1..=ACCEPTORS)? - 1] ^= true,
            ["begin", name] => {
                let at = NAMES[ACCEPTORS..LEARNER].iter().position(|known| *known == name)?;
                let prepare = self.proposers[at].begin()?.saved();
                self.broadcast(ACCEPTORS + at, &prepare);
            }
            [verb @ ("deliver" | "lose"), ref pattern @ ..] => {
                let packets: Vec<Packet> = self.waiting.extract_if(.., |it| it.matches(pattern)).collect();
                packets.first()?;
                for packet in packets {
                    let is_lost = verb == "lose" || self.is_down[packet.to];
                    self.past.push(packet.describe(if is_lost { "lost" } else { "delivered" }));
                    if !is_lost {
                        self.receive(packet);
                    }
                }
            }
            _ => return None,
        }
        Some(())
    }

    fn state(&self) -> Value {
        let acceptors = self.acceptors.iter().zip(self.is_down).map(|(acceptor, is_down)| {
            let accepted = acceptor.accepted().map(proposal);
            json!({ "promised": ballot(acceptor.promised()), "accepted": accepted, "isDown": is_down })
        });
        let proposers = self.proposers.iter().zip(WANTED);
        let proposers =
            proposers.map(|(it, wanted)| json!({ "ballot": ballot(it.ballot()), "wanted": wanted }));
        let mut chosen: Vec<Drink> = self.observers.values().filter_map(Learner::chosen).copied().collect();
        chosen.sort_unstable();
        chosen.dedup();
        json!({
            "quorum": self.quorum.0,
            "acceptors": Value::from_iter(acceptors),
            "proposers": Value::from_iter(proposers),
            "learned": self.learner.chosen(),
            "chosen": chosen,
            "past": self.past,
            "waiting": Value::from_iter(self.waiting.iter().map(|packet| packet.describe("waiting"))),
        })
    }
}

impl Packet {
    /// Returns true if `pattern` selects this packet. A pattern is a packet's id, or the names of senders and
    /// of receivers: `A 12` selects the packets from A to 1 or 2. An empty pattern selects all packets.
    fn matches(&self, pattern: &[&str]) -> bool {
        match pattern {
            [] => true,
            [id] => id.parse() == Ok(self.id),
            [from, to] => from.contains(NAMES[self.from]) && to.contains(NAMES[self.to]),
            _ => false,
        }
    }

    fn describe(&self, fate: &str) -> Value {
        let (name, number, carried) = match &self.message {
            Message::Prepare(ballot) => ("prepare", *ballot, None),
            Message::Promise { ballot, accepted } => ("promise", *ballot, accepted.as_ref()),
            Message::Accept(proposal) => ("accept", proposal.ballot, Some(proposal)),
            Message::Accepted(proposal) => ("accepted", proposal.ballot, Some(proposal)),
            Message::Refused { promised } => ("refused", *promised, None),
        };
        json!({
            "id": self.id, "from": NAMES[self.from], "to": NAMES[self.to], "fate": fate,
            "name": name, "ballot": ballot(number), "proposal": carried.map(proposal),
        })
    }
}

fn ballot(ballot: Ballot) -> Option<String> {
    (ballot.round > 0).then(|| format!("{}{}", ballot.round, NAMES[ballot.node.0 as usize]))
}

fn proposal(proposal: &Proposal<Drink>) -> Value {
    json!({ "ballot": ballot(proposal.ballot), "value": proposal.value })
}
