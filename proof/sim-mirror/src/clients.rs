//! Chooses the clients' requests. Each client has one at a time, at any node.

use quorate_mirror::{Digest, Name, PIECE_BYTES};
use quorate_protocol::Random;
use quorate_sim_base::base::env::Env;
use quorate_sim_base::draw::one_of;
use quorate_sim_base::faults::{Fault, FaultClass};

use crate::SECOND_US;
use crate::fleet::Fleet;
use crate::request::Client;

/// The number of distinct values. It is small, so that different names sometimes have the same value.
const VALUES: u64 = 40;

pub fn name(number: u64) -> Name {
    let mut random = Random::new(number);
    Name(std::array::from_fn(|_| random.next_u64() as u8))
}

fn draw_client(number: usize, random: &mut Random, env: &mut Env) -> Client {
    let mut client = Client { number, ..Client::default() };
    if random.percent(env.swarm.faults.level(FaultClass::Stall)) {
        env.stats.count(Fault::Stall);
        client.piece_us = random.below(2 * SECOND_US);
    }
    if random.percent(env.swarm.faults.level(FaultClass::Vanish)) {
        client.vanishes_at = Some(env.now + random.below(SECOND_US));
    }
    client
}

impl Fleet {
    /// Picks an object for a client to download, and returns its index. It picks among the origin's newest
    /// objects, and sometimes publishes a new one first.
    pub fn draw_object(&mut self, random: &mut Random) -> usize {
        if self.origin.objects.is_empty() || random.percent(12) {
            // The largest files have more pieces than a reader keeps ahead of its client.
            let pieces = if random.percent(3) { 36 } else { one_of(random, &[1, 1, 2, 3, 5, 8]) };
            let size = pieces * PIECE_BYTES - one_of(random, &[0, PIECE_BYTES / 2, PIECE_BYTES - 1]);
            self.origin.publish(size, random.percent(50));
        }
        let age = if random.percent(60) { 0 } else { random.below(2 * self.base.env.swarm.load.keys) };
        self.origin.objects.len().saturating_sub(1 + age as usize)
    }

    /// Begins a request for the client `number`, unless that client already has one in progress.
    pub fn begin_request(&mut self, number: usize) {
        let random = &mut self.base.env.random.clients.fork();
        let place = random.below(self.base.nodes.len() as u64) as usize;
        let mut requests = self.base.nodes.iter().flat_map(|node| node.process.requests.values());
        if requests.any(|request| request.client.number == number)
            || !self.base.nodes[place].is_running(self.base.env.now)
        {
            return;
        }
        let client = draw_client(number, random, &mut self.base.env);
        let load = &self.base.env.swarm.load;
        let name = name(random.below(load.keys));
        if random.percent(load.read_percent) {
            let object = self.draw_object(random);
            let count = self.origin.current(object).piece_count();
            let first = random.below(count.into());
            let range = first as u32..random.between(first, count.into()) as u32 + 1;
            self.host(place).begin_read(client, object, if random.percent(20) { range } else { 0..count });
        } else if random.percent(50) {
            let value = random.below(VALUES);
            let size =
                one_of(&mut Random::new(value), &[0, 1_000, 1_000, 1_000, PIECE_BYTES, 2 * PIECE_BYTES + 1]);
            self.host(place).begin_put(client, name, Digest([value as u8; 32]), size);
        } else {
            self.host(place).begin_get(client, name);
        }
    }
}
