//! The links from a member's connections to a replica. A link delivers in order until it breaks, which each
//! side notices at a time of its own.

use quorate_cache::Input;
use quorate_sim_base::base::env::{Env, draw_within};
use quorate_sim_base::faults::FaultClass;

use crate::member::Message;
use crate::stats::count;
use crate::world::{Timer, World};

#[derive(Clone, Copy)]
pub enum Side {
    Connections,
    Cache,
}

pub struct Link {
    /// For each side of the link: its node, and the time at which the last message arrives there.
    places: [usize; 2],
    arrivals: [u64; 2],
    is_open: bool,
}

impl World {
    /// Returns the index of the link from node `from` to node `to`. Opens a new link unless `from` has one
    /// that it believes to be open.
    pub fn link(&mut self, from: usize, to: usize) -> usize {
        let member = self.members.get_mut(&from).expect("the member is up");
        *member.links.entry(to).or_insert_with(|| {
            self.links.push(Link { places: [from, to], arrivals: [0; 2], is_open: true });
            self.links.len() - 1
        })
    }

    pub fn transmit(&mut self, link: usize, side: Side, message: Message, env: &mut Env) {
        let Link { places: [from, to], ref mut arrivals, .. } = self.links[link];
        if from == to {
            return self.member(to).inbox.push_back(message);
        }
        let latency_us = draw_within(&mut env.random.network, env.swarm.timing.network_us);
        let at = arrivals[side as usize].max(env.now + latency_us);
        arrivals[side as usize] = at;
        self.schedule(at, Timer::Arrival { link, side, message }, env);
    }

    pub fn on_arrival(&mut self, link: usize, side: Side, message: Message, env: &mut Env) {
        let Link { places, is_open, .. } = self.links[link];
        let to = places[side as usize];
        let is_lost = env.network.is_cut(places[1 - side as usize], to)
            || env.random.network.below(2_000) < env.swarm.faults.level(FaultClass::Answers);
        match is_open && !is_lost && self.members.contains_key(&to) {
            true => self.deliver(to, message, env),
            false => self.break_link(link, env),
        }
    }

    pub fn break_links_of(&mut self, place: usize, env: &mut Env) {
        for link in 0..self.links.len() {
            if self.links[link].places.contains(&place) {
                self.break_link(link, env);
            }
        }
    }

    fn break_link(&mut self, link: usize, env: &mut Env) {
        if std::mem::take(&mut self.links[link].is_open) {
            count("links broken", env);
            for side in [Side::Connections, Side::Cache] {
                let at = env.now + env.random.network.below(env.swarm.election_us());
                self.schedule(at, Timer::Broken { link, side }, env);
            }
        }
    }

    pub fn on_broken(&mut self, link: usize, side: Side, env: &mut Env) {
        let places = self.links[link].places;
        let message = match side {
            Side::Connections => Message::Lost { link, peer: places[Side::Cache as usize] },
            Side::Cache => Message::Input(Input::LinkClosed(link as u64)),
        };
        self.deliver(places[side as usize], message, env);
    }
}
