//! Reads the clocks of the cluster's voting members to determine the [cluster's time](crate::clocks), and
//! warns of clocks that are far off.
//!
//! The clocks are read in the background, so a write normally gets its timestamp at once. It has to wait for
//! the clocks to be read only after this member has started or been paused, or after the member's clock has
//! jumped. Below cluster level 6, members cannot read each other's clocks, and each member takes the
//! timestamps of writes from its own clock.

use alloc::vec::Vec;
use core::future::poll_fn;
use core::task::Poll;

use quorate_directory::levels;

use super::volumes::Volumes;
use crate::clocks::{self, Bases, ClusterTime, Finding};
use crate::error::Error;
use crate::host::Severity;
use crate::message::{Request, Response};
use crate::tasks::race;

/// The interval between two readings of the clocks. `SHORT_INTERVAL_MS` applies instead while a clock is far
/// off, or no majority answers.
const INTERVAL_MS: u64 = 10_000;
const SHORT_INTERVAL_MS: u64 = 1_000;

/// The timeout for reading another member's clock. A reading is stale by the network delay of the answer. So
/// the timeout also bounds the error of a reading.
const TIMEOUT_MS: u64 = 4_000;

/// Selects which answers to wait for when reading the members' clocks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    ForAll,
    ForAgreement,
}

impl Volumes {
    /// Returns how far this member's clock is ahead of the cluster's time; negative if it is behind. Returns
    /// `None` until the member has read the clocks of a majority of the cluster's voting members. It starts
    /// to read them once the directory lists a group and the cluster is at level 6.
    pub fn clock_offset_ms(&self) -> Option<i64> {
        let now = self.host.now();
        self.state(|state| state.clocks.offset_ms(now))
    }

    /// Returns the cluster's time without waiting, or `None` if [`stamp_ms`](Self::stamp_ms) must read the
    /// clocks first. As long as this is called every few seconds, the clocks are read in the background.
    pub fn time(&self) -> Option<ClusterTime> {
        let now = self.host.now();
        self.state(|state| {
            state.clocks.is_wanted = true;
            state.clocks.time(now)
        })
    }

    /// Returns the timestamp for a write, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if this member has never heard from a majority of the cluster's voting
    /// members.
    pub async fn stamp_ms(&self) -> Result<u64, Error> {
        if self.host.level() < levels::MAJORITY_CLOCK {
            return Ok(self.wall_ms());
        }
        let known = || {
            let now = self.host.now();
            self.state(|state| state.clocks.stamp_ms(now))
        };
        if let Some(stamp_ms) = known() {
            return Ok(stamp_ms);
        }
        self.read_clocks(Wait::ForAgreement).await;
        known().ok_or(Error::Unavailable)
    }

    /// Returns a Unix time that a majority of the cluster's voting members have already reached by their own
    /// clocks. Each call queries these members, and so needs cluster level 6.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if no majority answers.
    pub async fn reached_ms(&self) -> Result<u64, Error> {
        let (read, voters) = self.read_clocks(Wait::ForAgreement).await;
        let base = clocks::reached(&read, voters).ok_or(Error::Unavailable)?;
        Ok(self.now_ms().saturating_add_signed(base))
    }

    /// Returns a Unix time that may be neither too early nor too late. Each call queries the voting members,
    /// also in a new cluster whose level has not risen yet.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] unless the clocks of a majority agree.
    pub async fn agreed_ms(&self) -> Result<u64, Error> {
        let (read, voters) = self.read_clocks(Wait::ForAll).await;
        let base = clocks::agreed(&read, voters).ok_or(Error::Unavailable)?;
        Ok(self.now_ms().saturating_add_signed(base))
    }

    pub(super) async fn watch_clocks(self) {
        loop {
            let mut interval_ms = INTERVAL_MS;
            // Transactions across keyspaces need the time too, also after this member has been cut off.
            let is_wanted = self.state(|state| core::mem::take(&mut state.clocks.is_wanted))
                || !self.host.directory().is_empty();
            if self.host.level() >= levels::MAJORITY_CLOCK && is_wanted {
                self.read_clocks(Wait::ForAll).await;
                if !self.state(|state| state.clocks.is_calm()) {
                    interval_ms = SHORT_INTERVAL_MS;
                }
            }
            self.host.sleep(interval_ms).await;
        }
    }

    /// Reads the clocks of the cluster's voting members once. Returns the readings, and the number of these
    /// members.
    async fn read_clocks(&self, wait: Wait) -> (Bases, usize) {
        let (own, began) = (self.host.member(), self.host.now());
        let voters: Vec<u64> = self.host.members().quorum_voters().collect();
        let mut read = Bases::from_iter(voters.contains(&own).then(|| (own, clocks::own_base(began))));
        let others = voters.iter().copied().filter(|member| *member != own && self.is_up(*member));
        let mut calls: Vec<_> =
            others.map(|member| (member, self.host.call(member, Request::Clock))).collect();
        let answered = poll_fn(|context| {
            calls.retain_mut(|(member, call)| {
                let Poll::Ready(answer) = call.as_mut().poll(context) else { return true };
                if let Ok(Response::Clock { wall_ms }) = answer {
                    read.insert(*member, clocks::base(wall_ms, self.now_ms()));
                }
                false
            });
            let is_decided = wait == Wait::ForAgreement && clocks::is_decided(&read, voters.len());
            if calls.is_empty() || is_decided { Poll::Ready(()) } else { Poll::Pending }
        });
        race(answered, self.host.sleep(TIMEOUT_MS)).await;
        let ended = self.host.now();
        if clocks::is_interrupted(began, ended, TIMEOUT_MS) {
            return (Bases::new(), voters.len());
        }
        // No other member reads an observer's clock, so it must notice by itself if that is far off.
        let mut judged = read.clone();
        judged.extend(self.host.members().is_observer(own).then(|| (own, clocks::own_base(began))));
        for finding in self.state(|state| state.clocks.record(&voters, &judged, ended)) {
            self.log_finding(finding);
        }
        if let Some(time) = self.state(|state| state.clocks.time(ended)) {
            self.host.on_clocks_read(ended.wall_us.cast_signed().saturating_sub_unsigned(time.reached_us));
        }
        (read, voters.len())
    }

    fn log_finding(&self, finding: Finding) {
        let seconds = |ms: i64| ms.unsigned_abs() / 1000;
        match finding {
            Finding::Jumped { by_ms } => {
                let direction = if by_ms > 0 { "forward" } else { "back" };
                let message =
                    format_args!("this member's clock has jumped {direction} by {} s", seconds(by_ms));
                self.host.log(Severity::Warning, message);
            }
            Finding::FarOff { member, ahead_ms } => {
                let name = self.name_of(member);
                let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
                let message = format_args!(
                    "the clock of member {name} is {} s {direction} the time by which writes are dated: \
                     synchronize the clocks of all members",
                    seconds(ahead_ms)
                );
                self.host.log(Severity::Warning, message);
            }
            Finding::Agrees { member } => {
                let name = self.name_of(member);
                let message = format_args!("the clock of member {name} agrees with the others again");
                self.host.log(Severity::Info, message);
            }
        }
    }
}
