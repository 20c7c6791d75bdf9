//! What the cluster has granted and can withdraw: join tokens, clients' certificates, and its authority.
//!
//! Nothing here is secret, because logs and snapshots outlive a member's right to read them. Tokens and keys
//! are known by their SHA-256, and members hand each other the key of a new authority directly.
//!
//! # Replacing the authority
//!
//! | [`Stage`] | members sign with | members trust |
//! |---|---|---|
//! | `Trusting` | the old authority | both |
//! | `Signing` | the new one | both |
//! | `Retiring` | the new one | the new one |
//!
//! A stage ends once every member has confirmed that its files are at that stage. So two members are at most
//! one stage apart, and each trusts what the other signs, however long it has been down. The first stage also
//! waits for the operator, since only the operator knows when all clients trust the new authority.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use quorate_protocol::layout;

use crate::Directory;

/// A SHA-256.
pub type Fingerprint = Vec<u8>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    /// The valid join tokens. Expired ones stay until the next one is added.
    pub tokens: BTreeMap<Fingerprint, IssuedToken>,
    /// The revoked public keys. A renewed certificate keeps its key, so a serial number would not suffice.
    pub revoked: BTreeMap<Fingerprint, Revocation>,
    pub rotation: Option<Rotation>,
    /// How many of the removed members have left no usable key of the authority behind.
    pub settled_removals: u64,
    pub exposure: Exposure,
}

/// The other secrets that removed members' disks have, and that are still in use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exposure {
    /// How many of the removed members this covers.
    pub removals: u64,
    /// Each is known by a short digest.
    pub secrets: BTreeMap<u64, ExposedSecret>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExposedSecret {
    pub kind: SecretKind,
    /// The name of what has the secret.
    pub name: String,
}

/// The numbers enter the digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretKind {
    Application = 1,
    AccessKey = 2,
    Password = 3,
    CachePassword = 4,
    MasterKey = 5,
    BucketKey = 6,
}

/// Times are in seconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssuedToken {
    pub user: String,
    pub created_seconds: u64,
    pub expires_seconds: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revocation {
    /// The common name in the certificate.
    pub name: String,
    pub revoked_seconds: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Trusting,
    Signing,
    Retiring,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The fingerprint of the new authority's key.
    pub authority: Fingerprint,
    pub stage: Stage,
    /// True once the operator has allowed the first stage to end.
    pub is_finishing: bool,
    /// The members whose files are at this stage.
    pub confirmed: BTreeSet<u64>,
    /// The number of members that had been removed when it began. They never get the new key.
    pub removals: u64,
}

/// A change that does not fit the state is ignored, so each can be repeated, or arrive late.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrustChange {
    AddToken(Fingerprint, IssuedToken),
    RevokeTokens(Vec<Fingerprint>),
    Revoke(BTreeMap<Fingerprint, Revocation>),
    Reinstate(Fingerprint),
    /// Begins a rotation. It supersedes one in the first stage, whose authority has signed nothing yet.
    Begin {
        authority: Fingerprint,
        removals: u64,
    },
    Finish {
        authority: Fingerprint,
    },
    Confirm {
        authority: Fingerprint,
        stage: Stage,
        member: u64,
    },
    /// Ends this stage.
    Advance {
        authority: Fingerprint,
        stage: Stage,
    },
    /// Records that the disks of this many removed members have been erased.
    Erased {
        removals: u64,
    },
    /// Records the secrets that the disks of this many removed members have.
    Expose {
        removals: u64,
        secrets: BTreeMap<u64, ExposedSecret>,
    },
    /// Records that the secrets with these digests no longer exist.
    Replaced(Vec<u64>),
}

layout!(struct Trust { tokens, revoked, rotation, settled_removals, exposure });
layout!(struct Exposure { removals, secrets });
layout!(struct ExposedSecret { kind, name });
layout!(enum SecretKind "trust: unknown kind of secret" {
    1 => Application, 2 => AccessKey, 3 => Password, 4 => CachePassword, 5 => MasterKey, 6 => BucketKey,
});
layout!(struct IssuedToken { user, created_seconds, expires_seconds });
layout!(struct Revocation { name, revoked_seconds });
layout!(struct Rotation { authority, stage, is_finishing, confirmed, removals });
layout!(enum Stage "rotation: unknown stage" { 1 => Trusting, 2 => Signing, 3 => Retiring });
layout!(enum TrustChange "trust: unknown change" {
    1 => AddToken(fingerprint, token),
    2 => RevokeTokens(fingerprints),
    3 => Revoke(keys),
    4 => Reinstate(key),
    5 => Begin { authority, removals },
    6 => Finish { authority },
    7 => Confirm { authority, stage, member },
    8 => Advance { authority, stage },
    9 => Erased { removals },
    10 => Expose { removals, secrets },
    11 => Replaced(digests),
});

