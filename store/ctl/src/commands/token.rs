//! `quorate token`: prints the command with which another machine joins a cluster of `quorate init`.

use quorate_api::duration::parse_duration;
use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::json;

use super::{Context, explain_release};

/// Print the command with which another machine joins this cluster
#[derive(Debug, Clone, clap::Args)]
pub struct Token {
    /// How long the token is valid
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_seconds)]
    ttl: u64,
}

fn parse_seconds(text: &str) -> Result<u64, &'static str> {
    let seconds = parse_duration(text).map(|time| time.as_secs());
    seconds.filter(|seconds| *seconds > 0).ok_or("write a duration of at least 1s, such as 30m or 24h")
}

impl Token {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let request = pb::JoinTokenCreateRequest { ttl_seconds: self.ttl };
        let token = context.client.write(&request).await.map_err(explain_release)?.token;
        let line = format!("quorate join {token} --data-dir DIR --address HOST");
        let json = json!({ "token": token, "ttl_seconds": self.ttl, "command": line });
        context.output.show(&json, line + "\n")
    }
}
