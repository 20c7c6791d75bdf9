//! How a member finds its identity: its own id and the cluster's.
//!
//! A member that has run before reads its identity from its log, and the flags for an initial cluster are
//! ignored, as in etcd. Otherwise there are three ways:
//!
//! - *A new cluster* (`--initial-cluster-state=new`): the ids are computed from the flags. An initial member
//!   that has lost its data directory must not start afresh, because it has forgotten its votes. So it asks
//!   the others whether they have seen it before, as etcd does. If the cluster is really new, the others may
//!   not be running yet, so no answer is required.
//! - *Joining* (`existing`): an operator has already added this member to the cluster. The members in
//!   `--initial-cluster` are asked for the member list, and this member finds itself in it by its peer URLs.
//!   It starts empty; a leader sends it the state.
//! - *Replacing* (`--replace-lost-disk`): the peers are asked to replace this member by a new one.
//!
//! Every request to another member has a timeout. If a request fails, nothing has changed on disk.
//!
//! An initial member that has lost its data directory and reaches no other member does start afresh, but with
//! a new [disk](quorate_wire::disks). It votes only once it has met all other founders. The first that knows
//! the former disk refuses it, and it stops.
//!
//! Source: etcd 3.5, `server/etcdserver/bootstrap.go` and `ValidateClusterAndAssignIDs` in
//! `membership/cluster.go`.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_kv::Member;
use quorate_wal::{RealDisk, Wal, WalError};
use quorate_wire::{PeerRequest, PeerResponse, Roster};

use super::error::StartError;
use super::leftovers::exists;
use super::tls;
use quorate_config::{ClusterState, Config, Url, same_urls};
use quorate_node::identity::{Identity, InitialCluster};
use quorate_node::known_disks::KnownDisks;
use quorate_node::known_spans::KnownSpans;
use quorate_node::peers::question;
use quorate_node::peers::stream::PeerTls;

/// The shortest timeout of a question. A longer election timeout replaces it.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeout for a request to replace this member. It is longer than for other requests, because the change
/// must be committed.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a starting member keeps asking the others for a usable list of the cluster's members.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(8);

/// The delay before the other members are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub enum Bootstrap {
    /// Restart with the content of the data directory.
    Restart(Identity),
    /// Start as an initial member.
    NewCluster(InitialCluster),
    /// Start as a member that has been added to a running cluster, with that cluster's list of members.
    Join(Identity, Roster),
}

/// Determines how this member starts: by a restart, as part of a new cluster, or by joining a running one.
///
/// # Errors
/// Fails if the flags do not fit the cluster, or if the other members must be asked and none answers.
pub fn bootstrap(config: &Config, protocol: &str) -> Result<Bootstrap, StartError> {
    let is_lost = || KnownDisks::is_lost(&config.data_dir) || KnownSpans::is_rolled_back(&config.data_dir);
    match identity_in(&config.data_dir, protocol) {
        Ok(Some(_)) if config.replace_lost_disk && is_lost() => {}
        Ok(Some(identity)) => return Ok(Bootstrap::Restart(identity)),
        Ok(None) => {}
        // With `--replace-lost-disk`, a damaged log counts as a lost disk.
        Err(StartError::Log(error)) if config.replace_lost_disk && is_damage(&error) => {}
        Err(error) => return Err(error),
    }
    // Validate the flags of the initial cluster now. The earlier validation skips them if the member seems to
    // have run before, and an interrupted first start gives that impression too.
    config.validate()?;
    if exists(&config.data_dir.join("member"))? {
        return Err(StartError::OfEtcd { directory: config.data_dir.clone() });
    }
    if config.replace_lost_disk {
        return replace_member(config, protocol);
    }
    let peers = Others::new(config, protocol)?;
    match config.initial_cluster_state {
        ClusterState::New => peers.new_cluster(),
        ClusterState::Existing => peers.join(),
    }
}

/// Returns true if a log is damaged so badly that it cannot recover by itself.
pub fn is_damage(error: &WalError) -> bool {
    matches!(error, WalError::Damaged { .. } | WalError::Superblock { .. })
}

/// Returns the identity in a data directory, if there is one.
///
/// # Errors
/// Fails if the directory was written under another consensus protocol, or cannot be read.
pub fn identity_in(directory: &Path, protocol: &str) -> Result<Option<Identity>, StartError> {
    let log = directory.join("wal");
    if !exists(&log)? {
        return Ok(None);
    }
    let Some(found) = Wal::identity(&RealDisk::open(log)?)? else { return Ok(None) };
    if found.protocol != protocol {
        let (directory, ours) = (directory.to_owned(), protocol.to_owned());
        return Err(StartError::WrittenByOther { directory, theirs: found.protocol, ours });
    }
    Ok(Some(Identity { cluster: found.cluster, member: found.node }))
}

