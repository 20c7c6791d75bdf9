//! Waits until the members of an etcd source have stopped.
//!
//! etcd does not know that its data have moved. Under the alarm it still answers reads with old values, and
//! renews leases that would expire at the target. So the target must not serve while any member runs.
//!
//! Silence proves nothing: a member may be paused, or cut off from this command alone. A member has stopped
//! when it refuses connections, and has ended the streams that it had. It serves those for some seconds more.
//! A refusal counts only at the member's own URL. Another address may be a tunnel, which can end alone.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError, Endpoint, Responses};

use super::{RETRY_INTERVAL, fence, say};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

type Stream = Responses<pb::LeaseKeepAliveResponse>;

pub(super) struct Member {
    pub endpoint: Endpoint,
    /// True if the member advertises that endpoint.
    pub is_direct: bool,
}

/// Returns the members of an etcd, and none for Quorate.
///
/// # Errors
/// Fails if a member does not answer, because its end could not be observed.
pub(super) async fn find(source: &Client) -> Result<Vec<Member>, ClientError> {
    if !fence::is_etcd(source).await? {
        return Ok(Vec::new());
    }
    let list = source.read(&pb::MemberListRequest { linearizable: true }).await?;
    let cluster = list.header.map_or(0, |header| header.cluster_id);
    join_all(list.members.iter().map(|member| reach(source, cluster, member))).await.into_iter().collect()
}

async fn reach(source: &Client, cluster: u64, member: &pb::Member) -> Result<Member, ClientError> {
    let own = member.client_ur_ls.iter().filter_map(|url| url.parse().ok());
    let own = own.map(|endpoint| Member { endpoint, is_direct: true });
    let given = source.endpoints().iter().cloned().map(|endpoint| Member { endpoint, is_direct: false });
    for candidate in Vec::from_iter(own.chain(given)) {
        let Ok(connection) = source.open(&candidate.endpoint).await else { continue };
        let header = connection.call(&pb::StatusRequest {}).await.ok().and_then(|status| status.header);
        if header.is_some_and(|header| (header.cluster_id, header.member_id) == (cluster, member.id)) {
            return Ok(candidate);
        }
    }
    Err(ClientError::Input(format!(
        "the member {:x} of etcd does not answer, so it could go on serving clients after the move: start it, add \
         its address to --from, or remove it from etcd; the clients are still at the source",
        member.id
    )))
}

/// Says `request`, and returns once no member runs.
pub(super) async fn until_stopped(source: &Client, members: &[Member], request: &str) {
    let members = Vec::from_iter(members.iter().map(|member| member.endpoint.clone()));
    loop {
        let streams = join_all(members.iter().map(|member| open_stream(source, member))).await;
        say(request);
        join_all(members.iter().zip(streams).map(|(member, stream)| until_gone(source, member, stream)))
            .await;
        // A member may have been started again meanwhile.
        if !join_all(members.iter().map(is_refusing)).await.contains(&false) {
            return;
        }
    }
}

async fn until_gone(source: &Client, member: &Endpoint, mut stream: Option<Stream>) {
    loop {
        if let Some(stream) = &mut stream {
            while let Ok(Some(_)) = stream.next().await {}
        }
        if is_refusing(member).await {
            return say(&format!("{member} has stopped"));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        source.start_over();
        stream = open_stream(source, member).await;
    }
}

async fn open_stream(source: &Client, member: &Endpoint) -> Option<Stream> {
    let opening =
        async { source.open(member).await.ok()?.converse(&pb::LeaseKeepAliveRequest { id: 0 }).await.ok() };
    tokio::time::timeout(ANSWER_TIMEOUT, opening).await.ok()?
}

async fn is_refusing(member: &Endpoint) -> bool {
    let opened = Client::for_endpoints(vec![member.clone()], None, ANSWER_TIMEOUT).open(member).await;
    // A Unix socket is removed when its server stops.
    let is_proof = |why: &String| why.contains("Connection refused") || why.contains("No such file");
    matches!(opened, Err(ClientError::Unreachable(refusals)) if refusals.iter().any(is_proof))
}
