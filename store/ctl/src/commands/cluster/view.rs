//! Finds a member of the majority to ask about the cluster.
//!
//! No member can tell a peer that is down from one that is cut off. A client often can, because it reaches
//! both sides of the partition.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_api::levels;
use quorate_api::proto::etcdserverpb::{MemberListRequest, StatusRequest};
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::member_health::State;
use quorate_client::{Client, ClientError, Endpoint};
use tokio::time::timeout;

/// The cluster level from which members report links, dropouts and refusals.
const LEVEL: u32 = levels::FULL_SURVEYS;

/// How long the other members may take to answer if the first is in a minority.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a member that the majority misses may take to show that it runs.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

pub(in crate::commands) struct View {
    pub status: pb::ClusterStatusResponse,
    /// The client that has received `status`.
    pub client: Client,
    /// The members that a minority has found running.
    running: BTreeSet<u64>,
    /// The missing members at whose URLs a server accepts connections, but gives no status. A member that is
    /// cut off does that with a token which is newer than its state. So does a proxy, so it is only a hint.
    pub listening: Vec<u64>,
}

impl View {
    /// Returns the status from a member of the majority, or from a minority if no other member answers.
    pub async fn ask(client: &Client, request: &pb::ClusterStatusRequest) -> Result<View, ClientError> {
        let status = client.read(request).await?;
        let mut view =
            View { status, client: client.clone(), running: BTreeSet::new(), listening: Vec::new() };
        if !is_authoritative(&view.status) {
            view.running.extend(running(&view.status));
            let others = view.advertised(|member| member != view.status.member).await;
            let mut endpoints = Vec::from_iter(others.into_iter().map(|(_, endpoint)| endpoint));
            endpoints.retain(|endpoint| !client.endpoints().contains(endpoint));
            endpoints.extend_from_slice(client.endpoints());
            view.choose_among(&endpoints, request).await;
        }
        Ok(view)
    }

    /// Asks again, beginning with the member that was chosen.
    pub async fn refresh(&mut self) -> Result<(), ClientError> {
        let mut next = View::ask(&self.client, &pb::ClusterStatusRequest::default()).await?;
        next.running.append(&mut self.running);
        *self = next;
        Ok(())
    }

    /// Changes to the first of these endpoints that answers for the majority, if any does.
    pub async fn choose_among(&mut self, endpoints: &[Endpoint], request: &pb::ClusterStatusRequest) {
        let clients = endpoints.iter().map(|endpoint| self.client.with_endpoints(vec![endpoint.clone()]));
        let mut answers = FuturesUnordered::from_iter(clients.map(|client| async move {
            let status = timeout(SEARCH_TIMEOUT, client.read(request)).await.ok()?.ok()?;
            Some((client, status))
        }));
        while let Some(answer) = answers.next().await {
            // An advertised URL can lead to another cluster from here. A member of release 0.4 does not name
            // itself, and is passed over too, since it does not say whether it is in a minority.
            if let Some((client, status)) = answer
                && is_authoritative(&status)
                && self.status.members.iter().any(|member| member.id == status.member)
            {
                self.client = client;
                self.status = status;
                return;
            }
        }
    }

    /// Asks the members that seem to be down, to learn which of them are only cut off.
    pub async fn probe_missing(&mut self) {
        let missing = Vec::from_iter(self.missing().filter(|member| !self.running.contains(member)));
        if missing.is_empty() {
            return;
        }
        let endpoints = self.advertised(|member| missing.contains(&member)).await;
        let client = &self.client;
        let probes = endpoints.iter().map(|(member, endpoint)| async move {
            let connection = timeout(PROBE_TIMEOUT, client.open(endpoint)).await.ok()?.ok()?;
            let status = timeout(PROBE_TIMEOUT, connection.call(&pb::ClusterStatusRequest::default())).await;
            Some((*member, status.ok().and_then(Result::ok)))
        });
        for (member, status) in join_all(probes).await.into_iter().flatten() {
            match status {
                Some(status) if status.minority => self.running.extend(running(&status)),
                Some(_) => {}
                None => self.listening.push(member),
            }
        }
        self.listening.dedup();
        self.listening.retain(|member| !self.running.contains(member));
    }

    /// Says what the status leaves out during an upgrade.
    pub async fn warn_of_level(&self) {
        if self.client.read(&StatusRequest {}).await.is_ok_and(|status| status.level < LEVEL) {
            eprintln!("Broken links and refusals may go unnoticed until the upgrade to level {LEVEL} ends.");
        }
    }

    /// Returns the members that run, although the status lists them as down.
    pub fn cut_off(&self) -> Vec<u64> {
        self.missing().filter(|member| self.running.contains(member)).collect()
    }

    fn missing(&self) -> impl Iterator<Item = u64> {
        self.status.members.iter().filter(|member| member.state() == State::Down).map(|member| member.id)
    }

    async fn advertised(&self, is_wanted: impl Fn(u64) -> bool) -> Vec<(u64, Endpoint)> {
        let listed = self.client.read(&MemberListRequest { linearizable: false }).await.unwrap_or_default();
        let members = listed.members.iter().filter(|member| is_wanted(member.id));
        let urls = members.flat_map(|member| member.client_ur_ls.iter().map(|url| (member.id, url)));
        urls.filter_map(|(member, url)| Some((member, url.parse().ok()?))).collect()
    }
}

/// Returns false if the answering member is in a minority, or has dropped out and so may not know all groups.
fn is_authoritative(status: &pb::ClusterStatusResponse) -> bool {
    !status.minority && status.members.iter().all(|it| it.id != status.member || it.dropout.is_empty())
}

fn running(status: &pb::ClusterStatusResponse) -> impl Iterator<Item = u64> {
    status.members.iter().filter(|member| member.state() != State::Down).map(|member| member.id)
}
