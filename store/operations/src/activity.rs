//! The members' settings, alarms and recent history, for the console. Nothing here needs a quorum.

use quorate_admin::Service;
use quorate_api::proto::quorate as pb;
use quorate_kv::Member;
use tonic::{Request, Response, Status, async_trait};

pub struct Activity(pub Service);

#[async_trait]
impl pb::activity_server::Activity for Activity {
    async fn activity_list(
        &self,
        request: Request<pb::ActivityListRequest>,
    ) -> Result<Response<pb::ActivityListResponse>, Status> {
        let (caller, pb::ActivityListRequest {}) = self.0.admit(request)?;
        let cluster = caller.cluster();
        let mut histories = cluster.histories().await;
        let directory = cluster.directory();
        let maintenance = cluster.read_meta(|meta| meta.maintenance.clone()).flatten().unwrap_or_default();
        let describe = |member: &Member| {
            let history = histories.remove(&member.id).unwrap_or_default();
            let settings = directory.nodes().get(&member.id).cloned().unwrap_or_default();
            // An alarm with member id 0 applies to all members.
            let alarms = maintenance.alarms.keys().filter(|alarm| [0, member.id].contains(&alarm.member));
            pb::MemberActivity {
                id: member.id,
                learner: member.is_learner,
                drained: settings.is_drained,
                zone: settings.zone,
                alarms: alarms.map(|alarm| alarm.kind.name().to_owned()).collect(),
                max_level: history.max_level,
                release: history.release,
                applied: history.applied,
                ages_ms: history.ages_ms,
                series: history
                    .series
                    .into_iter()
                    .map(|(name, values)| pb::Series { name, values })
                    .collect(),
            }
        };
        Ok(Response::new(pb::ActivityListResponse {
            members: cluster.members().iter().map(describe).collect(),
            leader: cluster.first.leadership.leader().unwrap_or(0),
            level: cluster.node.level.get(),
            held: maintenance.downgrade.is_some(),
        }))
    }
}
