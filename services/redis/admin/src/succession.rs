//! Prepares a shard to succeed a first shard that is lost for good.
//!
//! The successor's users will replace those of all other shards. It may have missed a revocation, and nothing
//! durable says which shard is the most current. So it disables each user on which the shards disagree.

use quorate_node::Cluster;
use quorate_resp::Frame;
use tonic::Status;

use crate::users::{command, reconcile, send};

/// Returns the successor, which is the oldest of the `survivors`. All of them must answer.
pub async fn prepare(cluster: &Cluster, name: &str, mut survivors: Vec<u32>) -> Result<u32, Status> {
    survivors.sort_unstable();
    let mut lists = Vec::new();
    for shard in &survivors {
        let Frame::Array(list) = command(cluster, *shard, &["ACL", "LIST"]).await? else {
            return Err(Status::internal("quorate: a cache does not list its users"));
        };
        lists.push(list);
    }
    if lists.first().is_none_or(Vec::is_empty) {
        return Err(Status::failed_precondition(
            "quorate: the cache has lost its users and settings: delete it, and restore or create it",
        ));
    }
    let successor = survivors[0];
    for user in disputed_users(&lists[0], &lists[1..]) {
        let mut request = Vec::new();
        quorate_resp::encode_request(&[&b"ACL"[..], &b"SETUSER"[..], &user[..], &b"off"[..]], &mut request);
        send(cluster, successor, request).await?;
        cluster.node.events.note("cache user disabled", &format!("{} of {name}", user.escape_ascii()));
    }
    if cluster.directory().has_closed_keyspaces() {
        reconcile(cluster, successor, name).await?;
    }
    Ok(successor)
}

/// Compares replies to `ACL LIST`. An empty one is that of a new shard, which has never had users.
fn disputed_users(own: &[Frame], others: &[Vec<Frame>]) -> Vec<Vec<u8>> {
    let name = |line: &Frame| match line {
        Frame::Bulk(line) => line.split(|byte| *byte == b' ').nth(1).map(<[u8]>::to_vec),
        _ => None,
    };
    let is_disputed = |line: &&Frame| others.iter().any(|list| !list.is_empty() && !list.contains(line));
    own.iter().filter(is_disputed).filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_that_another_shard_has_changed_or_deleted_is_disputed() {
        let list = |lines: &[&str]| Vec::from_iter(lines.iter().map(|it| Frame::Bulk(it.as_bytes().into())));
        let own = list(&["user ann on #1", "user bob on #2", "user eve on #3"]);
        let others = [own.clone(), Vec::new(), list(&["user ann on #1", "user bob on #4"])];
        assert_eq!(disputed_users(&own, &others), [b"bob".to_vec(), b"eve".to_vec()]);
    }
}
