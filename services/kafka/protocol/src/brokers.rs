//! The brokers that a client is told about, and the broker that it should use for each shard.
//!
//! Members that advertise the same address are one broker, so one forwarded port or load balancer is enough.
//! The choice of a broker is only advice that saves a hop: every member serves every partition and every
//! consumer group. A client therefore never gets `NOT_LEADER_OR_FOLLOWER` just because a leader has changed.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_streams::{Address, Catalog};

use crate::calls::Call;

/// How long a request waits for the catalog to record this member's advertised addresses.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces `ANNOUNCEMENT_TIMEOUT` for the cluster's first client, which must also wait for the new catalog
/// to elect a leader. If the wait ends too early, the broker's id changes afterwards, and librdkafka then
/// fails its administrative calls.
const FIRST_ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// The id of this member's broker until the catalog has given it a number.
const UNLISTED: i32 = 0;

/// The brokers of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    /// The broker id that clients get as the shard's leader, or `None` if the shard has no majority.
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub offline: Vec<i32>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Brokers {
    /// The brokers that have a live member, by id. If this member is cut off, all brokers are listed.
    pub alive: BTreeMap<i32, Address>,
    /// The brokers without a live member.
    pub fenced: BTreeMap<i32, Address>,
    /// The broker of each member.
    pub ids: BTreeMap<u64, i32>,
    /// The zone of each broker whose members are all in the same one.
    pub racks: BTreeMap<i32, String>,
    /// The id of this member's broker.
    pub own: i32,
    /// The placement of each shard, by number.
    pub shards: Vec<Placement>,
    /// This member cannot reach a majority of any shard, so other brokers probably have newer metadata.
    pub is_cut_off: bool,
}

impl Brokers {
    /// Returns the broker that clients send administrative calls to. Any will do.
    pub fn controller(&self) -> i32 {
        self.own
    }
}

impl Call<'_> {
    /// Creates the shards if this is the cluster's first Kafka client, and records this member's addresses.
    /// Failures are only logged: the caller's answer shows that nothing is served, and clients then ask
    /// again.
    pub async fn prepare(&self) {
        let service = self.service;
        if !self.rights.is_known() {
            return;
        }
        let wait =
            if service.streams.has_shards() { ANNOUNCEMENT_TIMEOUT } else { FIRST_ANNOUNCEMENT_TIMEOUT };
        match service.streams.create_shards().await {
            Ok(()) => _ = tokio::time::timeout(wait, service.announce()).await,
            Err(_) if service.has_warned_of_shards.swap(true, Ordering::Relaxed) => {}
            Err(error) => tracing::warn!("a Kafka client cannot be served yet: {error}"),
        }
    }

    /// Returns the brokers on the listener of this call. A caller that has not logged in learns only of this
    /// member.
    pub async fn brokers(&self, catalog: &Catalog) -> Brokers {
        let streams = &self.service.streams;
        let host = streams.volumes().host();
        let own_address = &self.service.options.addresses[self.peer.listener];
        self.warn_of_loopback(own_address);
        let members = host.members();
        let listed = catalog.brokers.iter().filter(|(member, _)| members.iter().any(|it| it.id == **member));
        let listed = listed.filter_map(|(member, broker)| {
            let address = broker.addresses.get(self.peer.listener);
            Some((
                *member,
                broker.number as i32,
                if *member == host.member() { own_address } else { address? },
            ))
        });
        let listed: Vec<(u64, i32, &Address)> = listed.collect();
        let id_at =
            |address| listed.iter().filter(|(.., other)| *other == address).map(|(_, id, _)| *id).min();
        let own = id_at(own_address).unwrap_or(UNLISTED);
        let mut alive = BTreeMap::from([(own, own_address.clone())]);
        if !self.rights.is_known() {
            return Brokers {
                alive,
                fenced: BTreeMap::new(),
                ids: BTreeMap::new(),
                racks: BTreeMap::new(),
                own,
                shards: vec![Placement::default(); catalog.shards().into()],
                is_cut_off: false,
            };
        }
        let placements = streams.placements().await;
        let is_cut_off = streams.has_shards() && placements.iter().all(|(_, leader)| leader.is_none());
        let mut ids = BTreeMap::from([(host.member(), own)]);
        for &(member, number, address) in &listed {
            let id = *ids.entry(member).or_insert(id_at(address).unwrap_or(number));
            alive.extend((is_cut_off || streams.is_listed(member)).then(|| (id, address.clone())));
        }
        let place = |(members, leader): (Vec<u64>, Option<u64>)| {
            let mut replicas: Vec<i32> =
                members.iter().filter_map(|member| ids.get(member)).copied().collect();
            // If the leader is not a broker, name a live replica or this member, which relays requests.
            let fallback = replicas.iter().copied().find(|id| alive.contains_key(id)).unwrap_or(own);
            let leader = leader.map(|member| ids.get(&member).copied().unwrap_or(fallback));
            replicas.extend(leader);
            replicas.sort_by_key(|id| (Some(*id) != leader, *id));
            replicas.dedup();
            let offline = replicas.iter().copied().filter(|id| !alive.contains_key(id)).collect();
            Placement { leader, replicas, offline }
        };
        let mut shards = Vec::from_iter(placements.into_iter().map(place));
        // The catalog may know of added shards before this member's directory does.
        shards.resize_with(shards.len().max(catalog.shards().into()), Placement::default);
        let all = listed.iter().map(|&(member, _, address)| (ids[&member], address));
        let fenced = all.filter(|(id, _)| !alive.contains_key(id)).map(|(id, it)| (id, it.clone())).collect();
        Brokers { alive, fenced, racks: self.racks(&ids), ids, own, shards, is_cut_off }
    }

    /// Returns [`Brokers::racks`]. `ids` has the broker of each member.
    fn racks(&self, ids: &BTreeMap<u64, i32>) -> BTreeMap<i32, String> {
        let directory = self.service.streams.volumes().host().directory();
        let mut zones = BTreeMap::new();
        for (member, id) in ids {
            let zone = directory.zone_of(*member);
            zones.entry(*id).or_insert(zone).take_if(|other| Some(*other) != zone);
        }
        zones.into_iter().filter_map(|(id, zone)| Some((id, zone?.to_owned()))).collect()
    }

    fn warn_of_loopback(&self, address: &Address) {
        let is_loopback =
            address.host == "localhost" || address.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let stranger = self.peer.ip.filter(|ip| is_loopback && !ip.to_canonical().is_loopback());
        if let Some(ip) =
            stranger.filter(|_| !self.service.has_warned_of_loopback.swap(true, Ordering::Relaxed))
        {
            let Address { host, port } = address;
            tracing::warn!(
                "the Kafka client at {ip} is told to connect to {host}:{port}; if it cannot reach this member \
                 there, set --advertise-kafka-urls"
            );
        }
    }
}
