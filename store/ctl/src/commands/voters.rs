//! `quorate voters`: shows which members vote, and sets how many do.

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::json;

use super::output::with_commas;
use super::{Context, explain_release};

/// Show which members vote in the default keyspace, or set how many do. The others are observers
#[derive(Debug, Clone, clap::Args)]
pub struct Voters {
    /// How many members vote. With auto, all of up to seven members do, and five of a larger cluster
    #[arg(value_parser = ["5", "all", "auto"])]
    number: Option<String>,
}

impl Voters {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let Some(policy) = self.number else { return list(context).await };
        let request = pb::VotersSetRequest { policy: policy.clone() };
        context.client.write(&request).await.map_err(explain_release)?;
        let text = format!("The setting is {policy}; `quorate voters` shows which members vote\n");
        context.output.show(&json!({ "policy": policy }), text)
    }
}

async fn list(context: &Context) -> Result<(), ClientError> {
    let answer = context.client.read(&pb::VotersGetRequest {}).await.map_err(explain_release)?;
    let pb::VotersGetResponse { policy, wanted, members } = &answer;
    let in_json =
        |it: &pb::MemberRole| json!({ "id": it.id, "name": it.name, "zone": it.zone, "role": it.role });
    let json =
        json!({ "policy": policy, "wanted": wanted, "members": Vec::from_iter(members.iter().map(in_json)) });
    let row =
        |it: &pb::MemberRole| vec![format!("{:x}", it.id), it.name.clone(), it.zone.clone(), it.role.clone()];
    let mut rows = Vec::from_iter(members.iter().map(row));
    rows.sort_by_key(|row| (row[3] != "voter", row[2].clone(), row[1].clone()));
    context.output.show_rows(&(&answer, json), &["ID", "NAME", "ZONE", "ROLE"], &rows, with_commas)?;
    eprintln!("The setting is {policy}.");
    if members.iter().filter(|it| it.role == "voter").count() != *wanted as usize {
        eprintln!("There will be {wanted} voters once enough members are up and have caught up.");
    }
    Ok(())
}
