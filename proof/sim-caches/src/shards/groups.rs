//! The replicas of the shards, on a model of consensus.
//!
//! A group commits proposals in order. It may lose those of a replica that no longer leads, and that replica
//! may learn late that it was deposed.

use bytes::Bytes;
use quorate_cache::{
    Address, Cache, Clock, Event as JournalEvent, Input, Journal, JournalState, Limits, Output, Request,
};
use quorate_commands::{ShardRole, UnixTime};
use quorate_group::{Context, Kind, Now, Replicated};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::codec::Reader;

use super::world::{Event, FIRST, Group, Replica, World, members_of, shard_of};
use crate::rules::Planted;

impl World {
    pub fn add_shard(&mut self) -> u32 {
        self.last_shard += 1;
        let shard = self.last_shard;
        let journal = JournalState::restore(State::restore(MemoryStorage::new())).expect("it is empty");
        self.groups.insert(shard, Group { journal, leader: members_of(shard)[0], round: 0, commit_ms: 0 });
        members_of(shard).into_iter().for_each(|member| self.start_replica(member));
        self.elect(shard);
        shard
    }

    pub fn remove_shard(&mut self, shard: u32) {
        self.check_removal(shard);
        self.groups.remove(&shard);
        for member in members_of(shard) {
            self.replicas.remove(&member);
            self.schedule(1, Event::Lost(member));
        }
    }

    pub fn start_replica(&mut self, member: u64) {
        let limits = Limits {
            shard_role: ShardRole { cache_bytes: 1 << 30, is_further: shard_of(member) != FIRST },
            entry_bytes: 2_000,
            min_rewrite_bytes: 30_000,
            rewrite_bytes_per_ms: 1_000,
            ..Limits::default()
        };
        let cache = Cache::new(limits, Box::new(()), [(); 4].map(|()| self.random.next_u64()));
        let life = self.next_number();
        self.replicas.insert(member, Replica { cache, life, round: None, informed_ms: 0, wake_ms: None });
        self.inform(member, Input::Restored);
    }

    pub fn elect(&mut self, shard: u32) {
        let group = self.groups.get_mut(&shard).expect("the shard exists");
        group.round += 1;
        group.leader = members_of(shard)[self.random.below(2) as usize];
        let Group { leader, round, .. } = *group;
        let end = group.journal.bounds().end;
        self.log(format_args!("member {leader} leads in round {round}"));
        for member in members_of(shard) {
            let round = (member == leader).then_some(round);
            self.inform(member, Input::Journal(JournalEvent::Role { round, end }));
        }
        self.announce_topology();
    }

    fn inform(&mut self, member: u64, input: Input) {
        let Some(replica) = self.replicas.get_mut(&member) else { return };
        replica.informed_ms = replica.informed_ms.max(self.now_ms);
        let Replica { life, informed_ms, .. } = *replica;
        self.schedule(informed_ms - self.now_ms, Event::Replica { member, life, input: Some(input) });
    }

    pub fn send(&mut self, delay_ms: u64, member: u64, address: Address, request: Request) {
        let input = Some(Input::Request(address, request));
        let life = self.replicas.get(&member).map(|replica| replica.life);
        self.schedule(
            delay_ms,
            life.map_or(Event::Lost(member), |life| Event::Replica { member, life, input }),
        );
    }

    pub fn run_replica(&mut self, member: u64, life: u64, input: Option<Input>) {
        let Some(replica) = self.replicas.get_mut(&member).filter(|it| it.life == life) else { return };
        let now_ms = self.now_ms;
        let clock =
            Clock { monotonic_ms: now_ms, unix: Some(UnixTime { now_us: now_ms * 1000, expiry_ms: now_ms }) };
        let mut outputs = Vec::new();
        if let Some(Input::Journal(JournalEvent::Role { round, .. })) = input {
            replica.round = round;
        }
        match input {
            Some(input) => replica.cache.step(input, clock, &mut outputs),
            None if replica.wake_ms == Some(now_ms) => replica.wake_ms = None,
            None => return,
        }
        replica.cache.flush(clock, &mut outputs);
        while replica.cache.has_slow_call() {
            replica.cache.run_slow_call(clock, &mut outputs);
            replica.cache.flush(clock, &mut outputs);
        }
        let wake_ms = replica.cache.wake_ms().map(|ms| ms.max(now_ms + 1));
        if let Some(ms) = wake_ms.filter(|ms| replica.wake_ms.is_none_or(|planned| *ms < planned)) {
            replica.wake_ms = wake_ms;
            self.schedule(ms - now_ms, Event::Replica { member, life, input: None });
        }
        outputs.into_iter().for_each(|output| self.carry_out(member, output));
    }

    fn carry_out(&mut self, member: u64, output: Output) {
        let group = &self.groups[&shard_of(member)];
        match output {
            Output::Respond(address, response) => {
                self.schedule(1, Event::Response { member, address, response })
            }
            Output::Propose(entries) => {
                entries.into_iter().for_each(|entry| self.propose(member, None, entry))
            }
            Output::ProposeAsLeader { round, entry } => self.propose(member, Some(round), entry),
            Output::Confirm(id) => {
                let is_confirmed = group.leader == member;
                self.inform(member, Input::Confirmed { id, is_confirmed });
            }
            Output::Read(offset) => {
                let chunk = group.journal.read(offset).expect("the journal has all its records");
                self.inform(member, Input::Chunk(offset, chunk));
            }
            Output::Damaged(why) => self.fail("TablesEqual", format!("member {member}: {why}")),
            Output::Free(_) => {}
        }
    }

    fn propose(&mut self, member: u64, round: Option<u64>, entry: Bytes) {
        let group = self.groups.get_mut(&shard_of(member)).expect("the shard exists");
        group.commit_ms = group.commit_ms.max(self.now_ms + self.random.between(1, 4));
        let delay_ms = group.commit_ms - self.now_ms;
        self.schedule(delay_ms, Event::Commit { member, round, entry });
    }

    pub fn commit(&mut self, member: u64, round: Option<u64>, encoded: Bytes) {
        let index = self.next_number();
        let Some(group) = self.groups.get_mut(&shard_of(member)) else { return };
        if round.is_some_and(|round| round != group.round)
            || group.leader != member && self.random.percent(60)
        {
            return;
        }
        let now = Now { monotonic_ms: self.now_ms, wall_us: 0 };
        let mut context = Context {
            now,
            is_leader: false,
            is_established: false,
            proposals: Vec::new(),
            outputs: Vec::new(),
        };
        let command = (Reader::whole(encoded.clone()).expect("an entry"), encoded);
        Journal::<MemoryStorage, Planted>::default().apply(&mut group.journal, index, command, &mut context);
        for event in context.outputs {
            members_of(shard_of(member))
                .into_iter()
                .for_each(|it| self.inform(it, Input::Journal(event.clone())));
        }
    }
}
