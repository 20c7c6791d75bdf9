//! The members of one consumer group. They come and go, and change between the classic protocol and the
//! consumer protocol, so the group is converted in both directions while it runs.
//!
//! SingleOwner demands that no two members own a partition at once. A consumer may not know yet that the
//! coordinator has removed it. So when two claims overlap, a commit for each tells whether both are members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_streams::consumer::classic::{self, Metadata, NamedPartitions};
use quorate_streams::consumer::{Assignor, GroupSetting, Heartbeat, LEAVE_EPOCH, MemberCall, Viewer};
use quorate_streams::group::{self, GroupAnswer, GroupCall, Identity, Join, Joined};
use quorate_streams::{Catalog, Error, Task, TopicId};

use super::clients::Client;
use crate::executor::lock;
use crate::world::note;

const GROUP: &str = "members";
const MEMBERS: u64 = 3;
const PARTITIONS: [(&str, u32); 4] = [("kept", 0), ("kept", 1), ("sized", 0), ("timed", 0)];

const TIMEOUT_MS: u32 = 3_000;

/// How long a consumer waits for an answer before it closes its connection.
const PATIENCE_MS: u64 = 2_000;

/// What a consumer believes.
#[derive(Clone, Debug, Default)]
struct Claim {
    identity: Identity,
    epoch: i32,
    /// The name of the topic and the index of each partition.
    owned: BTreeSet<(String, u32)>,
}

struct Member {
    client: Client,
    /// The claims of all consumers, by their numbers.
    claims: Arc<Mutex<BTreeMap<u64, Claim>>>,
    claim: Claim,
    is_classic: bool,
    /// The latest assignment in the consumer protocol. The consumer takes some time to give up the rest.
    assigned: BTreeSet<(String, u32)>,
    topic_ids: BTreeMap<String, u64>,
}

struct Anonymous;

impl Viewer for Anonymous {
    fn user(&self) -> &str {
        ""
    }

    fn can_see(&self, _: &str) -> bool {
        true
    }

    fn matching<'a>(&'a self, _: &'a str, _: &'a Arc<Catalog>) -> Task<'a, Result<Arc<[TopicId]>, Error>> {
        unreachable!("no simulated consumer has a regular expression")
    }
}

/// Runs the members until the faults have ended and each partition has an owner.
pub async fn run(admin: Client) -> Option<()> {
    let settings =
        [(GroupSetting::SessionTimeout, Some(TIMEOUT_MS)), (GroupSetting::AssignmentInterval, Some(100))];
    admin
        .insist("a change of a group's settings", || call(&admin, GroupCall::Configure(settings.into())))
        .await?;
    let claims = Arc::default();
    let start = |number| {
        let mut client = admin.clone();
        client.number = number;
        client.is_patient = true;
        let member = Member {
            client,
            claims: Arc::clone(&claims),
            claim: Claim::default(),
            is_classic: true,
            assigned: BTreeSet::new(),
            topic_ids: BTreeMap::new(),
        };
        admin.sim.runtime.run(None, member.run())
    };
    for member in Vec::from_iter((0..MEMBERS).map(start)) {
        member.await;
    }
    Some(())
}

async fn call(client: &Client, call: GroupCall) -> Result<GroupAnswer, Error> {
    client.request(|streams| async move { streams.coordinate(GROUP, call).await }).await
}

async fn is_member(client: &Client, claim: &Claim) -> bool {
    let commit =
        GroupCall::Commit { identity: claim.identity.clone(), generation: claim.epoch, offsets: Vec::new() };
    call(client, commit).await.is_ok()
}

fn names() -> BTreeSet<String> {
    PARTITIONS.iter().map(|(name, _)| String::from(*name)).collect()
}

fn flatten(topics: impl IntoIterator<Item = (String, Vec<u32>)>) -> BTreeSet<(String, u32)> {
    topics
        .into_iter()
        .flat_map(|(name, all)| all.into_iter().map(move |index| (name.clone(), index)))
        .collect()
}

/// Assigns the partitions in turn, as the leader of a classic group.
fn round_robin(members: &[group::Member]) -> Vec<(String, Bytes)> {
    let assign = |(position, member): (usize, &group::Member)| {
        let mut own = NamedPartitions::new();
        for (name, index) in PARTITIONS.into_iter().skip(position).step_by(members.len()) {
            own.entry(name.into()).or_default().push(index);
        }
        (member.identity.id.clone(), classic::encode_assignment(&own))
    };
    members.iter().enumerate().map(assign).collect()
}

impl Member {
    async fn run(mut self) -> Option<()> {
        let sim = self.client.sim.clone();
        while self.client.is_faulty() {
            // In the second quarter of the faults, and in the last, the consumers change to the new protocol.
            let is_classic = (4 * sim.runtime.now() / sim.settings.faults_ms.max(1)).is_multiple_of(2);
            if self.client.below(if is_classic == self.is_classic { 40 } else { 4 }) == 0 {
                self.leave().await;
                self.is_classic = is_classic;
            }
            self.step().await;
            sim.idle(sim.settings.faults_ms / 40).await;
        }
        // A consumer that has finished keeps its claim, so the others still count its partitions.
        while !self.is_everything_owned() {
            self.step().await;
            self.client.back_off("the assignment of all partitions", Error::RebalanceInProgress).await?;
        }
        Some(())
    }

    fn is_everything_owned(&self) -> bool {
        BTreeSet::from_iter(lock(&self.claims).values().flat_map(|claim| &claim.owned)).len()
            == PARTITIONS.len()
    }

