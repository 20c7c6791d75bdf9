//! A cache as this member's clients see it: where its leader is, and which sessions it has here.
//!
//! A replica that leads *claims* the cache, with its round, on all links. Calls go to the claim with the
//! highest round. A claim ends with its link, so a leader is known only while it can be reached, and a member
//! needs no replica to find it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use quorate_cache::{Address, Request};
use quorate_commands::{ClientId, Response, ShardRole};
use quorate_node::groups::GroupId;
use quorate_redis_cluster::{Published, Topology};

use crate::buffers::{Buffers, Usage};
use crate::chains::Chains;
use crate::holders::Holders;
use crate::link::{LOCAL_LINK, Link, Message};
use crate::mailbox::Mailbox;
use crate::pushes::{MIN_SHARED_BYTES, Pushes};
use crate::runner::Runner;
use crate::transit::{Charge, Transit};

/// The buffers of a cache's clients may take as much memory as its data, and this much if the member
/// can spare it.
const MIN_BUFFER_BYTES: u64 = 128 << 20;

/// A client that is owed removed data may pause this long. Meanwhile the leader refuses further large
/// removals, once such clients hold their limit.
const REMOVAL_GRACE_MS: u64 = 60_000;

/// A smaller answer is not counted in its mailbox, since a client has only one at a time.
const SMALL_ANSWER_BYTES: usize = 4 << 10;

/// How to reach a replica: directly if it is on this member, or else over a link.
#[derive(Clone)]
pub enum Target {
    Local(Arc<Runner>),
    Remote(Arc<Link>),
}

impl Target {
    pub fn send(&self, group: GroupId, client: ClientId, attachment: u32, request: Request) {
        match self {
            Target::Local(runner) => runner.submit(Address { link: LOCAL_LINK, client, attachment }, request),
            Target::Remote(link) => link.send(Message::Request { group, client, attachment, request }),
        }
    }
}

/// A member's claim to lead a cache.
#[derive(Clone)]
pub struct Claim {
    pub member: u64,
    pub round: u64,
    pub target: Target,
}

/// A message to a session.
#[derive(Clone)]
pub enum Mail {
    Response {
        group: GroupId,
        attachment: u32,
        response: Response,
        _charge: Option<Arc<Charge>>,
    },
    Leader(Option<Claim>),
    /// The link to the member with the given id is broken.
    Lost(u64),
    /// The replica on the given member has forgotten its clients, and their calls must not be repeated.
    Reset {
        group: GroupId,
        member: u64,
    },
    /// The cache's topology has changed.
    Topology {
        is_sharded: bool,
    },
    /// The outcome of copying the first shard's users, settings and code to the other shards.
    Shared(Result<(), String>),
    /// Whether all members have confirmed the map.
    MapChecked(bool),
    /// The group has been deleted, or the member stops.
    Deleted(GroupId),
    /// Answer the requests that have been read, and then close. Execute no more of them if the client has
    /// yet to take a reply that it is owed.
    Drain,
    /// Close, if the client has been refused for lack of a password.
    LoginDue,
    /// Close at once, or else wind down if a reply is owed.
    Abort,
    /// Close at once in any case, because the member stops.
    Stop,
}

