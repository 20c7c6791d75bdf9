//! A cache as this member's clients see it: where its leader is, and which sessions it has here.
//!
//! A replica that leads *claims* the cache, with its round, on all links. Calls go to the claim with the
//! highest round. A claim ends with its link, so a leader is known only while it can be reached, and a member
//! needs no replica to find it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use quorate_commands::{ClientId, Response};
use quorate_node::groups::GroupId;

use crate::holders::Holders;
use crate::link::Link;
use crate::mailbox::Mailbox;
use crate::pushes::{MIN_SHARED_BYTES, Pushes};
use crate::runner::Runner;
use crate::transit::{Charge, Transit};

/// The buffers of a cache's clients may take as much memory as its data, and at least this much.
const MIN_BUFFER_BYTES: u64 = 128 << 20;

/// A smaller answer is not counted in its mailbox, since a client has only one at a time.
const SMALL_ANSWER_BYTES: usize = 4 << 10;

/// How to reach a replica: directly if it is on this member, or else over a link.
#[derive(Clone)]
pub enum Target {
    Local(Arc<Runner>),
    Remote(Arc<Link>),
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
        attachment: u32,
        response: Response,
        _charge: Option<Arc<Charge>>,
    },
    Leader(Option<Claim>),
    /// The link to the member with the given id is broken.
    Lost(u64),
    /// The replica on the given member has forgotten its clients, and their calls must not be repeated.
    Reset(u64),
    /// Answer the requests that have been read, and then close.
    Drain,
    /// Close, if the client has been refused for lack of a password.
    LoginDue,
    /// Close at once.
    Abort,
}

pub struct Route {
    pub group: GroupId,
    /// The number of the thread that drives the replica.
    pub home: usize,
    pub memory_bytes: AtomicU64,
    /// This member's replica is being moved away.
    pub is_leaving: AtomicBool,
    pub holders: Mutex<Holders>,
    pub runner: Mutex<Option<Arc<Runner>>>,
    /// The disk of one of the replicas is nearly full.
    pub is_disk_full: AtomicBool,
    transit_bytes: Arc<AtomicUsize>,
    pushes: Pushes,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    claims: Vec<Claim>,
    predecessor: Option<u64>,
    sessions: BTreeMap<ClientId, Arc<Mailbox<Mail>>>,
    /// The sizes of the sessions' large buffers, and their sum.
    charges: BTreeMap<ClientId, u64>,
    charged_bytes: u64,
    is_closed: bool,
}

impl State {
    fn leader(&self) -> Mail {
        Mail::Leader(self.claims.iter().max_by_key(|claim| claim.round).cloned())
    }

    fn broadcast(&self, mail: &Mail) {
        self.sessions.values().for_each(|mailbox| mailbox.post(mail.clone()));
    }

    fn abort(&mut self, group: GroupId, client: ClientId) {
        tracing::warn!(group, client, "a cache's client is closed: its buffers are too large");
        self.remove(client).inspect(|mailbox| mailbox.post(Mail::Abort));
    }

    fn remove(&mut self, client: ClientId) -> Option<Arc<Mailbox<Mail>>> {
        self.charged_bytes -= self.charges.remove(&client).unwrap_or(0);
        self.sessions.remove(&client)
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
            runner: Mutex::default(),
            is_disk_full: false.into(),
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

    pub fn join(&self, client: ClientId) -> Arc<Mailbox<Mail>> {
        let mailbox = Arc::new(Mailbox::default());
        let mut state = self.state.lock();
        mailbox.post(if state.is_closed { Mail::Abort } else { state.leader() });
        state.sessions.insert(client, Arc::clone(&mailbox));
        mailbox
    }

    pub fn leave(&self, client: ClientId) {
        self.state.lock().remove(client);
    }

    pub fn post(&self, client: ClientId, mail: Mail) {
        if let Some(mailbox) = self.state.lock().sessions.get(&client) {
            mailbox.post(mail);
        }
    }

    /// Posts a response, or aborts its session if too much is in transit.
    pub fn deliver(&self, client: ClientId, attachment: u32, mut response: Response) {
        let size = response.size();
        let is_counted = size > SMALL_ANSWER_BYTES || matches!(response, Response::Push(_));
        let transit = self.transit();
        let mut state = self.state.lock();
        let Some(mailbox) = state.sessions.get(&client) else { return };
        if is_counted && !transit.admits(size.saturating_mul(mailbox.len() + 1)) {
            return state.abort(self.group, client);
        }
        let charge = match &mut response {
            Response::Push(bytes) if bytes.len() >= MIN_SHARED_BYTES => {
                Some(self.pushes.hold(bytes, transit))
            }
            _ => is_counted.then(|| Arc::new(transit.charge(size))),
        };
        mailbox.post(Mail::Response { attachment, response, _charge: charge });
    }

    pub fn transit(&self) -> Transit<'_> {
        Transit { bytes: &self.transit_bytes, limit: self.buffer_limit() as usize }
    }

    fn buffer_limit(&self) -> u64 {
        self.memory_bytes.load(Ordering::Relaxed).max(MIN_BUFFER_BYTES)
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
            state.broadcast(&state.leader());
        }
    }

    pub fn claimed_round(&self, member: u64) -> Option<u64> {
        self.state.lock().claims.iter().find(|claim| claim.member == member).map(|claim| claim.round)
    }

    /// Records the size of a session's buffers. While the total of all sessions exceeds the limit, the
    /// session with the largest buffers is aborted.
    pub fn charge(&self, client: ClientId, bytes: u64) {
        let limit = self.buffer_limit() + self.pushes.duplicate_bytes() as u64;
        let mut state = self.state.lock();
        if state.sessions.contains_key(&client) {
            let before = state.charges.insert(client, bytes).unwrap_or(0);
            state.charged_bytes = state.charged_bytes - before + bytes;
        }
        while state.charged_bytes > limit
            && let Some((&client, _)) = state.charges.iter().max_by_key(|(_, bytes)| **bytes)
        {
            state.abort(self.group, client);
        }
    }

    /// Aborts all present and future sessions.
    pub fn close(&self) {
        let closed = State { is_closed: true, ..State::default() };
        let before = std::mem::replace(&mut *self.state.lock(), closed);
        before.broadcast(&Mail::Abort);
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

    #[test]
    fn only_the_client_with_the_largest_buffers_is_aborted() {
        let route = Route::new(1, 0);
        let mailboxes = [1, 2].map(|client| route.join(client));
        route.charge(1, MIN_BUFFER_BYTES);
        route.charge(2, 1);
        route.charge(1, 1);
        route.charge(2, MIN_BUFFER_BYTES);
        assert_eq!(mailboxes.map(|it| matches!(last(&it), Some(Mail::Abort))), [true, false]);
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
        (0..200).for_each(|client| route.charge(client, 1 << 20));
        assert!(mailboxes.iter().all(|it| matches!(last(it), Some(Mail::Response { .. }))));
        assert_eq!(route.pushes.duplicate_bytes(), 0);
    }
}