impl Rotation {
    /// Returns the change that ends the current stage, if it is over. `members` includes the learners.
    pub fn next_step(&self, mut members: impl Iterator<Item = u64>) -> Option<TrustChange> {
        let is_over = self.is_finishing && members.all(|member| self.confirmed.contains(&member));
        is_over.then(|| TrustChange::Advance { authority: self.authority.clone(), stage: self.stage })
    }
}

impl Trust {
    pub const MAX_TOKENS: usize = 1_000;
    pub const MAX_REVOKED: usize = 2_000;

    pub(crate) fn change(&mut self, change: &TrustChange) {
        match change {
            TrustChange::AddToken(fingerprint, token) => {
                self.tokens.retain(|_, known| known.expires_seconds > token.created_seconds);
                if self.tokens.len() < Self::MAX_TOKENS {
                    self.tokens.insert(fingerprint.clone(), token.clone());
                }
            }
            TrustChange::RevokeTokens(revoked) => self.tokens.retain(|token, _| !revoked.contains(token)),
            TrustChange::Revoke(keys) => {
                for (key, revocation) in keys {
                    if self.revoked.len() < Self::MAX_REVOKED {
                        self.revoked.entry(key.clone()).or_insert_with(|| revocation.clone());
                    }
                }
            }
            TrustChange::Reinstate(key) => _ = self.revoked.remove(key),
            TrustChange::Begin { authority, removals } => self.begin(authority, *removals),
            TrustChange::Finish { authority } => {
                if let Some(rotation) = self.rotation_at(authority, Stage::Trusting) {
                    rotation.is_finishing = true;
                }
            }
            TrustChange::Confirm { authority, stage, member } => {
                if let Some(rotation) = self.rotation_at(authority, *stage) {
                    rotation.confirmed.insert(*member);
                }
            }
            TrustChange::Advance { authority, stage } => self.advance(authority, *stage),
            TrustChange::Erased { removals } => {
                self.settled_removals = self.settled_removals.max(*removals);
                if *removals >= self.exposure.removals {
                    self.exposure = Exposure { removals: *removals, secrets: BTreeMap::new() };
                }
            }
            TrustChange::Expose { removals, secrets } => {
                if *removals > self.exposure.removals {
                    self.exposure.removals = *removals;
                    self.exposure.secrets.extend(secrets.clone());
                }
            }
            TrustChange::Replaced(digests) => {
                digests.iter().for_each(|it| _ = self.exposure.secrets.remove(it))
            }
        }
    }

    fn rotation_at(&mut self, authority: &Fingerprint, stage: Stage) -> Option<&mut Rotation> {
        self.rotation.as_mut().filter(|it| it.authority == *authority && it.stage == stage)
    }

    fn begin(&mut self, authority: &Fingerprint, removals: u64) {
        if self.rotation.as_ref().is_none_or(|it| it.stage == Stage::Trusting && it.authority != *authority) {
            self.rotation = Some(Rotation {
                authority: authority.clone(),
                stage: Stage::Trusting,
                is_finishing: false,
                confirmed: BTreeSet::new(),
                removals,
            });
        }
    }

    fn advance(&mut self, authority: &Fingerprint, stage: Stage) {
        let Some(rotation) = self.rotation_at(authority, stage) else { return };
        rotation.confirmed.clear();
        match stage {
            Stage::Trusting => rotation.stage = Stage::Signing,
            Stage::Signing => rotation.stage = Stage::Retiring,
            Stage::Retiring => {
                let removals = rotation.removals;
                self.settled_removals = self.settled_removals.max(removals);
                self.rotation = None;
            }
        }
        // Until the last stage is over, a holder of the old key can act as `root`, and so make tokens.
        self.tokens.clear();
    }
}

impl Directory {
    pub fn trust(&self) -> &Trust {
        &self.trust
    }

    /// Replaces the record, when a stored directory is loaded.
    pub fn set_trust(&mut self, trust: Trust) {
        self.trust = trust;
    }
}

#[cfg(test)]
mod tests;
