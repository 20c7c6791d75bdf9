//! The paths whose downloads were cut after bytes that must not be completed.
//!
//! A client that resumes would append the rest and keep a wrong file, so its range is refused. The node does
//! that for cached files; this also covers relayed ones, and those whose identity has changed since.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use super::reply::Refusal;
use crate::web::range;

const MEMORY: Duration = Duration::from_secs(600);
const MAX_PATHS: usize = 4096;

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
        Refusal::new(StatusCode::BAD_GATEWAY, why)
    }
}

/// Hashes of paths, the oldest first.
#[derive(Default)]
pub struct Suspects(Mutex<VecDeque<([u8; 32], Fault, Instant)>>);

impl Suspects {
    pub fn add(&self, path: &str, fault: Fault) -> Refusal {
        let path: [u8; 32] = Sha256::digest(path).into();
        let mut suspects = self.0.lock();
        suspects.retain(|known| (known.0, known.1) != (path, fault));
        if suspects.len() == MAX_PATHS {
            suspects.pop_front();
        }
        suspects.push_back((path, fault, Instant::now()));
        fault.refusal()
    }

    /// Decides whether a request may get less than the whole file.
    pub fn allow_part(&self, path: &str, request: &HeaderMap) -> Result<(), Refusal> {
        let path: [u8; 32] = Sha256::digest(path).into();
        for (_, fault, since) in self.0.lock().iter().filter(|(known, ..)| *known == path) {
            if since.elapsed() < MEMORY && (*fault == Fault::WrongDigest || range::resumes_blindly(request)) {
                return Err(fault.refusal());
            }
        }
        Ok(())
    }
}
