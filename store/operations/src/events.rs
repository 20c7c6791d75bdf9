//! Replicates this member's events, notes what the cluster does by itself, and lists the event log.
//!
//! An event is replicated after its change, so that no change depends on the event log. If the member crashes
//! in between, only its own log has the event.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_admin::Service;
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_kv::{Alarm, ClusterEvent, Command, Directory};
use quorate_node::Cluster;
use quorate_protocol::NodeId;
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, async_trait};

/// The most events in one command.
const BATCH: usize = 100;
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long a listing waits for this member's own events, and for a majority.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub async fn replicate(cluster: Arc<Cluster>) {
    let events = &cluster.node.events;
    let complete = |event: &ClusterEvent| ClusterEvent {
        nonce: quorate_node::entropy(),
        member: cluster.node.config.name.clone(),
        ..event.clone()
    };
    loop {
        let batch = Vec::from_iter(events.waiting.lock().iter().take(BATCH).map(complete));
        let count = batch.len();
        if count == 0 {
            events.added.notified().await;
            continue;
        }
        let command = Command::Events(batch);
        while cluster.wait_for_level(&command).await && cluster.propose(&command).await.is_err() {
            sleep(RETRY_INTERVAL).await;
        }
        events.waiting.lock().drain(..count);
    }
}

/// What a member has last seen of the cluster. The leader of the first group reports the differences.
#[derive(Default)]
pub struct Observations {
    down: BTreeSet<u64>,
    alarms: BTreeSet<Alarm>,
    directory: Option<Arc<Directory>>,
    round: u64,
}

impl Observations {
    pub fn update(&mut self, cluster: &Cluster) {
        let members = cluster.members();
        let directory = cluster.directory();
        let maintenance = cluster.read_meta(|meta| meta.maintenance.clone()).flatten().unwrap_or_default();
        let alarms = BTreeSet::from_iter(maintenance.alarms.keys().copied());
        let alarms_before = std::mem::replace(&mut self.alarms, alarms);
        let directory_before = self.directory.replace(Arc::clone(&directory));
        if !cluster.first.leadership.is_leader() {
            return self.down.clear();
        }
        let note = |action, detail: &str| cluster.node.events.note(action, detail);
        let round = cluster.first.leadership.round();
        if std::mem::replace(&mut self.round, round) != round && directory_before.is_some() {
            note("leader elected", &cluster.node.config.name);
        }
        for member in members.iter().filter(|it| it.is_started() && it.id != cluster.member()) {
            match cluster.node.peers.is_responsive(NodeId(member.id)) {
                true if self.down.remove(&member.id) => note("member up", &member.name),
                false if directory_before.is_some() && self.down.insert(member.id) => {
                    note("member down", &member.name)
                }
                _ => {}
            }
        }
        let Some(before) = directory_before else { return };
        self.alarms.difference(&alarms_before).for_each(|alarm| note("alarm raised", alarm.kind.name()));
        alarms_before.difference(&self.alarms).for_each(|alarm| note("alarm cleared", alarm.kind.name()));
        if Arc::ptr_eq(&before, &directory) {
            return;
        }
        let moved = directory.iter().filter(|(name, now)| {
            before.get(name).is_some_and(|it| it.id == now.id && it.replicas != now.replicas)
                && !now.replicas.is_empty()
        });
        let moves = Vec::from_iter(moved.map(|(name, entry)| {
            format!(
                "{name} to {}",
                Vec::from_iter(entry.replicas.iter().map(|id| members.name_of(*id))).join(",")
            )
        }));
        if !moves.is_empty() {
            note("replicas move", &format!("{} in all: {}", moves.len(), moves.join("; ")));
        }
    }
}

pub struct Events(pub Service);

/// Returns true if the event can name objects, access keys, or the keys and users of a keyspace or cache.
fn is_about_protected_data(event: &ClusterEvent) -> bool {
    ["object ", "key ", "cache command"].iter().any(|action| event.action.starts_with(action))
        || event.detail.starts_with("in keyspace ")
}

#[async_trait]
impl pb::events_server::Events for Events {
    async fn event_list(&self, request: Request<pb::EventListRequest>) -> RpcResult<pb::EventListResponse> {
        let (caller, request) = self.0.admit(request)?;
        let cluster = caller.cluster();
        let flushed = async {
            while !cluster.node.events.waiting.lock().is_empty() {
                sleep(POLL_INTERVAL).await;
            }
        };
        _ = timeout(CONFIRM_TIMEOUT, flushed).await;
        let stale = timeout(CONFIRM_TIMEOUT, caller.confirm_read()).await != Ok(Ok(()));
        let log = cluster.read_meta(|meta| meta.events.clone()).flatten().unwrap_or_default();
        let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
        let newest = log.iter().skip(log.iter().len().saturating_sub(limit));
        let events = newest.filter(|(number, _)| *number > request.after).map(|(number, event)| {
            let ClusterEvent { time_ms, member, user, address, action, detail, is_uncertain, nonce: _ } =
                event.clone();
            let is_hidden = !caller.admission().is_cleared && is_about_protected_data(event);
            let [user, detail] = if is_hidden { Default::default() } else { [user, detail] };
            pb::ClusterEvent {
                number,
                time_ms,
                member,
                user,
                address,
                action,
                detail,
                uncertain: is_uncertain,
            }
        });
        Ok(Response::new(pb::EventListResponse { events: events.collect(), stale }))
    }
}
