//! `quorate upgrade`: shows which releases the members run, and controls whether the cluster may give up
//! compatibility with the previous release.

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::downgrade_request::DowngradeAction;
use quorate_client::ClientError;
use serde_json::json;

use super::output::with_commas;
use super::{Context, endpoint, incomplete};

/// Show each member's release, and control whether members can go back to the previous release
#[derive(Debug, Clone, clap::Args)]
pub struct Upgrade {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Clone, Copy, clap::Subcommand)]
enum Action {
    /// Keep the cluster at its current level (data and protocol version), so that members can go back to the
    /// previous release
    Hold,
    /// Let the cluster's level (data and protocol version) rise once all members support the next level.
    /// After that, members cannot go back to the previous release
    Resume,
}

impl Upgrade {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self.action {
            Some(Action::Hold) => hold(context).await?,
            Some(Action::Resume) => change(context, DowngradeAction::Cancel, String::new()).await?,
            None => {}
        }
        show(context).await
    }
}

/// Keeps the cluster at its current level. This uses etcd's downgrade request, so etcd's clients see a
/// downgrade in progress.
async fn hold(context: &Context) -> Result<(), ClientError> {
    let status = context.client.read(&pb::StatusRequest {}).await?;
    let numbers: Vec<u64> = status.version.split('.').map_while(|part| part.parse().ok()).collect();
    let [major, minor, ..] = numbers[..] else { return Err(incomplete("version")) };
    change(context, DowngradeAction::Enable, format!("{major}.{}", minor.saturating_sub(1))).await
}

async fn change(context: &Context, action: DowngradeAction, version: String) -> Result<(), ClientError> {
    let request = pb::DowngradeRequest { action: action as i32, version };
    context.client.write(&request).await.map(drop)
}

async fn show(context: &Context) -> Result<(), ClientError> {
    let client = endpoint::targets(context, !context.has_endpoints).await?;
    let (replies, names) = endpoint::statuses_and_names(context, &client).await;
    let (answers, result) = endpoint::answers(replies)?;
    let row = |(endpoint, status): &(String, pb::StatusResponse)| {
        let id = status.header.as_ref().map_or(0, |header| header.member_id);
        let highest = status.max_level.max(FIRST).to_string();
        vec![endpoint.clone(), names.of(id), release(status), status.level.max(FIRST).to_string(), highest]
    };
    let member = |(endpoint, status): &(String, pb::StatusResponse)| {
        json!({
            "endpoint": endpoint,
            "release": release(status),
            "level": status.level.max(FIRST),
            "maxLevel": status.max_level.max(FIRST),
        })
    };
    let statuses: Vec<&pb::StatusResponse> = answers.iter().map(|(_, status)| status).collect();
    let held = statuses.iter().any(|status| status.downgrade_info.as_ref().is_some_and(|info| info.enabled));
    let json = json!({ "held": held, "members": answers.iter().map(member).collect::<Vec<_>>() });
    let rows: Vec<Vec<String>> = answers.iter().map(row).collect();
    context.output.show_rows(
        &json,
        &["ENDPOINT", names.heading(), "RELEASE", "LEVEL", "HIGHEST"],
        &rows,
        with_commas,
    )?;
    eprintln!("{}", meaning(&statuses, held));
    result
}

/// The level that is assumed for a member whose release is too old to report one.
const FIRST: u32 = 3;

fn release(status: &pb::StatusResponse) -> String {
    if status.release.is_empty() { "before 0.2".to_owned() } else { status.release.clone() }
}

/// Returns text that tells the operator the cluster's current level, and whether and when it will rise.
fn meaning(members: &[&pb::StatusResponse], held: bool) -> String {
    let level = members.iter().map(|status| status.level).max().unwrap_or(0).max(FIRST);
    let highest = members.iter().map(|status| status.max_level).max().unwrap_or(0).max(FIRST);
    let hold = if held { " It is held there: see `quorate upgrade resume`." } else { "" };
    if highest == level {
        return format!("The cluster is at level {level}, the highest that its members can do.{hold}");
    }
    let behind = members.iter().filter(|status| status.max_level.max(FIRST) < highest).count();
    let rises = match (held, behind) {
        (true, _) => String::new(),
        (false, 0) => format!(" It is about to rise to {}.", level + 1),
        (false, 1) => format!(" It rises to {} once 1 more member is upgraded.", level + 1),
        (false, _) => format!(" It rises to {} once {behind} more members are upgraded.", level + 1),
    };
    format!("The cluster is at level {level}: members can go back to the release before.{rises}{hold}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operator_learns_whether_there_is_a_way_back() {
        let status = |level, max_level| pb::StatusResponse { level, max_level, ..Default::default() };
        let (first, old, new, raised) = (status(0, 0), status(4, 4), status(4, 5), status(5, 5));
        for (members, held, expected) in [
            (
                vec![&first, &status(3, 4)],
                false,
                "at level 3: members can go back to the release before. It rises to 4 once 1 more member is upgraded.",
            ),
            (vec![&old, &new], true, "at level 4: members can go back to the release before. It is held"),
            (
                vec![&new, &new],
                false,
                "at level 4: members can go back to the release before. It is about to rise to 5.",
            ),
            (vec![&raised, &raised], false, "at level 5, the highest that its members can do."),
        ] {
            let said = meaning(&members, held);
            assert!(said.contains(expected), "{said}");
        }
    }
}
