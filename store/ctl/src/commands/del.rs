//! `quorate del`: deletes a key, or a range of keys, and prints how many there were.

use quorate_api::proto::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse};
use quorate_client::ClientError;

use super::output::Output;
use super::{Context, Keys, get};

/// Delete a key, or a range of keys, and print how many were deleted
#[derive(Debug, Clone, clap::Args)]
pub struct Del {
    #[command(flatten)]
    keys: Keys,
    /// Has no effect; accepted because newer releases of etcdctl ask for this flag to delete a range
    #[arg(long, requires = "range_end")]
    range: bool,
    /// Also print the deleted keys and their values
    #[arg(long)]
    prev_kv: bool,
}

impl Del {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let answer = context.client.write(&self.request()).await;
        let answer = answer.map_err(|error| self.keys.explain(error))?;
        context.output.show(&answer, text(&answer, context.output))
    }

    pub(super) fn request(&self) -> DeleteRangeRequest {
        let (key, range_end) = self.keys.interval();
        DeleteRangeRequest { key, range_end, prev_kv: self.prev_kv }
    }
}

pub(super) fn text(answer: &DeleteRangeResponse, output: Output) -> Vec<u8> {
    let mut out = format!("{}\n", answer.deleted).into_bytes();
    answer.prev_kvs.iter().for_each(|record| get::append(&mut out, record, output));
    out
}