pub struct Route {
    pub group: GroupId,
    /// The number of the thread that drives the replica.
    pub home: usize,
    pub memory_bytes: AtomicU64,
    /// This member's replica is being moved away.
    pub is_leaving: AtomicBool,
    pub holders: Mutex<Holders>,
    /// The last known [`unmet`](quorate_commands::Settings::unmet) of the leader.
    pub unmet_settings: Mutex<String>,
    /// Why the cache's resharding makes no progress, as the leader has last said.
    pub stall: Mutex<String>,
    pub shard_role: Mutex<ShardRole>,
    pub runner: Mutex<Option<Arc<Runner>>>,
    /// Only a first shard has one. It is locked before the tables of `Shared`, and before any `state`.
    pub topology: Mutex<Option<Arc<Topology>>>,
    /// Only that of a first shard is used.
    pub published: Mutex<Published>,
    pub chains: Chains,
    /// The disk of one of the replicas is nearly full.
    pub is_disk_full: AtomicBool,
    /// This cache's part of the member's memory for buffers.
    pub buffer_share: AtomicU64,
    /// All members understand [`Message::Congestion`] and `Answer::is_large_read`.
    pub can_report_congestion: AtomicBool,
    /// True while `State::congested_links` is not empty.
    is_congested: AtomicBool,
    transit_bytes: Arc<AtomicUsize>,
    pushes: Pushes,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    claims: Vec<Claim>,
    predecessor: Option<u64>,
    sessions: BTreeMap<ClientId, Arc<Mailbox<Mail>>>,
    /// The sessions that have been aborted. They still get their answers, which may hold popped elements.
    aborted: BTreeSet<ClientId>,
    /// The large buffers of sessions. Those that may hold removed data have a budget of their own, so that no
    /// client that only reads, adds or subscribes costs a worker its job.
    buffers: Buffers,
    removals: Buffers,
    /// The links, including the local one, behind which `removals` is full.
    congested_links: BTreeSet<u64>,
    is_closed: bool,
}

impl State {
    fn leader(&self) -> Option<Claim> {
        self.claims.iter().max_by_key(|claim| claim.round).cloned()
    }

    fn broadcast(&self, mail: &Mail) {
        self.sessions.values().for_each(|mailbox| mailbox.post(mail.clone()));
    }

    fn abort(&mut self, group: GroupId, client: ClientId) {
        tracing::warn!(group, client, "a cache's client is closed: its buffers are too large");
        self.release(client);
        self.aborted.insert(client);
        self.sessions.get(&client).inspect(|mailbox| mailbox.post(Mail::Abort));
    }

    fn release(&mut self, client: ClientId) {
        self.buffers.set(client, None);
        self.removals.set(client, None);
    }
}

impl Route {
    pub fn new(group: GroupId, home: usize) -> Route {
        Route {
            group,
            home,
            memory_bytes: 0.into(),
            is_leaving: false.into(),
            holders: Mutex::default(),
            unmet_settings: Mutex::default(),
            stall: Mutex::default(),
            shard_role: Mutex::default(),
            runner: Mutex::default(),
            topology: Mutex::default(),
            published: Mutex::default(),
            chains: Chains::default(),
            is_disk_full: false.into(),
            buffer_share: MIN_BUFFER_BYTES.into(),
            can_report_congestion: false.into(),
            is_congested: false.into(),
            transit_bytes: Arc::default(),
            pushes: Pushes::default(),
            state: Mutex::default(),
        }
    }

    pub fn runner(&self) -> Option<Arc<Runner>> {
        self.runner.lock().clone()
    }

    pub fn is_witness(&self, member: u64) -> bool {
        self.holders.lock().is_witness(member)
    }

    /// Returns the member, other than this one, that most recently claimed to lead the cache.
    pub fn predecessor(&self) -> Option<u64> {
        self.state.lock().predecessor
    }

    pub fn has_leader(&self) -> bool {
        !self.state.lock().claims.is_empty()
    }

    pub fn leader(&self) -> Option<Claim> {
        self.state.lock().leader()
    }

    pub fn join(&self, client: ClientId) -> Arc<Mailbox<Mail>> {
        let mailbox = Arc::default();
        self.join_with(client, &mailbox);
        mailbox
    }

    pub fn join_with(&self, client: ClientId, mailbox: &Arc<Mailbox<Mail>>) {
        let mut state = self.state.lock();
        mailbox.post(if state.is_closed { Mail::Deleted(self.group) } else { Mail::Leader(state.leader()) });
        state.sessions.insert(client, Arc::clone(mailbox));
    }

    pub fn has_session(&self, client: ClientId) -> bool {
        self.state.lock().sessions.contains_key(&client)
    }

