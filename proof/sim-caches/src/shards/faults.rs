//! The course of a run: an operator who keeps changing the number of shards, and the faults.

use quorate_kv::ShardMap;
use quorate_resp::encode_request;
use quorate_sim_base::draw::one_of;
use quorate_sim_base::faults::FaultClass;

use super::world::{Event, FIRST, START_MS, STOP_MS, Worker, World, members_of};

const TICK_MS: u64 = 20;
const MAX_SHARDS: u64 = 4;

impl World {
    pub fn start(&mut self) {
        let count = self.random.between(1, MAX_SHARDS);
        let shards = Vec::from_iter((0..count).map(|_| self.add_shard()));
        shards[1..].iter().for_each(|shard| self.start_worker(Worker::Sharing(*shard, None)));
        self.publish(ShardMap::new(shards, 1 << 30, true));
        self.configure(&["CONFIG", "SET", "durability", self.durability, "requirepass", ""]);
        self.start_resharder();
        self.add_clients();
        self.schedule(START_MS, Event::Tick);
    }

    fn configure(&mut self, words: &[&str]) {
        self.log(format_args!("{words:?}"));
        let mut request = Vec::new();
        encode_request(words, &mut request);
        let client = self.next_number();
        self.ask(client, FIRST, request.into());
    }

    /// Returns true, and counts the fault, if it is to happen now.
    pub fn draws(&mut self, class: FaultClass, permille: u64, name: &'static str) -> bool {
        let is_possible = (START_MS..STOP_MS).contains(&self.now_ms) && self.swarm.has(class);
        let happens = is_possible && self.random.below(1_000) < permille;
        if happens {
            self.has_had_faults = true;
            self.count(name);
        }
        happens
    }

    pub fn tick(&mut self) {
        self.schedule(TICK_MS, Event::Tick);
        if self.now_ms >= STOP_MS {
            return self.check_end();
        }
        let percent = if self.map().is_resharding() { 1 } else { 20 };
        if self.random.percent(percent) {
            self.set_shards();
        }
        let map = self.map();
        let exposed = map.migration.map_or_else(|| map.shards.clone(), |it| vec![it.source, it.target]);
        let permille = if map.migration.is_some() { 30 } else { 3 };
        let shard = one_of(&mut self.random, &exposed);
        if self.draws(FaultClass::Crash, permille, "replicas crashed") {
            let member = one_of(&mut self.random, &members_of(shard));
            self.crash(shard, member);
        } else if self.draws(FaultClass::Pause, permille, "leaders deposed") {
            let leader = self.replicas.get_mut(&self.groups[&shard].leader).expect("the leader is up");
            leader.informed_ms =
                leader.informed_ms.max(self.now_ms + one_of(&mut self.random, &[0, 50, 900]));
            self.may_have_lost = self.durability != "sync";
            self.elect(shard);
        } else if self.draws(FaultClass::Transfer, 3 * permille, "resharders replaced") {
            let keeps_running = self.random.percent(70);
            self.replace_resharder(keeps_running);
        } else if self.draws(FaultClass::DiskCrash, 5, "directories set back") {
            self.recover_older_directory();
        }
    }

    fn set_shards(&mut self) {
        let mut map = self.map().clone();
        map.wanted = self.random.between(1, MAX_SHARDS + 1) as u32;
        while map.shards.len() < map.wanted as usize {
            let shard = self.add_shard();
            map.shards.push(shard);
            self.start_worker(Worker::Sharing(shard, None));
        }
        self.publish(map);
        let password = format!(">{}", self.now_ms);
        self.configure(&["ACL", "SETUSER", "other", "resetpass", &password]);
    }

    fn crash(&mut self, shard: u32, member: u64) {
        self.log(format_args!("member {member} crashes"));
        self.start_replica(member);
        self.schedule(1, Event::Lost(member));
        if self.groups[&shard].leader == member {
            self.may_have_lost = self.durability != "sync";
            self.elect(shard);
        }
    }

    fn replace_resharder(&mut self, keeps_running: bool) {
        self.workers.retain(|_, worker| {
            let Worker::Resharding { is_deposed, .. } = worker else { return true };
            *is_deposed = true;
            keeps_running
        });
        self.start_resharder();
    }

    /// Restarts the whole cluster with a directory that lacks its last changes.
    fn recover_older_directory(&mut self) {
        let shards = self.map().shards.clone();
        let choices = self.maps.iter().rev().take_while(|map| map.shards == shards).count();
        let lost = self.random.below(choices as u64) as usize;
        self.maps = vec![self.maps.swap_remove(self.maps.len() - 1 - lost)];
        self.log(format_args!("the directory loses {lost} changes"));
        self.events.retain(|_, event| !matches!(event, Event::Change { .. }));
        self.replace_resharder(false);
        for shard in shards {
            members_of(shard).into_iter().for_each(|member| self.crash(shard, member));
        }
    }
}
