//! The downloads that were cut because the file had changed, or had a wrong digest.
//!
//! A client that resumes such a download would append the rest and keep a wrong file, so it is refused. Any
//! client can cause an entry, and an entry proves nothing about the file. So it refuses only requests from
//! the same address and program that begin within the bytes that were sent, and ask for all the rest.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use super::reply::{Refusal, Reply};
use crate::origin::Question;
use crate::web::{headers, range, target};

const MEMORY: Duration = Duration::from_secs(600);
const MAX_CUTS: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    WrongDigest,
    Changed,
}

impl Fault {
    pub fn refusal(self) -> Refusal {
        let why = match self {
            Fault::WrongDigest => "the file did not match its digest: download it from its start",
            Fault::Changed => "the file has changed during a download: download it from its start",
        };
        let mut refusal = Refusal::new(StatusCode::BAD_GATEWAY, why);
        refusal.fault = Some(self);
        refusal
    }
}

/// A client and a URL. Credentials are left out, because a client may renew them before it resumes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Key {
    path: [u8; 32],
    target: [u8; 32],
}

impl Key {
    pub fn new(address: IpAddr, asked: &Question) -> Key {
        let program = headers::text(&asked.headers, "user-agent").unwrap_or_default();
        let hash = |text: &str| Sha256::digest(format!("{address} {text} {program}")).into();
        Key { path: hash(asked.url.path()), target: hash(&target::unsigned(&asked.url.target)) }
    }
}

struct Cut {
    key: Key,
    fault: Fault,
    /// The bytes of the file that the client may have got.
    sent: Range<u64>,
    /// Where the answer would have ended.
    end: u64,
    /// The furthest end, within `sent`, of a range that the client has asked for since. A request that begins
    /// there, or names its end, is then the last part of a new download.
    part_end: u64,
    at: Instant,
}

impl Cut {
    /// A query may select another file. That is unlikely for one with a digest, so only its path counts.
    fn concerns(&self, key: Key) -> bool {
        self.key.path == key.path
            && (self.key == key || self.fault == Fault::WrongDigest)
            && self.at.elapsed() < MEMORY
    }
}

/// The oldest comes first.
#[derive(Default)]
pub struct Suspects(Mutex<VecDeque<Cut>>);

impl Suspects {
    /// Returns a mark for [`Suspects::withdraw`].
    pub fn add(&self, key: Key, fault: Fault, reply: &Reply) -> Instant {
        let mut cuts = self.0.lock();
        if cuts.len() == MAX_CUTS {
            cuts.pop_front();
        }
        let at = Instant::now();
        let Range { start, end } = reply.range;
        cuts.push_back(Cut {
            key,
            fault,
            sent: start..start.saturating_add(reply.pushed_bytes),
            end,
            part_end: 0,
            at,
        });
        at
    }

    /// Notes that the bytes of a download have turned out to be right.
    pub fn withdraw(&self, key: Key, mark: Instant) {
        self.0
            .lock()
            .iter_mut()
            .filter(|cut| cut.key == key && cut.at == mark)
            .for_each(|cut| cut.sent = 0..0);
    }

    pub fn has_changed(&self, key: Key) -> bool {
        self.0.lock().iter().any(|cut| cut.concerns(key) && cut.fault == Fault::Changed)
    }

    /// Refuses a request that resumes a download which was cut.
    pub fn admit(&self, key: Key, request: &HeaderMap) -> Result<(), Refusal> {
        let Some(range) = range::requested(request) else { return Ok(()) };
        let names_version = request.contains_key("if-range") || request.contains_key("if-match");
        for cut in self.0.lock().iter_mut().filter(|cut| cut.concerns(key)) {
            let resumes = cut.sent.start < range.start && range.start <= cut.sent.end && range.end >= cut.end;
            let is_part = range.start == cut.part_end || cut.part_end > 0 && range.end < u64::MAX;
            if resumes && !is_part && (cut.fault == Fault::WrongDigest || !names_version) {
                return Err(cut.fault.refusal());
            }
            if range.end <= cut.sent.end {
                cut.part_end = cut.part_end.max(range.end);
            }
        }
        Ok(())
    }
}
