//! The leader of a shard, with its group coordinator. The test decides what becomes of each proposal.
//!
//! Two invariants are checked all the time: no request is answered twice, and no commit is applied after a
//! commit of a newer generation. To check the second, each consumer commits its generation as the offset.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use quorate_group::{Context, Kind, Now};
use quorate_kv::MemoryStorage;
use quorate_kv::application::{Applications, Resource};
use quorate_streams::group::*;
use quorate_streams::{Command, Entry, Error, Input, Output, PartitionId, Proposal, ShardKind, ShardSite};

use crate::common::{Shard, partition};

pub const GROUP: &str = "g";
pub const SESSION_MS: u64 = 6_000;
pub const REBALANCE_MS: u64 = 10_000;
pub const TICK_MS: u64 = 100;

pub type Reply = Result<GroupAnswer, Error>;

type Coordinator = ShardKind<MemoryStorage>;

/// A bug that can be planted in the test's host.
#[derive(Clone, Copy, PartialEq)]
pub enum Plant {
    AnswersTwice,
    HidesDroppedProposals,
    CommitsForDeposedLeaders,
    DropsAllProposals,
}

pub struct Leader {
    pub shard: Shard,
    /// The consumer group to which requests go.
    pub group: String,
    pub applications: Arc<Applications>,
    pub now_ms: u64,
    /// The proposals that are not applied yet, in the order of the log.
    pub proposed: VecDeque<Bytes>,
    /// The tokens of the requests without an answer.
    pub open: BTreeSet<u64>,
    pub plant: Option<Plant>,
    pub kind: Coordinator,
    replies: BTreeMap<u64, Reply>,
    next_token: u64,
    /// The proposals that the previous leader did not commit.
    lost: Vec<Bytes>,
    committed: BTreeMap<PartitionId, i64>,
}

impl Leader {
    pub fn new() -> Self {
        let mut leader = Leader {
            shard: Shard::new(),
            group: GROUP.into(),
            applications: Arc::default(),
            now_ms: 0,
            proposed: VecDeque::new(),
            open: BTreeSet::new(),
            plant: None,
            kind: Coordinator::new(2),
            replies: BTreeMap::new(),
            next_token: 0,
            lost: Vec::new(),
            committed: BTreeMap::new(),
        };
        leader.change_leader(0);
        leader
    }

    fn run(
        &mut self,
        is_leader: bool,
        act: impl FnOnce(&mut Coordinator, &mut ShardSite<MemoryStorage>, &mut Context<Output>),
    ) {
        let now = Now { monotonic_ms: self.now_ms, wall_us: 0 };
        let mut context =
            Context { now, is_leader, is_established: is_leader, proposals: Vec::new(), outputs: Vec::new() };
        act(&mut self.kind, &mut self.shard.state, &mut context);
        self.proposed.extend(context.proposals);
        for output in context.outputs {
            let Output::Group { token, answer } = output else { panic!("{output:?}") };
            for _ in 0..1 + u8::from(self.plant == Some(Plant::AnswersTwice)) {
                assert!(self.open.remove(&token), "a request is answered twice");
            }
            self.replies.insert(token, answer);
        }
    }

    /// Sends a request, and returns its token.
    pub fn send(&mut self, call: GroupCall) -> u64 {
        self.next_token += 1;
        self.open.insert(self.next_token);
        let request = GroupRequest { group: self.group.clone(), call };
        let input = match self.applications.owner(Resource::Group, &self.group).cloned() {
            Some(owner) => Input::OwnedGroup { token: self.next_token, request, owner },
            None => Input::Group { token: self.next_token, request },
        };
        self.run(true, |kind, state, context| kind.step(state, input, context));
        self.next_token
    }

    pub fn reply(&mut self, token: u64) -> Option<Reply> {
        self.replies.remove(&token)
    }

    /// Sends a request, applies all proposals, and returns the answer that must have come by then.
    pub fn call(&mut self, call: GroupCall) -> Reply {
        let token = self.send(call);
        self.apply_all();
        self.reply(token).expect("an answer")
    }

