//! `quorate voters`, and the task that runs the [choice of the voters](quorate_group::cluster::voters).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use prometheus_client::metrics::MetricType::Gauge;
use quorate_admin::{Service, propose};
use quorate_api::proto::quorate as pb;
use quorate_group::FIRST_GROUP;
use quorate_group::cluster::voters::{Check, Selector, advice, wanted};
use quorate_kv::{Command, Member, MemberChange, Members, VoterPolicy, levels};
use quorate_node::metrics::family::{Family, Value, one};
use quorate_node::workers::report_failure;
use quorate_node::{Cluster, founder};
use quorate_protocol::{Index, NodeId};
use tonic::{Request, Response, Status, async_trait};

/// A voter is replaced after this many election timeouts, which is a minute by default.
const REPLACEMENT_TIMEOUTS: u64 = 60;

/// Chooses the voters whenever this member leads the first group.
pub async fn select(cluster: Arc<Cluster>) {
    let is_founder = founder::is_recorded(&cluster.node.config.data_dir);
    let election_ms = cluster.node.config.election_timeout_ms;
    let mut selector = Selector::default();
    loop {
        let round = cluster.first.leadership.round();
        tokio::time::sleep(Duration::from_millis(election_ms)).await;
        let has_led = cluster.first.leadership.is_leader() && cluster.first.leadership.round() == round;
        if !has_led || cluster.node.level.get() < levels::OBSERVERS {
            selector = Selector::default();
            continue;
        }
        let change = next_change(&cluster, &mut selector, is_founder);
        if let Some(change) = change
            && let Err(status) = carry_out(&cluster, change).await
        {
            report_failure(format_args!("the voters are changed later: {}", status.message()));
        }
    }
}

fn next_change(cluster: &Cluster, selector: &mut Selector, is_founder: bool) -> Option<MemberChange> {
    let node = &cluster.node;
    let is_well = |peer: NodeId| {
        node.peers.is_responsive(peer)
            && !cluster.is_peer_stopping(peer)
            && !node.peers.detector().has_withdrawn(peer, FIRST_GROUP)
    };
    let check = Check {
        leader: cluster.member(),
        members: &cluster.members(),
        directory: &cluster.directory(),
        write_quorum: cluster.first.view.write_quorum(),
        is_founder,
        committed: Index(cluster.first.committed.load(Ordering::SeqCst)),
        matched: &|id| cluster.first.view.matched(NodeId(id)).filter(|_| is_well(NodeId(id))),
    };
    selector.check(&check, node.now_ms(), REPLACEMENT_TIMEOUTS * node.config.election_timeout_ms)
}

async fn carry_out(cluster: &Cluster, change: MemberChange) -> Result<(), Status> {
    let before = cluster.members();
    propose(cluster, Command::Member(change)).await?;
    let after = cluster.members();
    if !after.quorum_voters().eq(before.quorum_voters()) {
        let names = Vec::from_iter(after.quorum_voters().map(|id| after.name_of(id))).join(",");
        tracing::info!("the voters are now {names}");
        cluster.node.events.note("voters changed", &names);
    }
    Ok(())
}

fn role(members: &Members, member: &Member) -> &'static str {
    match members.is_observer(member.id) {
        true => "observer",
        false if member.is_learner => "learner",
        false => "voter",
    }
}

pub fn warnings(cluster: &Cluster) -> Vec<String> {
    let members = cluster.members();
    let advice = advice(&members, &cluster.directory(), cluster.first.view.write_quorum());
    let mut warnings = Vec::from_iter(advice.filter(|_| cluster.node.level.get() >= levels::OBSERVERS));
    for member in members.iter().filter(|member| !member.is_learner && !member.is_started()) {
        warnings.push(format!(
            "The member at {} has never started, and counts as a voter that is down. Start or remove it.",
            member.peer_urls.join(",")
        ));
    }
    let descriptors = cluster.node.descriptors.of_members();
    if descriptors.used > descriptors.limit {
        let name = &cluster.node.config.name;
        let count = members.len();
        warnings.push(format!("The limit of open files of {name} is too low for {count} members: raise it."));
    }
    warnings
}

pub fn metrics(cluster: &Cluster) -> [Family; 2] {
    let members = cluster.members();
    let sample = |name: &str| {
        let count = members.iter().filter(|member| role(&members, member) == name).count();
        (vec![("role", name.to_owned())], Value::Number(count as i64))
    };
    let samples = ["voter", "observer", "learner"].map(sample).into();
    let is_observer = i64::from(members.is_observer(cluster.member()));
    [
        Family {
            name: "quorate_cluster_members",
            help: "Members of the cluster, by role",
            kind: Gauge,
            samples,
        },
        one(Gauge, "quorate_member_is_observer", "1 if this member is an observer", is_observer),
    ]
}

pub struct Voters(pub Service);

#[async_trait]
impl pb::voters_server::Voters for Voters {
    async fn voters_get(
        &self,
        request: Request<pb::VotersGetRequest>,
    ) -> Result<Response<pb::VotersGetResponse>, Status> {
        let (caller, pb::VotersGetRequest {}) = self.0.admit(request)?;
        let cluster = caller.cluster();
        let members = cluster.members();
        let directory = cluster.directory();
        let write_quorum = cluster.first.view.write_quorum();
        let can_choose = write_quorum == 0 && cluster.node.level.get() >= levels::OBSERVERS;
        let policy = if can_choose { members.voting().policy } else { VoterPolicy::All };
        let name = match policy {
            VoterPolicy::Automatic => "auto",
            VoterPolicy::Five => "5",
            VoterPolicy::All | VoterPolicy::Inherited => "all",
        };
        let describe = |member: &Member| pb::MemberRole {
            id: member.id,
            name: member.name.clone(),
            zone: directory.zone_of(member.id).unwrap_or_default().into(),
            role: role(&members, member).into(),
        };
        Ok(Response::new(pb::VotersGetResponse {
            policy: name.into(),
            wanted: wanted(&members, policy, write_quorum) as u32,
            members: members.iter().map(describe).collect(),
        }))
    }

    async fn voters_set(
        &self,
        request: Request<pb::VotersSetRequest>,
    ) -> Result<Response<pb::VotersSetResponse>, Status> {
        let (caller, pb::VotersSetRequest { policy }) = self.0.admit(request)?;
        let policy = match policy.as_str() {
            "5" => VoterPolicy::Five,
            "all" => VoterPolicy::All,
            "auto" => VoterPolicy::Automatic,
            _ => return Err(Status::invalid_argument("quorate: the voters must be `5`, `all` or `auto`")),
        };
        if policy != VoterPolicy::All && caller.cluster().first.view.write_quorum() != 0 {
            let why = "quorate: this cluster was founded with --write-quorum, so all its members must vote";
            return Err(Status::failed_precondition(why));
        }
        propose(caller.cluster(), Command::Member(MemberChange::Policy(policy))).await?;
        Ok(Response::new(pb::VotersSetResponse {}))
    }
}
