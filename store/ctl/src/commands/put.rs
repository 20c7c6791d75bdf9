//! `quorate put`: one key, one value.

use std::ffi::OsString;
use std::io::Read;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb::{PutRequest, PutResponse};
use quorate_client::ClientError;

use super::output::Output;
use super::{Context, bytes_of, get, lease_id};

/// Set a key to a value
#[derive(Debug, Clone, clap::Args)]
pub struct Put {
    /// The key
    key: OsString,
    /// The value [default: read from standard input]; write `--` before a value that begins with a dash
    value: Option<OsString>,
    /// Attach the key to the lease with this id (hexadecimal)
    #[arg(long, value_parser = lease)]
    lease: Option<i64>,
    /// Also print the key with its previous value
    #[arg(long)]
    prev_kv: bool,
    /// Keep the key's current value, for example to change only its lease
    #[arg(long, conflicts_with = "value")]
    ignore_value: bool,
    /// Keep the key's current lease
    #[arg(long, conflicts_with = "lease")]
    ignore_lease: bool,
}

/// Parses a lease id. Like etcdctl, it accepts 0 for no lease.
fn lease(text: &str) -> Result<i64, String> {
    if text == "0" { Ok(0) } else { lease_id(text) }
}

impl Put {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let mut request = self.request();
        if self.value.is_none() && !self.ignore_value {
            request.value = standard_input()?;
        }
        let answer = context.client.write(&request).await?;
        context.output.show(&answer, text(&answer, context.output))
    }

    /// Returns true if the value is on the command line, or not needed.
    pub(super) fn has_value(&self) -> bool {
        self.value.is_some() || self.ignore_value
    }

    pub(super) fn request(&self) -> PutRequest {
        PutRequest {
            key: bytes_of(&self.key),
            value: self.value.as_ref().map_or_else(Bytes::new, bytes_of),
            lease: self.lease.unwrap_or(0),
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        }
    }
}

pub(super) fn text(answer: &PutResponse, output: Output) -> Vec<u8> {
    let mut out = b"OK\n".to_vec();
    if let Some(before) = &answer.prev_kv {
        get::append(&mut out, before, output);
    }
    out
}

fn standard_input() -> Result<Bytes, ClientError> {
    let mut value = Vec::new();
    let read = std::io::stdin().lock().read_to_end(&mut value);
    read.map_err(|error| ClientError::Io { what: "reading the value from standard input".into(), error })?;
    Ok(value.into())
}