    async fn step(&mut self) {
        let result = if self.is_classic { self.classic_step().await } else { self.heartbeat().await };
        if matches!(result, Err(Error::UnknownMember | Error::FencedMemberEpoch)) {
            self.forget();
        }
    }

    fn forget(&mut self) {
        self.claim = Claim::default();
        self.assigned.clear();
        self.publish();
    }

    async fn leave(&mut self) {
        let identity = self.claim.identity.clone();
        self.forget();
        let heartbeat = Heartbeat { id: identity.id.clone(), epoch: LEAVE_EPOCH, ..Heartbeat::default() };
        _ = match self.is_classic {
            true => call(&self.client, GroupCall::Leave(vec![identity])).await,
            false => self.call(MemberCall::Heartbeat(heartbeat)).await,
        };
    }

    /// As on a real connection, the member of the cluster abandons the call when the consumer does.
    async fn call(&self, call: MemberCall) -> Result<GroupAnswer, Error> {
        let runtime = self.client.sim.runtime.clone();
        let request = self.client.request(|streams| async move {
            let answer = async move { streams.coordinate_member(GROUP, call, &Anonymous).await };
            runtime.within(PATIENCE_MS, answer).await.unwrap_or(Err(Error::OutcomeUnknown))
        });
        request.await
    }

    /// Makes the consumer's claim known, and checks it against the others.
    fn publish(&self) {
        let own = &self.claim;
        let mut claims = lock(&self.claims);
        claims.remove(&self.client.number);
        for other in claims.values().filter(|other| !other.owned.is_disjoint(&own.owned)) {
            let both = [other.clone(), own.clone()];
            let client = self.client.clone();
            self.client.sim.runtime.spawn(None, async move {
                if is_member(&client, &both[0]).await && is_member(&client, &both[1]).await {
                    client
                        .sim
                        .world()
                        .fail("SingleOwner", format!("two members share a partition: {both:?}"));
                }
            });
        }
        claims.insert(self.client.number, own.clone());
        let mut world = self.client.sim.world();
        note!(world, "consumer {}: {own:?}", self.client.number);
    }

    async fn heartbeat(&mut self) -> Result<(), Error> {
        if self.claim.epoch == 0 {
            self.claim.identity.id = format!("consumer-{}", self.client.stamp());
        }
        if !self.claim.owned.is_subset(&self.assigned) && self.client.below(2) == 0 {
            self.claim.owned.retain(|partition| self.assigned.contains(partition));
            self.client.sim.world().count("revocations");
            self.publish();
        }
        let heartbeat = Heartbeat {
            id: self.claim.identity.id.clone(),
            epoch: self.claim.epoch,
            rebalance_timeout_ms: Some(TIMEOUT_MS),
            names: (self.claim.epoch == 0).then(names),
            assignor: (self.client.number == 0).then_some(Assignor::Range),
            owned: Some(
                self.claim.owned.iter().map(|(name, index)| (self.topic_ids[name], *index)).collect(),
            ),
            ..Heartbeat::default()
        };
        let GroupAnswer::Progress(progress) = self.call(MemberCall::Heartbeat(heartbeat)).await? else {
            return Err(Error::Internal);
        };
        self.claim.epoch = progress.epoch;
        if let Some(assignment) = progress.assignment {
            self.topic_ids.extend(assignment.iter().map(|(topic, _)| (topic.name.clone(), topic.id)));
            self.assigned = flatten(assignment.into_iter().map(|(topic, indexes)| (topic.name, indexes)));
            self.claim.owned.extend(self.assigned.iter().cloned());
        }
        self.publish();
        Ok(())
    }

    async fn classic_step(&mut self) -> Result<(), Error> {
        if self.claim.epoch > 0 {
            let identity = self.claim.identity.clone();
            match self.call(MemberCall::ClassicHeartbeat { identity, generation: self.claim.epoch }).await {
                Err(Error::RebalanceInProgress | Error::IllegalGeneration) => {}
                result => return result.map(drop),
            }
        }
        self.claim.epoch = 0;
        self.claim.owned.clear();
        self.publish();
        let member = group::Member {
            identity: self.claim.identity.clone(),
            session_timeout_ms: TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            protocols: vec![(
                "roundrobin".into(),
                Metadata { names: names(), ..Metadata::default() }.encode(),
            )],
            ..group::Member::default()
        };
        let new_id = format!("classic-{}", self.client.stamp());
        let join =
            Join { member, protocol_type: classic::PROTOCOL_TYPE.into(), new_id, needs_known_id: true };
        match self.call(MemberCall::ClassicJoin(join)).await? {
            GroupAnswer::IdRequired(id) => self.claim.identity.id = id,
            GroupAnswer::Joined(joined) => self.sync(joined).await?,
            _ => return Err(Error::Internal),
        }
        Ok(())
    }

    async fn sync(&mut self, Joined { group, .. }: Joined) -> Result<(), Error> {
        let sync = group::Sync {
            identity: self.claim.identity.clone(),
            generation: group.generation,
            protocol_type: None,
            protocol: None,
            assignments: round_robin(&group.members),
        };
        if let GroupAnswer::Synced { assignment, .. } = call(&self.client, GroupCall::Sync(sync)).await? {
            self.claim.epoch = group.generation;
            self.claim.owned = flatten(classic::parse_assignment(&assignment).expect("an assignment"));
            self.publish();
        }
        if group.leader.is_empty() {
            self.client.sim.world().count("classic joins of mixed groups");
        }
        Ok(())
    }
}
