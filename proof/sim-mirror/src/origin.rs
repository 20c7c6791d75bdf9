//! The server from which the files come.

use std::collections::{BTreeMap, BTreeSet};

use quorate_mirror::{Failure, File, FileId, Piece};
use quorate_sim_base::base::env::Env;
use quorate_sim_base::plant::{Plant, is_planted};

use crate::count;
use crate::disk::Content;

/// What the origin has under one path.
pub struct Object {
    pub has_digest: bool,
    /// The current version is the last one.
    pub versions: Vec<File>,
}

/// What a probe has allowed: this client may read this version of an object.
#[derive(Clone, Copy, Debug)]
pub struct Grant {
    pub client: usize,
    pub object: usize,
    pub file: File,
}

#[derive(Default)]
pub struct Origin {
    pub objects: Vec<Object>,
    pub throttles_until: u64,
    pub forges_until: u64,
    /// For each client, the time until which its token is refused.
    pub revoked_until: BTreeMap<usize, u64>,
    /// The files of which wrong bytes have been sent.
    pub forged: BTreeSet<FileId>,
    /// Whether it is a violation if a piece is fetched again.
    pub expects_one_fetch: bool,
    fetched: BTreeSet<Piece>,
}

impl Origin {
    pub fn publish(&mut self, size: u64, has_digest: bool) {
        let file = File::identified_by(&[&(self.objects.len() as u64).to_le_bytes()], size);
        self.objects.push(Object { has_digest, versions: vec![file] });
    }

    /// Publishes a new version of `object`. It has the same size, so only the ETag tells the two apart.
    pub fn replace(&mut self, object: usize) {
        let old = self.current(object);
        self.objects[object].versions.push(File::identified_by(&[&old.id.0], old.size));
    }

    pub fn current(&self, object: usize) -> File {
        *self.objects[object].versions.last().expect("an object has a version")
    }

    pub fn probe(&self, client: usize, object: usize, now: u64) -> Option<Grant> {
        let is_revoked = self.revoked_until.get(&client).is_some_and(|until| now < *until);
        (!is_revoked).then(|| Grant { client, object, file: self.current(object) })
    }

    /// Answers a request for the range of one piece.
    pub fn fetch(&mut self, grant: Grant, index: u32, env: &mut Env) -> Result<Content, Failure> {
        if env.now < self.throttles_until {
            return Err(match env.random.host.below(3) {
                0 => Failure::Broken,
                1 => Failure::Throttled { retry_after_ms: None },
                _ => Failure::Throttled { retry_after_ms: Some((self.throttles_until - env.now) / 1_000) },
            });
        }
        let file = self.probe(grant.client, grant.object, env.now).ok_or(Failure::Denied)?.file;
        if file != grant.file && !is_planted(Plant::FetchWithoutIfMatch) {
            return Err(Failure::Changed);
        }
        count("pieces from the origin", env);
        if !self.fetched.insert(file.piece(index)) && self.expects_one_fetch {
            let detail = format!("piece {index} of object {} leaves the origin again", grant.object);
            env.checks.fail("FetchedOnce", detail);
        }
        let is_forged = env.now < self.forges_until && self.objects[grant.object].has_digest;
        if is_forged {
            self.forged.insert(file.id);
        }
        Ok(Content { is_forged, ..Content::of(file, index) })
    }
}
