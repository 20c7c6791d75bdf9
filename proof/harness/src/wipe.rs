//! Tests that a member that has lost its whole disk can be replaced with `--replace-lost-disk`.
//!
//! In each repetition a member is killed (alternately a follower and the leader), its data directory is
//! removed, and keys are written while it is down. An ordinary start must fail with a message that mentions
//! the flag. Then the member is started with only that flag added. It must reach the state of the others
//! within [`RECOVERY_TIMEOUT`]. Afterwards it must survive an ordinary restart, and its vote must count: with
//! one of the others killed, the cluster must still accept writes.

use std::time::{Duration, Instant};

use quorate_api::proto::etcdserverpb as pb;

use crate::{Cluster, raw};

/// The longest time a member may take to recover.
pub const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

const REPLACE: &str = "--replace-lost-disk";

/// Wipes one member in each of `rounds` repetitions. Returns the time that each member took to recover.
///
/// # Errors
/// Fails if an expectation is not met. The error names the expectation and the repetition.
pub fn run(cluster: &mut Cluster, rounds: usize, keys: u64) -> Result<Vec<Duration>, String> {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let mut took = Vec::new();
    for round in 0..rounds {
        let leader = runtime.block_on(cluster.leader());
        runtime.block_on(write(cluster, leader, &format!("wipe/{round}/"), keys))?;
        runtime.block_on(cluster.agree());
        let lost = if round % 2 == 0 { (leader + 1) % cluster.len() } else { leader };
        cluster.kill(lost);
        std::fs::remove_dir_all(cluster.data_dir(lost)).map_err(|error| error.to_string())?;
        let without = runtime.block_on(cluster.leader());
        runtime.block_on(write(cluster, without, &format!("wipe/{round}/away/"), keys / 4))?;
        empty_handed(cluster, lost).map_err(|why| format!("round {round}: {why}"))?;
        let begun = Instant::now();
        cluster.launch_with(lost, &[REPLACE]);
        whole(cluster, &runtime, lost, without, begun).map_err(|why| format!("round {round}: {why}"))?;
        took.push(begun.elapsed());
        // Kill the member at once, before the cluster can have made it a voter again.
        cluster.kill(lost);
        cluster.restart(lost);
        runtime.block_on(all_vote(cluster, without, lost)).map_err(|why| format!("round {round}: {why}"))?;
        // Kill another member, so that the cluster needs the replaced member's vote and acknowledgements.
        cluster.kill(without);
        let leader = runtime.block_on(cluster.leader());
        runtime.block_on(write(cluster, leader, &format!("wipe/{round}/with/"), 10))?;
        cluster.restart(without);
        runtime.block_on(cluster.agree());
    }
    Ok(took)
}

/// Checks that a start without `--replace-lost-disk` fails. It must fail, because the member has forgotten
/// its votes and its log.
fn empty_handed(cluster: &mut Cluster, lost: usize) -> Result<(), String> {
    cluster.launch(lost);
    let status = cluster.member_mut(lost).ends();
    cluster.member(lost).await_output();
    let said = cluster.member(lost).everything();
    cluster.bury(lost);
    match status.code() {
        Some(code) if code != 0 && said.contains(REPLACE) => Ok(()),
        _ => Err(format!(
            "m{lost}, started with an empty disk, ended with {status} and no word of {REPLACE}: {said}"
        )),
    }
}

/// Puts keys through one member. A put that fails, for example during an election, is repeated.
async fn write(cluster: &Cluster, at: usize, prefix: &str, keys: u64) -> Result<(), String> {
    let mut client = cluster.client(at).await;
    for number in 0..keys {
        let begun = Instant::now();
        while let Err(error) = client.put(format!("{prefix}{number:06}"), "value ".repeat(20), None).await {
            if begun.elapsed() > RECOVERY_TIMEOUT {
                return Err(format!("a put is refused: {error}"));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

/// Waits until the replaced member `lost` votes again. The member list must be complete and have no learner,
/// and some member must have logged the promotion. The list alone is not enough: it shows the desired
/// membership before the change is complete, while a quorum of the previous voters is still needed.
pub async fn all_vote(cluster: &Cluster, at: usize, lost: usize) -> Result<(), String> {
    let begun = Instant::now();
    let status = raw::status(&cluster.endpoint(lost)).await;
    let id = status.and_then(|status| status.header).map_or(0, |header| header.member_id);
    let votes = format!("({id:x}) votes");
    loop {
        // Look for the promotion in the members' logs. Stop requiring it after a while, because it may never
        // be logged if the leader has changed.
        let said = (0..cluster.len()).any(|at| cluster.log(at).contains(&votes))
            || begun.elapsed() > RECOVERY_TIMEOUT / 4;
        let member = cluster.raw(at);
        let asked = member.call(pb::MemberListRequest { linearizable: true });
        let list = match tokio::time::timeout(RECOVERY_TIMEOUT, asked).await {
            Ok(Ok(answer)) => answer.members,
            _ => Vec::new(),
        };
        if said && list.len() == cluster.len() && list.iter().all(|member| !member.is_learner) {
            return Ok(());
        }
        if begun.elapsed() > RECOVERY_TIMEOUT {
            return Err(format!("not all are voters: {list:?}: {}", cluster.post_mortem()));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until the member `lost` has the same history as the member `other`.
fn whole(
    cluster: &mut Cluster,
    runtime: &tokio::runtime::Runtime,
    lost: usize,
    other: usize,
    begun: Instant,
) -> Result<(), String> {
    loop {
        if let Some(status) = cluster.member_mut(lost).ended() {
            let everything = cluster.member(lost).everything();
            return Err(format!("m{lost} ended with {status}: {everything}"));
        }
        let hash = |at: usize| {
            let endpoint = cluster.endpoint(at);
            runtime.block_on(async {
                tokio::time::timeout(RECOVERY_TIMEOUT, raw::hash_kv(&endpoint, 0)).await.ok().flatten()
            })
        };
        let (mine, theirs) = (hash(lost), hash(other));
        if mine.is_some() && mine == theirs {
            return Ok(());
        }
        if begun.elapsed() > RECOVERY_TIMEOUT {
            return Err(format!("m{lost} has {mine:?}, m{other} {theirs:?}: {}", cluster.post_mortem()));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}
