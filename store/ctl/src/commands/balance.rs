//! `quorate balance`: turns balancing on and off, and limits its rate.

use quorate_api::proto::quorate as pb;
use quorate_cli::parse_size;
use quorate_client::ClientError;
use serde_json::json;

use super::{Context, run_repeatable};

/// Show or set whether replicas move for more even counts, disks and loads
#[derive(Debug, Clone, clap::Args)]
pub struct Balance {
    /// While balancing is off, replicas still move for repair, drains and zones
    #[arg(value_parser = ["on", "off"])]
    state: Option<String>,
    /// The most that balancing moves to or from a member each second, on average, such as 100MB
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate: Option<u64>,
}

fn parse_rate(text: &str) -> Result<u64, &'static str> {
    match parse_size(text) {
        Ok(0) => Err("the rate must be above 0; `quorate balance off` stops balancing"),
        size => size.map_err(|_| "write the bytes for one second, such as 100MB"),
    }
}

impl Balance {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        run_repeatable(context, async |context| self.apply(context).await).await
    }

    async fn apply(self, context: &Context) -> Result<(), ClientError> {
        if let Some(rate_bytes) = self.rate {
            context.client.write(&pb::BalancingLimitRequest { rate_bytes }).await?;
        }
        if let Some(state) = self.state {
            context.client.write(&pb::BalancingSwitchRequest { off: state == "off" }).await?;
        }
        let pb::BalancingGetResponse { off, rate_bytes } =
            context.client.read(&pb::BalancingGetRequest {}).await?;
        let state = if off { "off" } else { "on" };
        let rate = quorate_cli::bytes(rate_bytes);
        let text = format!("Balancing is {state}. Its limit is {rate} a second for each member.\n");
        context.output.show(&json!({ "off": off, "rate_bytes": rate_bytes }), text)
    }
}
