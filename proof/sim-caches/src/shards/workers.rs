//! The directory, and the hosts of the state machines that reshard and share.

use bytes::Bytes;
use quorate_cache::{Address, Call, Request};
use quorate_commands::shard_steps::ShardReply;
use quorate_commands::{Origin, Response, new_session};
use quorate_kv::{MigrationStep, ShardMap};
use quorate_resharding::{Action, Bug, Next, Outcome, Resharder, Sharing};
use quorate_sim_base::faults::FaultClass;
use quorate_sim_base::plant::{Plant, is_planted};

use super::world::{Event, FIRST, Worker, World};

const TIMEOUT_MS: u64 = 150;

/// A host also ends a wait when the map changes.
const MAX_WAIT_MS: u64 = 150;

const BUGS: [(Plant, Bug); 3] = [
    (Plant::AbortUnfenced, Bug::AbortUnfenced),
    (Plant::RouteUnconfirmed, Bug::RouteUnconfirmed),
    (Plant::ClaimsIgnored, Bug::ClaimsIgnored),
];

impl World {
    pub fn start_worker(&mut self, worker: Worker) {
        let id = self.next_number();
        self.workers.insert(id, worker);
        self.schedule(20, Event::Resume(id));
    }

    pub fn start_resharder(&mut self) {
        let mut resharder = Box::new(Resharder::new(self.sizes));
        BUGS.iter().filter(|(plant, _)| is_planted(*plant)).for_each(|(_, bug)| resharder.plant(*bug));
        self.start_worker(Worker::Resharding { resharder, is_deposed: false });
    }

    /// Returns the delay of a worker's message. A late one may arrive after its sender has given up.
    fn delay_ms(&mut self) -> u64 {
        if self.draws(FaultClass::Loss, 15, "late steps") { self.random.below(2 * TIMEOUT_MS) } else { 1 }
    }

    pub fn ask(&mut self, client: u64, shard: u32, requests: Bytes) {
        let Some(leader) = self.groups.get(&shard).map(|group| group.leader) else { return };
        let session = Some(new_session(Origin { is_operator: true, ..Origin::default() }));
        let call = Request::Call(Call { session, requests, waited_ms: 0 });
        let delay_ms = self.delay_ms();
        self.send(delay_ms, leader, Address { link: 0, client, attachment: 1 }, call);
    }

    pub fn on_worker_response(&mut self, member: u64, address: Address, response: Response) {
        self.send(1, member, address, Request::Detach);
        self.check_owners();
        match response {
            Response::Answer(answer) => self.resume(address.client, ShardReply::parse(&answer.replies)),
            other => self.resume(address.client, Err(format!("{other:?}"))),
        }
    }

    pub fn resume(&mut self, awaited: u64, outcome: Outcome) {
        let Some(mut worker) = self.workers.remove(&awaited) else { return };
        let id = self.next_number();
        let action = match &mut worker {
            Worker::Resharding { resharder, is_deposed } => {
                let age =
                    if self.draws(FaultClass::Loss, 30, "stale maps") { self.random.below(4) } else { 0 };
                self.log(format_args!("action {awaited}: {outcome:?}"));
                let action =
                    resharder.advance(&self.maps[self.maps.len().saturating_sub(1 + age as usize)], outcome);
                self.log(format_args!("action {id} is {action:?}"));
                if *is_deposed && matches!(action, Action::Wait(_)) {
                    return;
                }
                action
            }
            Worker::Sharing(shard, _) if !self.groups.contains_key(shard) => return,
            Worker::Sharing(shard, state) => advance_sharing(*shard, state, outcome),
        };
        self.workers.insert(id, worker);
        match action {
            Action::Wait(ms) => return self.schedule(ms.clamp(1, MAX_WAIT_MS), Event::Resume(id)),
            Action::Ask(shard, step) => self.ask(id, shard, step.request()),
            Action::Change(step) => {
                let delay_ms = 2 + self.delay_ms();
                self.schedule(delay_ms, Event::Change { worker: id, step });
            }
        }
        self.schedule(TIMEOUT_MS, Event::Resume(id));
    }

    pub fn change_map(&mut self, worker: u64, step: &MigrationStep) {
        let mut map = self.map().clone();
        let is_unrouted = map.migration.is_some_and(|migration| !migration.is_routed);
        if !map.step(step) {
            return self.resume(worker, Err("stale".into()));
        }
        match step {
            MigrationStep::Route { .. } if is_unrouted => self.count("migrations completed"),
            MigrationStep::End { .. } if is_unrouted => self.count("migrations aborted"),
            MigrationStep::Repair { .. } => self.count("maps repaired"),
            _ => {}
        }
        for shard in self.map().shards.clone().split_off(map.shards.len()) {
            self.count("shards removed");
            self.remove_shard(shard);
        }
        self.publish(map);
        self.resume(worker, Ok(ShardReply::Done));
    }

    pub fn publish(&mut self, map: ShardMap) {
        self.log(format_args!("{map:?}"));
        self.maps.push(map);
        self.announce_topology();
    }
}

fn advance_sharing(shard: u32, state: &mut Option<Sharing>, outcome: Outcome) -> Action {
    let (sharing, next) = match state.take() {
        Some(mut sharing) => {
            let next = sharing.advance(outcome);
            (sharing, next)
        }
        None => Sharing::begin(FIRST, shard),
    };
    let Next::Ask(group, step) = next else { return Action::Wait(MAX_WAIT_MS) };
    *state = Some(sharing);
    Action::Ask(group, step)
}
