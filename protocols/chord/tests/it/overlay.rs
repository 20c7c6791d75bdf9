//! Single nodes of an overlay, and the encoding of their messages. Whole networks are tested in
//! `proof/figures/src/overlay/tests.rs`.

use std::net::{Ipv6Addr, SocketAddr};

use crate::common::subject::socket_peer as peer;
use quorate_chord::overlay::{
    Effect, Event, MAX_MESSAGE_BYTES, Message, Overlay, Owners, Peer, SUCCESSORS, Standing,
};
use quorate_chord::{Chord, Config, Id, LookupId, Token};
use quorate_golden::encodings::{self, Form, variant};
use quorate_protocol::Random;
use quorate_protocol::codec::{Reader, Writer};

const LOOKUP: LookupId = LookupId(1);

fn twenty() -> Overlay {
    Overlay::among(peer(20), &[10, 20, 30, 40].map(peer), 1)
}

fn step(node: &mut Overlay, event: Event) -> Vec<Effect> {
    let mut effects = Vec::new();
    node.step(event, &mut effects);
    effects
}

fn ticks(node: &mut Overlay, count: usize) -> Vec<Effect> {
    (0..count).flat_map(|_| step(node, Event::Tick)).collect()
}

fn found(after: u64, nodes: [u64; 4]) -> Effect {
    Effect::Found { lookup: LOOKUP, after: Id(after), nodes: nodes.map(peer).to_vec(), hops: 0 }
}

#[test]
fn a_member_admits_one_joiner_at_a_time() {
    let admits = |node: &mut Overlay, id| {
        let message = Message::Join { token: Token(1), id: Id(id) };
        let effects = step(node, Event::Receive { from: peer(id).node, message });
        matches!(effects[..], [Effect::Send { message: Message::State { .. }, .. }])
    };
    let mut node = twenty();
    assert_eq!([35, 25, 26, 25].map(|id| admits(&mut node, id)), [false, true, false, true]);
    ticks(&mut node, 10);
    assert!(admits(&mut node, 26));
}

#[test]
fn owners_go_round_the_ring_and_need_no_live_predecessor() {
    let mut node = twenty();
    let mut look_up = |key| step(&mut node, Event::Lookup { lookup: LOOKUP, key: Id(key) });
    assert_eq!(look_up(20), [found(10, [20, 30, 40, 10])]);
    assert_eq!(look_up(30), [found(20, [30, 40, 10, 20])]);
    assert!(matches!(look_up(31)[..], [Effect::Send { .. }]));
    assert!(ticks(&mut node, 6).contains(&found(30, [40, 10, 20, 30])));
}

#[test]
fn a_node_that_has_left_ends_its_lookups_and_stays_away() {
    let mut node = twenty();
    step(&mut node, Event::Lookup { lookup: LOOKUP, key: Id(35) });
    let given = Effect::Given { from: Id(10), upto: Id(20), to: peer(30) };
    let effects = step(&mut node, Event::Leave);
    assert!(effects.contains(&given) && effects.contains(&Effect::Failed { lookup: LOOKUP }));
    assert_eq!(ticks(&mut node, 1_000), []);
}

#[test]
fn a_member_of_a_finished_ring_knows_the_same_nodes_as_a_core() {
    let known = |core: &Chord| {
        let view = core.view();
        let peers = core.fingers().chain([view.predecessor]).chain(view.successors.into_iter().map(Some));
        Vec::from_iter(peers.map(|peer| peer.map(|peer| peer.id)))
    };
    for count in [1, 2, 17, 18, 19, 200] {
        let members = Vec::from_iter((1..=count).map(|at| peer(u64::MAX / count * at)));
        let plain = Vec::from_iter(members.iter().map(|peer| crate::common::peer(peer.id.0)));
        for (own, same) in members.iter().zip(&plain) {
            let core = Chord::among(Config::new(*same, SUCCESSORS), &plain, 1);
            assert_eq!(known(Overlay::among(*own, &members, 1).core()), known(&core));
        }
    }
}

fn messages(token: Token, own: Peer, list: &[Peer]) -> Vec<Message> {
    let id = own.id;
    let other = list.first().copied();
    vec![
        Message::Query { token },
        Message::State { token, own, predecessor: other, successors: list.to_vec() },
        Message::Busy { token },
        Message::Absent { token },
        Message::Notify { own },
        Message::Leaving { own, successors: list.to_vec() },
        Message::Join { token, id },
        Message::Changed,
        Message::Find { token, key: id },
        Message::Near {
            token,
            id,
            closer: list.to_vec(),
            owners: Some(Owners { after: id, nodes: list.to_vec() }),
        },
        Message::Hello { own, standing: Standing::Alone },
        Message::Welcome { own, standing: Standing::Together, founder: other },
        Message::Meet { id },
    ]
}

#[test]
fn encodings_are_recorded_and_bounded() {
    let six = Peer { id: Id(6), node: SocketAddr::from((Ipv6Addr::LOCALHOST, 2_370)) };
    let form = Form::of(|message: &Message| variant(message));
    encodings::check("tests/encodings/overlay-level-6.txt", &form, messages(Token(7), peer(4), &[six]));
    for message in messages(Token(7), six, &[six; SUCCESSORS + 1]) {
        let bytes = Writer::whole(&message);
        assert!(bytes.len() <= MAX_MESSAGE_BYTES);
        assert!((0..bytes.len()).all(|end| Reader::whole::<Message>(bytes.slice(..end)).is_err()));
        assert_eq!(Reader::whole(bytes), Ok(message));
    }
    let long = Message::Leaving { own: six, successors: vec![six; SUCCESSORS + 2] };
    assert!(Reader::whole::<Message>(Writer::whole(&long)).is_err());
}

#[test]
fn every_lookup_ends_once_whatever_arrives() {
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let mut node = twenty();
        let mut effects = Vec::new();
        for lookup in (0..200).map(LookupId) {
            node.step(Event::Lookup { lookup, key: Id(random.below(60)) }, &mut effects);
            node.step(Event::Tick, &mut effects);
            let request = effects.iter().rev().find_map(|effect| match effect {
                Effect::Send { message: Message::Find { token, .. } | Message::Query { token }, .. } => {
                    Some(*token)
                }
                _ => None,
            });
            let peers: Vec<_> = (0..=random.below(4)).map(|_| peer(10 * random.below(6))).collect();
            let mut all = messages(request.unwrap_or_default(), peers[0], &peers[1..]);
            let message = all.swap_remove(random.below(all.len() as u64) as usize);
            node.step(Event::Receive { from: peers[0].node, message }, &mut effects);
        }
        effects.extend(ticks(&mut node, 200));
        let mut ends = [0; 200];
        for effect in effects {
            if let Effect::Found { lookup, .. } | Effect::Failed { lookup } = effect {
                ends[lookup.0 as usize] += 1;
            }
        }
        assert_eq!(ends, [1; 200], "seed {seed}");
        assert!(node.is_member(), "seed {seed}");
    }
}