    pub fn leave(&self, client: ClientId) {
        let mut state = self.state.lock();
        state.release(client);
        state.aborted.remove(&client);
        state.sessions.remove(&client);
    }

    /// Charges the buffers of an aborted session again, because it must keep them.
    pub fn readmit(&self, client: ClientId) {
        self.state.lock().aborted.remove(&client);
    }

    pub fn post(&self, client: ClientId, mail: Mail) {
        if let Some(mailbox) = self.state.lock().sessions.get(&client) {
            mailbox.post(mail);
        }
    }

    /// Posts a response, or aborts its session if too much is in transit.
    pub fn deliver(&self, client: ClientId, attachment: u32, mut response: Response) {
        let size = response.size();
        let is_pushed = matches!(response, Response::Push(_));
        let is_counted = size > SMALL_ANSWER_BYTES || is_pushed;
        let transit = self.transit();
        let mut state = self.state.lock();
        let Some(mailbox) = state.sessions.get(&client) else { return };
        if state.aborted.contains(&client) {
            if is_pushed {
                return;
            }
        } else if is_counted && !transit.admits(size.saturating_mul(mailbox.len() + 1), is_pushed) {
            // The answer precedes the end of the session, which then gives back what it has popped.
            if !is_pushed {
                mailbox.post(Mail::Response { group: self.group, attachment, response, _charge: None });
            }
            return state.abort(self.group, client);
        }
        let charge = match &mut response {
            Response::Push(bytes) if bytes.len() >= MIN_SHARED_BYTES => {
                Some(self.pushes.hold(bytes, transit))
            }
            _ => is_counted.then(|| Arc::new(transit.charge(size))),
        };
        mailbox.post(Mail::Response { group: self.group, attachment, response, _charge: charge });
    }

