//! The paths whose downloads were cut off because the file had changed, or had a wrong digest.
//!
//! A client that resumes such a download would append the rest and keep a wrong file, so its range request is
//! refused. The node's quarantine does that for cached files. This list also covers relayed files, and files
//! whose identity has changed since.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use super::reply::Refusal;
use crate::web::url::Url;
use crate::web::{range, target};

const MEMORY: Duration = Duration::from_secs(600);
const MAX_PATHS: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    WrongDigest,
    Changed,
}

impl Fault {
    /// Returns the key under which this fault is remembered. The query counts for `Changed`, because it may
    /// select another file. That is unlikely for a file with a digest, so `WrongDigest` uses only the path.
    fn key(self, url: &Url) -> [u8; 32] {
        match self {
            Fault::WrongDigest => Sha256::digest(url.path()).into(),
            Fault::Changed => Sha256::digest(target::unsigned(&url.target)).into(),
        }
    }

    pub fn refusal(self) -> Refusal {
        let why = match self {
            Fault::WrongDigest => "the file did not match its digest: download it from its start",
            Fault::Changed => "the file has changed during a download: download it from its start",
        };
        Refusal::new(StatusCode::BAD_GATEWAY, why)
    }
}

/// The paths whose downloads were cut off because the file had changed or had a wrong digest, oldest first.
#[derive(Default)]
pub struct Suspects(Mutex<VecDeque<([u8; 32], Fault, Instant)>>);

impl Suspects {
    pub fn add(&self, url: &Url, fault: Fault) -> Refusal {
        let key = fault.key(url);
        let mut suspects = self.0.lock();
        suspects.retain(|known| (known.0, known.1) != (key, fault));
        if suspects.len() == MAX_PATHS {
            suspects.pop_front();
        }
        suspects.push_back((key, fault, Instant::now()));
        fault.refusal()
    }

    pub fn has(&self, url: &Url, fault: Fault) -> bool {
        let key = fault.key(url);
        self.0.lock().iter().any(|known| (known.0, known.1) == (key, fault) && known.2.elapsed() < MEMORY)
    }

    /// Refuses a range request that may resume a download which was cut off for a wrong digest or a changed
    /// file, since the client would end up with a wrong file.
    pub fn allow_part(&self, url: &Url, request: &HeaderMap, size: u64) -> Result<(), Refusal> {
        if self.has(url, Fault::WrongDigest) {
            Err(Fault::WrongDigest.refusal())
        } else if range::resumes_blindly(request, size) && self.has(url, Fault::Changed) {
            Err(Fault::Changed.refusal())
        } else {
            Ok(())
        }
    }
}
