//! Fuzzes the message decoders and the cores of the consensus protocols, with any messages that an impostor
//! among the members could send.
//!
//! The input's first byte selects the protocol. The rest is a sequence of events, each consisting of a tag
//! byte and its arguments.

use bytes::Bytes;
use quorate_paxos::Paxos;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::{Config, Consensus, Effect, Event, NodeId, Random, ReadId, Recovered, Seq};
use quorate_raft::Raft;
use quorate_zab::Zab;

const NODES: u64 = 3;

pub fn run(data: &[u8]) {
    let mut input = Reader::new(Bytes::copy_from_slice(data));
    // Ignore the result: a run ends with a decoding error when the input is used up.
    let _ = match input.u8() {
        Ok(0) => bombard::<Raft>(&mut input),
        Ok(1) => bombard::<Paxos>(&mut input),
        Ok(2) => bombard::<Zab>(&mut input),
        _ => Ok(()),
    };
}

/// Feeds events to member 1 of a group of three, until the input ends or the core reports itself broken.
fn bombard<C: Consensus>(input: &mut Reader) -> Result<(), Malformed> {
    let mut core: C = start(1);
    let (mut effects, mut written) = (Vec::new(), Seq(0));
    while core.broken().is_none() {
        let event = match input.u8()? {
            0 => Event::Tick,
            1 => Event::Durable(written),
            2 => Event::Propose(vec![Bytes::from_static(b"p")]),
            3 => Event::Read(ReadId(1)),
            4 => Event::LinkReset(NodeId(2)),
            // Tick until the next election.
            5 => {
                (0..20).for_each(|_| core.step(Event::Tick, &mut effects));
                Event::Durable(written)
            }
            from => Event::Receive {
                from: NodeId(u64::from(from) % NODES + 1),
                message: C::Message::decode(input)?,
            },
        };
        core.step(event, &mut effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Write { seq, .. } => written = seq,
                Effect::Commit(upto) => assert!(upto <= core.status().last.index, "it commits what it has"),
                _ => {}
            }
        }
    }
    Ok(())
}

fn start<C: Consensus>(id: u64) -> C {
    let voters = (1..=NODES).map(NodeId).collect();
    let config = Config { election_ticks: 10, heartbeat_ticks: 2, ..Config::new(NodeId(id), voters) };
    C::recover(config, Recovered::default(), Random::new(id))
}

/// Returns seed inputs: the events that member 1 sees while a group elects a leader and replicates. There are
/// seeds with member 1 as a follower, and seeds with it as the leader.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for first in 1..=2 {
        seeds.extend([record::<Raft>(0, first), record::<Paxos>(1, first), record::<Zab>(2, first)]);
    }
    seeds
}

/// Returns a seed input for the fuzzer: the byte `protocol`, then the events that member 1 receives during a
/// fault-free run of a group in which member `first` starts the election.
fn record<C: Consensus>(protocol: u8, first: u64) -> Vec<u8> {
    let mut cores: Vec<C> = (1..=NODES).map(start).collect();
    let mut seen = Writer::new();
    seen.u8(protocol);
    let mut events: Vec<(u64, Event<C::Message>)> = Vec::new();
    for round in 0..60 {
        events.push((first, Event::Tick));
        if round % 20 == 19 {
            events.push((first, Event::Propose(vec![Bytes::from_static(b"p")])));
        }
        while !events.is_empty() {
            for (to, event) in std::mem::take(&mut events) {
                if to == 1 {
                    note(&event, &mut seen);
                }
                let mut effects = Vec::new();
                cores[to as usize - 1].step(event, &mut effects);
                for effect in effects {
                    match effect {
                        Effect::Write { seq, .. } => events.push((to, Event::Durable(seq))),
                        Effect::Send { to: NodeId(other), message, .. } => {
                            events.push((other, Event::Receive { from: NodeId(to), message }));
                        }
                        _ => {}
                    }
                }
            }
        }
    }
    seen.into_bytes().to_vec()
}

fn note<M: Encode>(event: &Event<M>, seen: &mut Writer) {
    match event {
        Event::Tick => seen.u8(0),
        Event::Durable(_) => seen.u8(1),
        Event::Propose(_) => seen.u8(2),
        Event::Receive { from, message } => {
            // `bombard` derives the sender from this tag byte, modulo `NODES`. Add `2 * NODES`, because the
            // lower tags stand for other events.
            seen.u8((2 * NODES + from.0 - 1) as u8);
            message.encode(seen);
        }
        _ => {}
    }
}
