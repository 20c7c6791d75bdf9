//! The ids of members and clusters. They are derived from the flags, so that all members compute the same ids
//! without exchanging a message.
//!
//! The derivation is etcd's (`docs/etcd/reference.md`, Members). A member's sorted peer URLs and the cluster
//! token are concatenated and hashed with SHA-1. The first eight bytes of the hash, read as a big-endian
//! number, are the member's id. For a member added to a running cluster, the time of the addition, in decimal
//! unix seconds, replaces the token. The cluster's id is the same hash over the sorted ids of the initial
//! members, eight bytes each. If the size of the write quorum is configured (etcd has no such setting), that
//! size is hashed too. Thus members started with different quorums compute different cluster ids and do not
//! form a cluster. SHA-1 only derives ids here; no security depends on it.
//!
//! Invariants: an id is never 0, which means "none" on the wire. Two members with a common peer URL are
//! refused by [`Config::validate`], so ids within a cluster differ.

use sha1::{Digest, Sha1};

use quorate_config::{Config, Url};

/// Derives a member's id by hashing its peer URLs and the cluster token. `added_at` is when the member was
/// added, in unix seconds, or `None` for a member of the initial cluster.
pub fn member_id(peer_urls: &[Url], cluster_token: &str, added_at: Option<u64>) -> u64 {
    let mut texts: Vec<String> = peer_urls.iter().map(Url::to_string).collect();
    texts.sort();
    let mut hash = Sha1::new();
    for text in &texts {
        hash.update(text.as_bytes());
    }
    hash.update(cluster_token.as_bytes());
    if let Some(seconds) = added_at {
        hash.update(seconds.to_string().as_bytes());
    }
    first_eight(hash)
}

/// Returns the id of the cluster with these initial members, in any order. `write_quorum` is 0 for a
/// majority.
pub fn cluster_id(members: &[u64], write_quorum: u32) -> u64 {
    let mut sorted = members.to_vec();
    sorted.sort_unstable();
    let mut hash = Sha1::new();
    for id in &sorted {
        hash.update(id.to_be_bytes());
    }
    if write_quorum > 0 {
        hash.update(write_quorum.to_be_bytes());
    }
    first_eight(hash)
}

/// A member listed in `--initial-cluster`. All members derive the same id for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialMember {
    pub id: u64,
    /// The member's name in `--initial-cluster`.
    pub name: String,
    pub peer_urls: Vec<Url>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub cluster: u64,
    pub member: u64,
}

/// A cluster about to be created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialCluster {
    /// This member's identity.
    pub identity: Identity,
    /// The initial members, in ascending order of id.
    pub members: Vec<InitialMember>,
    /// The number of members that must accept a write; 0 for a majority.
    pub write_quorum: u32,
}

impl InitialCluster {
    /// Returns the cluster that `config` implies, or `None` if this member's name is not in the initial
    /// cluster. [`Config::validate`] refuses such a configuration.
    pub fn of(config: &Config) -> Option<InitialCluster> {
        let token = &config.initial_cluster_token;
        let mut members: Vec<InitialMember> = config
            .initial_cluster
            .iter()
            .map(|(name, urls)| InitialMember {
                id: member_id(urls, token, None),
                name: name.clone(),
                peer_urls: urls.clone(),
            })
            .collect();
        members.sort_by_key(|member| member.id);
        let member = members.iter().find(|member| member.name == config.name)?.id;
        let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
        let write_quorum = config.write_quorum.unwrap_or(0);
        let identity = Identity { cluster: cluster_id(&ids, write_quorum), member };
        Some(InitialCluster { identity, members, write_quorum })
    }
}

/// Turns the first eight bytes of the digest of `hash` into an id, which is never 0.
fn first_eight(hash: Sha1) -> u64 {
    let digest = hash.finalize();
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&digest[..8]);
    u64::from_be_bytes(bytes).max(1)
}

/// Returns the seconds since 1970.
pub fn unix_seconds() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(text: &str) -> Vec<Url> {
        Url::parse_list(text).expect(text)
    }

    /// These are the ids that a real etcd 3.5.1 reports with its default flags.
    #[test]
    fn a_lone_default_member_has_etcds_ids() {
        let id = member_id(&urls("http://localhost:2380"), "etcd-cluster", None);
        assert_eq!(id, 0x8e9e_05c5_2164_694d);
        assert_eq!(cluster_id(&[id], 0), 0xcdf8_1819_4e3a_8c32);
    }

    /// These are the ids that a real etcd 3.5.1 reports for a cluster of three.
    #[test]
    fn three_members_have_etcds_ids() {
        let ids: Vec<u64> = ["http://127.0.0.1:12380", "http://127.0.0.1:22380", "http://127.0.0.1:32380"]
            .iter()
            .map(|url| member_id(&urls(url), "etcd-cluster-1", None))
            .collect();
        assert_eq!(ids, [0x8211_f1d0_f64f_3269, 0x91bc_3c39_8fb3_c146, 0xfd42_2379_fda5_0e48]);
        assert_eq!(cluster_id(&ids, 0), 0xef37_ad9d_c622_a7c4);
        assert_eq!(cluster_id(&[ids[2], ids[0], ids[1]], 0), 0xef37_ad9d_c622_a7c4);
    }

    #[test]
    fn the_order_of_urls_is_no_matter_but_token_and_time_are() {
        let id = member_id(&urls("http://a:1,http://b:2"), "t", None);
        assert_eq!(id, member_id(&urls("http://b:2,http://a:1"), "t", None));
        assert_ne!(id, member_id(&urls("http://b:2,http://a:1"), "u", None));
        assert_ne!(id, member_id(&urls("http://b:2,http://a:1"), "t", Some(1)));
    }

    #[test]
    fn every_member_computes_the_same_cluster() {
        let mut config = Config {
            initial_cluster: vec![("a".into(), urls("http://a:1")), ("b".into(), urls("http://b:1"))],
            ..Config::default()
        };
        config.name = "a".into();
        let a = InitialCluster::of(&config).expect("a");
        config.name = "b".into();
        config.initial_cluster.reverse();
        let b = InitialCluster::of(&config).expect("b");
        assert_eq!((a.identity.cluster, &a.members), (b.identity.cluster, &b.members));
        assert_ne!(a.identity.member, b.identity.member);
        config.write_quorum = Some(1);
        let other = InitialCluster::of(&config).expect("b");
        assert_ne!(other.identity.cluster, b.identity.cluster, "other quorums are another cluster");
        assert_eq!(other.identity.member, b.identity.member);
        config.name = "c".into();
        assert_eq!(InitialCluster::of(&config), None);
    }
}
