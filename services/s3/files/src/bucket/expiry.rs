//! Deletes the versions and uploads that have expired under the lifecycle rules.
//!
//! An expiry command contains only a list of candidates for deletion, and a time. Its proposer has checked
//! that the clocks of a majority of the members have reached that time. A candidate is deleted only if it is
//! *due* (has expired) at that time, judged by the rules, tags and versions that the bucket has *when the
//! command is applied*. Other candidates, and locked versions, are skipped without an error.

use alloc::vec::Vec;

use super::change::{Change, View};
use super::keys;
use crate::command::{Candidate, Condition};
use crate::error::Error;
use crate::lifecycle::{Rank, Rule, is_upload_due};
use crate::lock::Clearance;
use crate::object::{Object, Summary, Upload};

impl Change<'_> {
    pub fn expire_upload(&mut self, name: &str, id: u64, now_ms: u64) -> Result<(), Error> {
        if let Some(upload) = self.get::<Upload>(&keys::upload(name.as_bytes(), id))?
            && is_upload_due(&self.before.rules()?, name, upload.began_ms, now_ms)
        {
            self.end_upload(name, id)?;
        }
        Ok(())
    }

    /// Deletes the candidate object versions that are due to expire. Each is checked against the state before
    /// the command.
    pub fn expire_versions(&mut self, candidates: Vec<Candidate>, now_ms: u64) -> Result<(), Error> {
        let rules = self.before.rules()?;
        let clearance = Clearance { reached_ms: now_ms, bypasses_governance: false };
        let expire = |change: &mut Self, candidate: Candidate| {
            let name = candidate.key.as_bytes();
            match change.before.due(&rules, &candidate, now_ms)? {
                // This command has already changed the record. Either the command lists the candidate twice,
                // or the candidate is S3's null version and a new delete marker has replaced it.
                Some((key, _)) if change.is_written(&key) => {}
                Some((key, _)) if key == keys::latest(name) => {
                    _ = change.write(name, None, &Condition::Always)?
                }
                // Erasing the record is enough. It is a noncurrent version, or a delete marker without older
                // versions, so no other version has to become the latest.
                Some(stored) => match change.erase(name, stored, clearance) {
                    Err(Error::Locked) => {}
                    result => result?,
                },
                None => {}
            }
            Ok(())
        };
        self.each(candidates, expire).map(drop)
    }
}

impl View<'_> {
    pub fn rules(&self) -> Result<Vec<Rule>, Error> {
        Ok(self.get(keys::LIFECYCLE)?.unwrap_or_default())
    }

    /// If the candidate version is due to expire, returns the key of its record in the store, and the record
    /// itself.
    fn due(
        &self,
        rules: &[Rule],
        candidate: &Candidate,
        now_ms: u64,
    ) -> Result<Option<(Vec<u8>, Object)>, Error> {
        let Some((key, _)) = self.with_sequence(candidate.key.as_bytes(), candidate.sequence)? else {
            return Ok(None);
        };
        let Some(rank) = self.rank(candidate, &key)? else { return Ok(None) };
        let object: Object = self.get(&key)?.ok_or(Error::Damaged)?;
        let is_due = |rule: &Rule| {
            rule.is_due(&candidate.key, &object.summary, rank, now_ms)
                && rule.is_for_tags(&object.attributes.tags)
        };
        Ok(rules.iter().any(is_due).then_some((key, object)))
    }

    fn with_sequence(&self, name: &[u8], sequence: u64) -> Result<Option<(Vec<u8>, Summary)>, Error> {
        for key in [keys::noncurrent(name, sequence), keys::latest(name)] {
            if let Some(summary) = self.get::<Summary>(&key)?.filter(|it| it.sequence == sequence) {
                return Ok(Some((key, summary)));
            }
        }
        Ok(None)
    }

    /// Returns the rank of the candidate for expiry, that is, its position among the versions of its object.
    /// The candidate is stored at `key`. Returns `None` if the position has changed since the candidate was
    /// listed: either it is no longer the latest version, or the next newer version is gone.
    fn rank(&self, candidate: &Candidate, key: &[u8]) -> Result<Option<Rank>, Error> {
        let name = candidate.key.as_bytes();
        let (latest, prefix) = (keys::latest(name), keys::of_name(keys::NONCURRENT, name));
        let has_object = self.get::<Summary>(&latest)?.is_some();
        let Some(successor) = candidate.successor else {
            let others = self.keys(&prefix, &prefix, 2);
            let is_latest =
                if has_object { key == latest } else { others.first().is_some_and(|it| it == key) };
            let is_only = others.len() + usize::from(has_object) == 1;
            return Ok(is_latest.then_some(Rank::Latest { is_only }));
        };
        let successor = self.with_sequence(name, successor)?;
        Ok(successor.filter(|(_, newer)| newer.sequence > candidate.sequence).map(|(_, newer)| {
            // Count the newer noncurrent versions. If the latest version is a delete marker, it is stored
            // among them, so subtract it.
            let count = self.count_present(&prefix, key).saturating_sub(u64::from(!has_object));
            let newer_noncurrent = u32::try_from(count).unwrap_or(u32::MAX);
            Rank::Noncurrent { since_ms: newer.modified_ms, newer_noncurrent }
        }))
    }
}