    pub fn transit(&self) -> Transit<'_> {
        Transit {
            bytes: &self.transit_bytes,
            limit: self.memory_bytes.load(Ordering::Relaxed).max(MIN_BUFFER_BYTES) as usize,
        }
    }

    fn buffer_limit(&self) -> u64 {
        let spare = self.buffer_share.load(Ordering::Relaxed).min(MIN_BUFFER_BYTES);
        self.memory_bytes.load(Ordering::Relaxed).max(spare)
    }

    /// Returns true if the clients of any member have left too much removed data unread.
    pub fn is_congested(&self) -> bool {
        self.is_congested.load(Ordering::Relaxed)
    }

    pub fn set_congested(&self, link: u64, is_congested: bool) {
        self.change_congestion(&mut self.state.lock(), link, is_congested);
    }

    /// Returns true if the link's congestion has changed.
    fn change_congestion(&self, state: &mut State, link: u64, is_congested: bool) -> bool {
        let links = &mut state.congested_links;
        let has_changed = if is_congested { links.insert(link) } else { links.remove(&link) };
        self.is_congested.store(!links.is_empty(), Ordering::Relaxed);
        has_changed
    }

    fn report_congestion(&self, state: &State) {
        let is_congested = state.congested_links.contains(&LOCAL_LINK);
        for claim in state.claims.iter().filter(|_| self.can_report_congestion.load(Ordering::Relaxed)) {
            if let Target::Remote(link) = &claim.target {
                link.send(Message::Congestion { group: self.group, is_congested });
            }
        }
    }

    pub fn broadcast(&self, mail: &Mail) {
        self.state.lock().broadcast(mail);
    }

    /// Records that a member leads in a round, or that it does not lead.
    pub fn set_claim(&self, member: u64, round: Option<u64>, target: Target) {
        let mut state = self.state.lock();
        state.claims.retain(|claim| claim.member != member);
        if round.is_some() && matches!(target, Target::Remote(_)) {
            state.predecessor = Some(member);
        }
        if !state.is_closed {
            state.claims.extend(round.map(|round| Claim { member, round, target }));
            self.report_congestion(&state);
            state.broadcast(&Mail::Leader(state.leader()));
        }
    }

    pub fn claimed_round(&self, member: u64) -> Option<u64> {
        self.state.lock().claims.iter().find(|claim| claim.member == member).map(|claim| claim.round)
    }

    /// Records the state of a session's buffers, and aborts sessions while a budget is exceeded.
    pub fn charge(&self, client: ClientId, usage: Usage, now_ms: u64) {
        let mut state = self.state.lock();
        if state.sessions.contains_key(&client) && !state.aborted.contains(&client) {
            state.buffers.set(client, (!usage.has_removals).then_some(usage));
            state.removals.set(client, usage.has_removals.then_some(usage));
            if !state.congested_links.contains(&LOCAL_LINK) {
                state.removals.protect(client);
            }
        }
        drop(state);
        self.enforce_limits(now_ms);
    }

    /// Aborts sessions while a budget is exceeded, and tells the leader of congestion.
    pub fn enforce_limits(&self, now_ms: u64) {
        let limit = self.buffer_limit();
        // What is in transit when a congestion begins stays below this. Pipelines that only read need not.
        let hard_limit = limit + self.transit().limit as u64;
        let duplicate_bytes = self.pushes.duplicate_bytes() as u64;
        let mut state = self.state.lock();
        while let Some(client) = state
            .buffers
            .victim(limit + duplicate_bytes, 0, now_ms)
            .or_else(|| state.removals.victim(limit, REMOVAL_GRACE_MS, now_ms))
            .or_else(|| state.removals.victim(hard_limit, 0, now_ms))
        {
            state.abort(self.group, client);
        }
        let is_congested = state.removals.has_more_output_than(limit);
        if self.change_congestion(&mut state, LOCAL_LINK, is_congested) {
            self.report_congestion(&state);
        }
    }

    /// Returns the memory of the sessions' large buffers, and of the responses in transit.
    pub fn buffer_bytes(&self) -> u64 {
        let duplicate_bytes = self.pushes.duplicate_bytes() as u64;
        let state = self.state.lock();
        let transit_bytes = self.transit_bytes.load(Ordering::Relaxed) as u64;
        state.buffers.bytes().saturating_sub(duplicate_bytes) + state.removals.bytes() + transit_bytes
    }

    /// Aborts all present and future sessions.
    pub fn close(&self) {
        let closed = State { is_closed: true, ..State::default() };
        let before = std::mem::replace(&mut *self.state.lock(), closed);
        before.broadcast(&Mail::Deleted(self.group));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last(mailbox: &Mailbox<Mail>) -> Option<Mail> {
        let mut mail = Vec::new();
        mailbox.take(&mut mail);
        mail.pop()
    }

    #[test]
    fn the_claim_with_the_highest_round_leads() {
        let route = Route::new(1, 0);
        let mailbox = route.join(1);
        let leaders = [(7, Some(2)), (8, Some(1)), (7, None), (8, None)].map(|(member, round)| {
            route.set_claim(member, round, Target::Remote(Arc::default()));
            let Some(Mail::Leader(claim)) = last(&mailbox) else { panic!("no mail about the leader") };
            claim.map(|claim| claim.member)
        });
        assert_eq!(leaders, [Some(7), Some(7), Some(8), None]);
    }

    const NOW_MS: u64 = 100_000;

    fn output(mebibytes: u64, stalled_ms: u64) -> Usage {
        let bytes = mebibytes << 20;
        Usage { bytes, output_bytes: bytes, progress_ms: Some(NOW_MS - stalled_ms), ..Usage::default() }
    }

    /// Charges one client for each usage, and returns those that are aborted.
    fn aborted(usages: &[Usage]) -> Vec<usize> {
        let route = Route::new(1, 0);
        let mailboxes = Vec::from_iter((0..usages.len() as u64).map(|client| route.join(client)));
        (0..).zip(usages).for_each(|(client, usage)| route.charge(client, *usage, NOW_MS));
        (0..usages.len()).filter(|at| matches!(last(&mailboxes[*at]), Some(Mail::Abort))).collect()
    }

    #[test]
    fn clients_are_aborted_by_their_size_and_their_time_without_progress() {
        assert_eq!(aborted(&[output(70, 500), output(70, 900), output(100, 0)]), [1]);
        assert_eq!(aborted(&[output(1, 900), Usage { output_bytes: 0, ..output(129, 0) }]), [1]);
        assert_eq!(aborted(&[output(1, 900), output(256, 0)]), [0; 0]);
    }

    #[test]
    fn a_client_that_is_presumed_gone_is_closed_before_larger_ones() {
        let input = |mebibytes| Usage { output_bytes: 0, ..output(mebibytes, 0) };
        assert_eq!(aborted(&[input(10), input(120)]), [1]);
        assert_eq!(aborted(&[Usage { is_presumed_gone: true, ..input(10) }, input(120)]), [0]);
    }

    #[test]
    fn removed_data_compete_only_with_each_other() {
        let popped = |stalled_ms| Usage { has_removals: true, ..output(100, stalled_ms) };
        assert_eq!(aborted(&[popped(900), output(70, 0), output(70, 100), output(70, 0)]), [2]);
        assert_eq!(aborted(&[popped(500), popped(59_000), popped(0)]), [0; 0]);
        assert_eq!(aborted(&[popped(500), popped(61_000), popped(0)]), [1]);
        assert_eq!(aborted(&[popped(500), Usage { is_pinned: true, ..popped(61_000) }, popped(0)]), [0; 0]);
    }

    #[test]
    fn a_paused_worker_keeps_its_job_when_later_pipelines_exceed_the_hard_limit() {
        let removed = |mebibytes, stalled_ms| Usage { has_removals: true, ..output(mebibytes, stalled_ms) };
        let worker = removed(70, 9_000);
        assert_eq!(aborted(&[worker, worker, worker, removed(60, 500), removed(60, 0)]), [3]);
        assert_eq!(aborted(&[worker, Usage { output_bytes: 0, ..removed(260, 0) }]), [1]);
    }

    #[test]
    fn an_answer_passes_although_pushes_have_used_up_the_limit() {
        let route = Route::new(1, 0);
        let mailboxes = [1, 2].map(|client| route.join(client));
        route.deliver(1, 1, Response::Push(vec![0; 129 << 20].into()));
        let answer = quorate_commands::Answer { replies: vec![0; 1 << 20].into(), ..Default::default() };
        route.deliver(2, 1, Response::Answer(answer));
        assert!(matches!(last(&mailboxes[1]), Some(Mail::Response { .. })));
    }

    #[test]
    fn pushes_in_a_mailbox_first_pause_the_cache_and_then_close_their_client() {
        let route = Route::new(1, 0);
        let mailboxes = [1, 2].map(|client| route.join(client));
        let push = || Response::Push(vec![0; 1 << 20].into());
        (0..200).for_each(|_| route.deliver(1, 1, push()));
        route.deliver(2, 1, Response::Push("small".into()));
        assert_eq!(route.transit().room(), 0);
        assert_eq!(mailboxes.map(|it| matches!(last(&it), Some(Mail::Abort))), [true, false]);
        assert_eq!(route.transit().room() as u64, MIN_BUFFER_BYTES / 2);
    }

    #[test]
    fn a_shared_push_counts_once_in_mailboxes_and_in_buffers() {
        let route = Route::new(1, 0);
        let mailboxes = Vec::from_iter((0..200).map(|client| route.join(client)));
        let push = Response::Push(vec![0; 1 << 20].into());
        (0..200).for_each(|client| route.deliver(client, 1, push.clone()));
        (0..200).for_each(|client| route.charge(client, output(1, 0), 0));
        assert!(mailboxes.iter().all(|it| matches!(last(it), Some(Mail::Response { .. }))));
        assert_eq!(route.pushes.duplicate_bytes(), 0);
    }
}
