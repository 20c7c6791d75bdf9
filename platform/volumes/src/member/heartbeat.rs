//! Finds members that are up but do not serve blocks, and sends hints to those that an upload has skipped.
//!
//! The member's failure detector says who is up. But blocks have threads, connections and perhaps a disk of
//! their own. Members therefore send each other a heartbeat twice a second, over the same path as requests.
//! A healthy member for which there are no recent requests and no hints gets one only every five seconds.
//!
//! | a member is | if | and then |
//! |---|---|---|
//! | slow | it has not stored a block one second after a majority has, or its disk stalls or fails | uploads skip it if they can |
//! | suspected | a heartbeat has had no answer for a second | it also counts as slow; reads and commands go to it last |
//! | hung | a heartbeat has had no answer for five seconds | moves and operator commands treat it as dead |
//!
//! A suspicion can be false. So a suspicion never makes a client's request fail, and never causes anything to
//! be removed.
//!
//! A heartbeat also carries *hints*, as in Dynamo's hinted handoff. A hint tells the receiver that it has
//! missed blocks, and names their owner. Unsent hints are lost when the sender's process ends. That does no
//! harm: its connections then close, which makes the other members check all owners for missing blocks.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::future::poll_fn;

use quorate_directory::levels;

use super::volumes::Volumes;
use crate::error::Error;
use crate::host::{Severity, Task};
use crate::message::{Request, Response};
use crate::tasks::within;

const HEARTBEAT_MS: u64 = 500;
const IDLE_HEARTBEAT_MS: u64 = 5_000;

/// A member counts as idle when there has been no request for it for this long.
const IDLE_AFTER_MS: u64 = 15_000;

const SUSPECTED_MS: u64 = 1_000;
const HUNG_MS: u64 = 5_000;

impl Volumes {
    pub(super) async fn run_heartbeats(self) {
        self.wait(|state| &mut state.first_volumes, None).await;
        // The unanswered heartbeats by member, each with the time at which it was sent.
        let mut unanswered: BTreeMap<u64, (u64, Task<'static, ()>)> = BTreeMap::new();
        loop {
            let (now, members) = (self.now_ms(), self.host.members());
            let is_up = |member: &u64| members.get(*member).is_some() && self.is_up(*member);
            self.state(|state| state.peers.retain(|member, _| members.get(*member).is_some()));
            unanswered.retain(|member, _| is_up(member));
            for member in members.iter().map(|member| member.id) {
                match unanswered.get(&member) {
                    Some((sent_ms, _)) if now >= sent_ms + SUSPECTED_MS => self.suspect(member, *sent_ms),
                    Some(_) => {}
                    None if is_up(&member) && !self.is_heartbeat_due(member, now) => {}
                    None if is_up(&member) => {
                        unanswered.insert(member, (now, Box::pin(self.clone().heartbeat(member))));
                    }
                    None => self.with_peer(member, |peer| {
                        (peer.silent_since_ms, peer.used_ms, peer.is_slow) = (None, None, false)
                    }),
                }
            }
            let mut pause = self.host.next_period(HEARTBEAT_MS);
            poll_fn(|context| {
                unanswered.retain(|_, (_, heartbeat)| heartbeat.as_mut().poll(context).is_pending());
                pause.as_mut().poll(context)
            })
            .await;
        }
    }

    fn is_heartbeat_due(&self, member: u64, now_ms: u64) -> bool {
        self.is_slow(member)
            || self.with_peer(member, |peer| {
                now_ms < *peer.used_ms.get_or_insert(now_ms) + IDLE_AFTER_MS
                    || now_ms >= peer.confirmed_ms + IDLE_HEARTBEAT_MS
                    || peer.has_hints()
            })
    }

    /// Records that there is a request for a member, which therefore gets frequent heartbeats.
    pub(super) fn note_request(&self, member: u64) {
        let now = self.now_ms();
        self.with_peer(member, |peer| peer.used_ms = Some(now));
    }

    async fn heartbeat(self, member: u64) {
        let now = self.now_ms();
        let missed: Vec<u32> = self.with_peer(member, |peer| {
            peer.hints
                .extend(peer.hints_due.extract_if(.., |_, due_ms| *due_ms <= now).map(|(owner, _)| owner));
            peer.hints_sent.append(&mut peer.hints);
            peer.hints_sent.iter().copied().collect()
        });
        let request = match (self.host.level() >= levels::VOLUME_HEARTBEATS, missed.is_empty()) {
            (true, _) => Request::Heartbeat { missed },
            (false, true) => Request::Report,
            (false, false) => Request::Repair,
        };
        let is_slow = match self.host.call(member, request).await {
            Ok(Response::Health(health)) => health.is_stalled || health.disk_failure.is_some(),
            Ok(_) => false,
            Err(_) => return,
        };
        let was_suspected = self.with_peer(member, |peer| {
            peer.hints_sent.clear();
            peer.confirmed_ms = now;
            peer.is_slow = is_slow;
            peer.silent_since_ms.take().is_some()
        });
        if was_suspected {
            let name = self.name_of(member);
            self.host.log(Severity::Info, format_args!("member {name} answers requests for blocks again"));
        }
    }

    fn suspect(&self, member: u64, since_ms: u64) {
        if !self.is_suspected(member) {
            self.with_peer(member, |peer| peer.silent_since_ms = Some(since_ms));
            let message = "is connected but does not answer: blocks are read and written without it";
            self.host.log(Severity::Warning, format_args!("member {} {message}", self.name_of(member)));
        }
    }

    fn silent_since_ms(&self, member: u64) -> Option<u64> {
        self.state(|state| state.peers.get(&member)?.silent_since_ms)
    }

    /// Returns true if a member has not answered a heartbeat for a second. Requests should go to it last.
    pub fn is_suspected(&self, member: u64) -> bool {
        self.silent_since_ms(member).is_some()
    }

    pub(super) fn is_slow(&self, member: u64) -> bool {
        self.state(|state| {
            state.peers.get(&member).is_some_and(|peer| peer.is_slow || peer.silent_since_ms.is_some())
        })
    }

    /// Returns true if a member is connected and does not hang.
    pub(super) fn is_alive(&self, member: u64) -> bool {
        self.is_up(member) && self.silent_since_ms(member).is_none_or(|since| self.now_ms() < since + HUNG_MS)
    }

    /// Waits for the answer to a request that may be repeated elsewhere. Fails with [`Error::OutcomeUnknown`]
    /// as soon as the member is suspected of hanging. If the member was already suspected before the call,
    /// the function keeps waiting, because a caller asks such a member only as a last resort.
    pub async fn unless_suspected<T, E: From<Error>>(
        &self,
        member: u64,
        call: Task<'static, Result<T, E>>,
    ) -> Result<T, E> {
        if member == self.host.member() || self.is_suspected(member) {
            return call.await;
        }
        let suspicion = async {
            while !self.is_suspected(member) {
                self.host.sleep(HEARTBEAT_MS / 2).await;
                // Only a late answer counts, so that periodic queries do not keep heartbeats frequent.
                self.note_request(member);
            }
        };
        within(call, suspicion).await.unwrap_or_else(|| Err(Error::OutcomeUnknown.into()))
    }
}