/// Fetches the member list from the other members. Used by a member that has its identity but no such list.
///
/// # Errors
/// Fails if no member of its cluster answers.
pub fn roster(config: &Config, protocol: &str, identity: Identity) -> Result<Roster, StartError> {
    let others = Others::new(config, protocol)?;
    others.search(|roster| {
        (roster.cluster == identity.cluster).then(|| roster.clone()).ok_or_else(|| {
            let (theirs, ours) = (roster.cluster, identity.cluster);
            format!("--initial-cluster leads to cluster {theirs:x}, this member belongs to {ours:x}")
        })
    })
}

/// Asks the peers to replace this member by a new one.
///
/// # Errors
/// Fails if no peer replaces the member.
pub fn replace_member(config: &Config, protocol: &str) -> Result<Bootstrap, StartError> {
    Others::new(config, protocol)?.replace_member()
}

/// The other members of the initial cluster.
struct Others<'a> {
    config: &'a Config,
    protocol: &'a str,
    tls: PeerTls,
}

impl<'a> Others<'a> {
    fn new(config: &'a Config, protocol: &'a str) -> Result<Others<'a>, StartError> {
        Ok(Others { config, protocol, tls: tls::for_peers(config)? })
    }

    fn urls(&self) -> Vec<&Url> {
        let others = self.config.initial_cluster.iter().filter(|(name, _)| *name != self.config.name);
        others.flat_map(|(_, urls)| urls).collect()
    }

    /// Returns this member's peer URLs, as the members table lists them. `--initial-advertise-peer-urls` may
    /// spell them differently.
    fn own_urls(&self) -> Vec<String> {
        let own = self.config.initial_cluster.iter().filter(|(name, _)| *name == self.config.name);
        own.flat_map(|(_, urls)| urls).map(ToString::to_string).collect()
    }

    /// Asks all other members at the same time. Returns each answer, or why there is none.
    fn ask_all(&self, ask: &PeerRequest) -> Vec<Result<PeerResponse, String>> {
        let timeout = QUESTION_TIMEOUT.max(Duration::from_millis(self.config.election_timeout_ms));
        std::thread::scope(|scope| {
            let questions: Vec<_> =
                self.urls().into_iter().map(|url| scope.spawn(move || self.ask(url, ask, timeout))).collect();
            questions
                .into_iter()
                .map(|question| question.join().unwrap_or_else(|_| Err("the question failed".into())))
                .collect()
        })
    }

    fn ask(&self, url: &Url, ask: &PeerRequest, timeout: Duration) -> Result<PeerResponse, String> {
        let answer = question::ask(&self.tls, self.protocol, &url.peer_address(), ask, timeout);
        answer.map_err(|error| format!("{url}: {error}"))
    }

    fn rosters(&self) -> (Vec<Roster>, Vec<String>) {
        let (mut rosters, mut errors) = (Vec::new(), Vec::new());
        for answer in self.ask_all(&PeerRequest::Members) {
            match answer {
                Ok(PeerResponse::Members(roster)) if !roster.members.is_empty() => rosters.push(roster),
                Ok(_) => errors.push("a peer knows no members yet".into()),
                Err(error) => errors.push(error),
            }
        }
        // Put the most recent list of members first. That is the list with the most removed members; in a
        // tie, the one with the most members.
        rosters.sort_by_key(|roster| std::cmp::Reverse((roster.removed.len(), roster.members.len())));
        (rosters, errors)
    }

    /// Checks that the others run this member's protocol: they would refuse every connection otherwise.
    fn check_protocol(&self, rosters: &[Roster]) -> Result<(), StartError> {
        match rosters.iter().find(|roster| roster.protocol != self.protocol) {
            Some(other) => Err(StartError::OtherProtocol {
                theirs: other.protocol.clone(),
                ours: self.protocol.to_owned(),
            }),
            None => Ok(()),
        }
    }

    fn new_cluster(&self) -> Result<Bootstrap, StartError> {
        let initial = InitialCluster::of(self.config).expect("a valid configuration lists this member");
        let member = initial.identity.member;
        let (rosters, _) = self.rosters();
        self.check_protocol(&rosters)?;
        let started = |known: &Member| known.id == member && known.is_started();
        let removed = |roster: &Roster| roster.removed.contains(&member);
        let seen = |roster: &Roster| {
            roster.cluster == initial.identity.cluster
                && (roster.members.iter().any(started) || removed(roster))
        };
        if rosters.iter().any(seen) {
            return Err(StartError::Bootstrapped { member, directory: self.config.data_dir.clone() });
        }
        // Refuse to start if the peers belong to another cluster. etcd would continue, with a cluster of its
        // own that the peers ignore.
        match rosters.iter().find(|roster| roster.cluster != initial.identity.cluster) {
            Some(other) => Err(StartError::FoundedAlready { cluster: other.cluster }),
            None => Ok(Bootstrap::NewCluster(initial)),
        }
    }

    /// Asks all members for their list of members, repeatedly, until `take` accepts a list or the search
    /// times out.
    fn search<T>(&self, take: impl Fn(&Roster) -> Result<T, String>) -> Result<T, StartError> {
        let deadline = Instant::now() + SEARCH_TIMEOUT;
        loop {
            let (rosters, errors) = self.rosters();
            self.check_protocol(&rosters)?;
            let mut why = None;
            for roster in &rosters {
                match take(roster) {
                    Ok(taken) => return Ok(taken),
                    Err(reason) => why = why.or(Some(reason)),
                }
            }
            if Instant::now() >= deadline || self.urls().is_empty() {
                return Err(match why {
                    Some(why) => StartError::NotAdded { why },
                    None => StartError::NoPeers { refusals: errors },
                });
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    fn join(&self) -> Result<Bootstrap, StartError> {
        let (identity, roster) = self.search(|roster| {
            let member = self.find_self(roster)?;
            // After `quorate join`, others may have joined since the list was written.
            if self.config.authority.is_none() {
                self.check_initial_cluster(roster)?;
            }
            Ok((Identity { cluster: roster.cluster, member: member.id }, roster.clone()))
        })?;
        tracing::info!(
            member = format!("{:x}", identity.member),
            cluster = format!("{:x}", identity.cluster),
            "joining a cluster that exists"
        );
        Ok(Bootstrap::Join(identity, roster))
    }

    /// Returns this member's entry in a peer's list of members.
    fn find_self<'r>(&self, roster: &'r Roster) -> Result<&'r Member, String> {
        let own = self.own_urls();
        let found = roster.members.iter().find(|member| same_urls(&member.peer_urls, &own));
        let found = found.ok_or_else(|| {
            format!("no member has the peer URLs {}: add it first, with `member add`", own.join(","))
        })?;
        match found.is_started() {
            false => Ok(found),
            true => Err(format!(
                "member {:x} has already been bootstrapped: it has these peer URLs and has run before; if its disk is \
                 lost, start it once with --replace-lost-disk",
                found.id
            )),
        }
    }

    /// Checks, as etcd does, that the flags name exactly the existing members.
    fn check_initial_cluster(&self, roster: &Roster) -> Result<(), String> {
        let mut unmatched: Vec<String> = self
            .config
            .initial_cluster
            .iter()
            .map(|(_, urls)| urls.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
            .collect();
        if unmatched.len() != roster.members.len() {
            return Err(format!(
                "error validating peerURLs: member count is unequal: --initial-cluster lists {}, the cluster has {}; \
                 list those that `member list` shows",
                unmatched.len(),
                roster.members.len()
            ));
        }
        for member in &roster.members {
            let same = |listed: &String| {
                same_urls(&listed.split(',').map(str::to_owned).collect::<Vec<_>>(), &member.peer_urls)
            };
            match unmatched.iter().position(same) {
                Some(at) => drop(unmatched.swap_remove(at)),
                None => {
                    return Err(format!(
                        "error validating peerURLs: --initial-cluster does not list member {:x} ({}); list those that \
                         `member list` shows",
                        member.id,
                        member.peer_urls.join(",")
                    ));
                }
            }
        }
        Ok(())
    }

    fn replace_member(&self) -> Result<Bootstrap, StartError> {
        let own = self.own_urls();
        let old = self.search(|roster| {
            let found = roster.members.iter().find(|member| same_urls(&member.peer_urls, &own));
            found.map(|member| member.id).ok_or_else(|| {
                format!(
                    "no member has the peer URLs {}: there is nothing to replace; if this member was removed \
                     or declared lost, add it again with `quorate member add`",
                    own.join(",")
                )
            })
        })?;
        let mut errors = Vec::new();
        for url in self.urls() {
            match self.ask(
                url,
                &PeerRequest::ReplaceLost { old, peer_urls: own.clone() },
                REPLACEMENT_TIMEOUT,
            ) {
                Ok(PeerResponse::Replaced { cluster, id }) => {
                    tracing::warn!("the lost member {old:x} comes back as {id:x}");
                    let identity = Identity { cluster, member: id };
                    let roster = self.search(|roster| {
                        let known = roster.members.iter().any(|member| member.id == id);
                        known.then(|| roster.clone()).ok_or_else(|| format!("nobody knows member {id:x} yet"))
                    })?;
                    return Ok(Bootstrap::Join(identity, roster));
                }
                Ok(PeerResponse::Refused { why }) => errors.push(format!("{url}: {why}")),
                Ok(_) => errors.push(format!("{url}: it does not know how to replace a member")),
                Err(error) => errors.push(error),
            }
        }
        Err(StartError::NotReplaced { refusals: errors })
    }
}