    pub fn describe(&mut self) -> (GroupState, GroupRecord) {
        let token = self.send(GroupCall::Describe);
        match self.reply(token) {
            Some(Ok(GroupAnswer::Described { state, group })) => (state, group),
            reply => panic!("{reply:?}"),
        }
    }

    fn apply(&mut self, entry: Bytes, is_leader: bool) {
        let proposal = Coordinator::decode(entry, 7).unwrap();
        if let Entry::Proposal(Proposal { command: Command::SetOffsets { offsets, .. }, .. }) = &proposal {
            for (id, offset) in offsets.iter().filter_map(|(id, it)| Some((*id, it.as_ref()?.offset))) {
                let before = self.committed.insert(id, offset);
                assert!(before <= Some(offset), "a commit of generation {offset} lands after a newer one");
            }
        }
        let index = self.shard.applied + 1;
        self.run(is_leader, |kind, state, context| kind.apply(state, index, proposal, context));
        self.shard.finish_entry();
    }

    pub fn apply_all(&mut self) {
        while self.plant == Some(Plant::DropsAllProposals) && !self.proposed.is_empty() {
            self.drop_last();
        }
        while let Some(entry) = self.proposed.pop_front() {
            self.apply(entry, true);
        }
    }

    /// Drops the newest proposal, as an overloaded orderer does.
    pub fn drop_last(&mut self) {
        if let Some(entry) =
            self.proposed.pop_back().filter(|_| self.plant != Some(Plant::HidesDroppedProposals))
        {
            self.kind.on_dropped(&self.shard.state, entry);
        }
    }

    /// Fails over to another replica, whose log has only the first `kept` of the unapplied proposals.
    pub fn change_leader(&mut self, kept: usize) {
        self.run(false, |kind, state, context| kind.on_role(state, context));
        assert!(self.open.is_empty(), "a request is never answered");
        let mut entries = Vec::from(std::mem::take(&mut self.proposed));
        let lost = entries.split_off(kept.min(entries.len()));
        if self.plant == Some(Plant::CommitsForDeposedLeaders) {
            entries.append(&mut self.lost);
        }
        self.lost = lost;
        entries.into_iter().for_each(|entry| self.apply(entry, false));
        self.shard = self.shard.restored();
        self.shard.finish_entry();
        self.kind = Coordinator::new(2);
        self.run(true, |kind, state, context| kind.on_role(state, context));
    }

    /// Advances time. Like the real machine, this ticks the `ShardKind` only while that is active.
    pub fn pass(&mut self, ms: u64) {
        for _ in 0..ms / TICK_MS {
            self.now_ms += TICK_MS;
            if self.is_active() {
                self.run(true, |kind, state, context| kind.tick(state, context));
            }
        }
    }

    pub fn is_active(&self) -> bool {
        self.kind.is_active(&self.shard.state)
    }
}

/// Returns the join request of a consumer that supports the protocol `range`. It gets `new_id` if it has no
/// id.
pub fn join(identity: &Identity, new_id: &str) -> Join {
    let member = Member {
        identity: identity.clone(),
        session_timeout_ms: SESSION_MS as u32,
        rebalance_timeout_ms: REBALANCE_MS as u32,
        // A subscription to the topic `t`.
        protocols: vec![("range".into(), Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t"))],
        ..Member::default()
    };
    Join { member, protocol_type: "consumer".into(), new_id: new_id.into(), needs_known_id: false }
}

pub fn sync(identity: &Identity, generation: i32, assignments: Vec<(String, Bytes)>) -> GroupCall {
    let identity = identity.clone();
    GroupCall::Sync(Sync { identity, generation, protocol_type: None, protocol: None, assignments })
}

pub fn heartbeat(identity: &Identity, generation: i32) -> GroupCall {
    GroupCall::Heartbeat { identity: identity.clone(), generation }
}

pub fn commit(identity: &Identity, generation: i32, partitions: &[u8]) -> GroupCall {
    let offset = Offset { offset: generation.into(), ..Offset::default() };
    let offsets = partitions.iter().map(|index| (partition(1, (*index).into()), offset.clone())).collect();
    GroupCall::Commit { identity: identity.clone(), generation, offsets }
}
