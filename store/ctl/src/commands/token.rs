//! `quorate token`: makes, lists and revokes the tokens with which machines join a cluster of `quorate init`.

use quorate_api::duration::parse_duration;
use quorate_api::proto::quorate as pb;
use quorate_cli::{counted, timestamp};
use quorate_client::ClientError;
use serde_json::json;

use super::authority::explain_level;
use super::output::{make_private, with_commas};
use super::{Context, explain_release};

/// Print the command with which another machine joins this cluster, or list and revoke such tokens
#[derive(Debug, Clone, clap::Args)]
pub struct Token {
    #[command(subcommand)]
    action: Option<Action>,
    /// How long the token is valid
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_seconds)]
    ttl: u64,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// List the valid tokens
    List,
    /// Make a token invalid. Machines that have joined with it stay members
    Revoke {
        /// The id that `quorate token list` shows, or the token itself
        #[arg(value_name = "ID", required_unless_present = "all")]
        id: Option<String>,
        /// Revoke every token
        #[arg(long, conflicts_with = "id")]
        all: bool,
    },
}

fn parse_seconds(text: &str) -> Result<u64, &'static str> {
    let seconds = parse_duration(text).map(|time| time.as_secs());
    seconds.filter(|seconds| *seconds > 0).ok_or("write a duration of at least 1s, such as 30m or 24h")
}

impl Token {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self.action {
            None => create(context, self.ttl).await.map_err(explain_release),
            Some(Action::List) => list(context).await.map_err(explain_level),
            Some(Action::Revoke { id, all }) => {
                let request = pb::JoinTokenRevokeRequest { token: id.unwrap_or_default(), all };
                let ids = context.client.write(&request).await.map_err(explain_level)?.ids;
                let text = format!("Revoked {}\n", counted(ids.len() as u64, "token"));
                context.output.show(&json!({ "ids": ids }), text)
            }
        }
    }
}

async fn create(context: &Context, ttl_seconds: u64) -> Result<(), ClientError> {
    let pb::JoinTokenCreateResponse { token, id } =
        context.client.write(&pb::JoinTokenCreateRequest { ttl_seconds }).await?;
    let line = format!("echo {token} | quorate join --data-dir DIR --address HOST");
    let json = json!({ "token": token, "id": id, "ttl_seconds": ttl_seconds, "command": line });
    make_private();
    context.output.show(&json, line + "\n")
}

async fn list(context: &Context) -> Result<(), ClientError> {
    let answer = context.client.read(&pb::JoinTokenListRequest {}).await?;
    let time = |seconds: u64| timestamp(seconds.saturating_mul(1000));
    let rows =
        Vec::from_iter(answer.tokens.iter().map(|it| {
            vec![it.id.clone(), it.user.clone(), time(it.created_seconds), time(it.expires_seconds)]
        }));
    let tokens = Vec::from_iter(answer.tokens.iter().map(|it| {
        json!({
            "id": it.id,
            "user": it.user,
            "created_seconds": it.created_seconds,
            "expires_seconds": it.expires_seconds,
        })
    }));
    let json = json!({ "tokens": tokens });
    context.output.show_rows(&(&answer, json), &["ID", "USER", "CREATED", "EXPIRES"], &rows, with_commas)
}
