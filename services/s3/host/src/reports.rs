//! The calls by which members tell each other about their master keys, and about replicas that differ.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_files::Error;
use quorate_kv::levels;
use quorate_node::Cluster;
use quorate_node::groups::GroupId;
use quorate_node::rpc::Interface;
use quorate_protocol::{NodeId, layout};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::bucket::{BucketReplica, Verdict, buckets_with};
use crate::key_file::KeyFile;

/// The cluster level that introduced [`ReportCalls`].
pub const LEVEL: u32 = levels::BUCKET_REPORTS;

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

struct ReportCalls;

impl Interface for ReportCalls {
    const PREFIX: &'static [u8] = b"\0buckets";

    type Request = Request;
    type Response = Option<MemberReport>;
    type Error = Error;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Report,
    Verdict { bucket: GroupId, verdict: Verdict },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberReport {
    /// The buckets whose replica on the member differs from the majority's.
    pub diverged: Vec<String>,
    /// The buckets whose replicas differ, without a majority that agrees.
    pub disputed: Vec<String>,
    /// The ids of the member's master keys, in the order of its file.
    pub master_keys: Vec<String>,
    /// The member has an S3 port or a file of master keys.
    pub needs_master_keys: bool,
}

layout!(enum Request "request about buckets: unknown" { 1 => Report, 2 => Verdict { bucket, verdict } });
layout!(struct MemberReport { diverged, disputed, master_keys, needs_master_keys });

pub struct Reports {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) runtime: Handle,
    pub(crate) key_file: Arc<KeyFile>,
}

impl Reports {
    /// Returns the report of each member that answers in time. Below level 6 there are none.
    pub async fn collect(self: &Arc<Self>) -> BTreeMap<u64, MemberReport> {
        let deadline = Instant::now() + REPORT_TIMEOUT;
        // A call must not be dropped early, so each has a task that outlives the deadline.
        let ask = |member| {
            let reports = Arc::clone(self);
            (member, self.runtime.spawn(async move { reports.call(member, Request::Report).await }))
        };
        let asked = Vec::from_iter(self.cluster.members().iter().map(|member| ask(member.id)));
        let mut reports = BTreeMap::new();
        for (member, answer) in asked {
            if let Ok(Ok(Some(report))) = timeout_at(deadline, answer).await {
                reports.insert(member, report);
            }
        }
        reports
    }

    pub(crate) async fn call(&self, member: u64, request: Request) -> Option<MemberReport> {
        if self.cluster.node.level.get() < LEVEL {
            None
        } else if member == self.cluster.member() {
            self.answer(request).await
        } else if self.cluster.node.peers.is_reachable(NodeId(member)) {
            self.cluster.rpc.call::<ReportCalls>(member, &request).await.ok()?.ok()?
        } else {
            None
        }
    }

    pub(crate) fn serve(self: &Arc<Self>) {
        let reports = Arc::clone(self);
        self.cluster.rpc.serve::<ReportCalls, _>(&self.runtime, move |request| {
            let reports = Arc::clone(&reports);
            async move { Ok(reports.answer(request).await) }
        });
    }

    async fn answer(&self, request: Request) -> Option<MemberReport> {
        if let Request::Verdict { bucket, verdict } = request {
            self.cluster.host::<BucketReplica>(bucket)?.accept(verdict);
            return None;
        }
        // Reload the master key file, so that an operator who has just changed it sees the new keys.
        self.key_file.reload().await;
        let names = |verdict| buckets_with(&self.cluster, verdict).into_iter().map(|it| it.0).collect();
        let settings = &self.cluster.node.config.files;
        Some(MemberReport {
            diverged: names(Verdict::Diverged),
            disputed: names(Verdict::Disputed),
            master_keys: self.key_file.keys.ids(),
            needs_master_keys: settings.s3_master_key_file.is_some() || !settings.listen_s3_urls.is_empty(),
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_golden::encodings::{Form, check, variant};

    use super::*;

    #[test]
    fn the_encodings_are_those_of_level_6() {
        let verdicts = [Verdict::Sound, Verdict::Disputed, Verdict::Diverged];
        check("tests/encodings/verdicts-level-6.txt", &Form::of(variant), verdicts);
        let requests = [Request::Report, Request::Verdict { bucket: 7, verdict: Verdict::Diverged }];
        check("tests/encodings/requests-level-6.txt", &Form::of(variant), requests);
        let [diverged, disputed, master_keys] = ["a", "b", "c"].map(|name| vec![name.to_owned()]);
        let report = MemberReport { diverged, disputed, master_keys, needs_master_keys: true };
        check("tests/encodings/reports-level-6.txt", &Form::of(variant), [None, Some(report)]);
    }
}
