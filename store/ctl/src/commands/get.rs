//! `quorate get`: keys and their values, each on a line of its own.

use quorate_api::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_api::proto::etcdserverpb::{RangeRequest, RangeResponse};
use quorate_api::proto::mvccpb::KeyValue;
use quorate_client::ClientError;
use tonic::metadata::AsciiMetadataValue;

use super::output::{Format, Output};
use super::{Context, Keys, print};

/// Print a key and its value, or a range of keys
#[derive(Debug, Clone, clap::Args)]
pub struct Get {
    #[command(flatten)]
    keys: Keys,
    /// Read at this revision [default: the latest]
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..), default_value_t = 0, hide_default_value = true)]
    rev: i64,
    /// Maximum number of keys (0: no limit)
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..), default_value_t = 0)]
    limit: i64,
    /// Order of the results
    #[arg(long, value_enum, ignore_case = true)]
    order: Option<Order>,
    /// Field to sort the results by
    #[arg(long, value_enum, ignore_case = true)]
    sort_by: Option<SortBy>,
    /// How current the read must be. l: linearizable, the latest data; s or any: serializable, possibly
    /// stale, needs no quorum; bounded=MILLISECONDS: at most that stale; session=REVISION: at least that
    /// revision; lease: like l, but relies on clocks if the members have --read-lease-drift-percent
    #[arg(long, default_value = "l")]
    consistency: AsciiMetadataValue,
    /// Leave out keys last changed before this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    min_mod_rev: i64,
    /// Leave out keys last changed after this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    max_mod_rev: i64,
    /// Leave out keys created before this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    min_create_rev: i64,
    /// Leave out keys created after this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    max_create_rev: i64,
    /// Print the keys only
    #[arg(long, conflicts_with = "count_only")]
    keys_only: bool,
    /// Print the number of keys only
    #[arg(long)]
    count_only: bool,
    /// Print the values only
    #[arg(long, conflicts_with_all = ["keys_only", "count_only"])]
    print_value_only: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Order {
    Ascend,
    Descend,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum SortBy {
    Create,
    Key,
    Modify,
    Value,
    Version,
}

impl Get {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = match self.consistency.to_str() {
            Ok("l" | "s") => context.client.clone(),
            _ => context.client.with_consistency(self.consistency.clone()),
        };
        let answer = client.read(&self.request()).await;
        let answer = answer.map_err(|error| self.keys.explain(error))?;
        // The text is built only if it is printed: there may be many keys.
        match context.output.write_out {
            None | Some(Format::Simple | Format::Table) => print(&self.text(&answer, context.output))?,
            _ => context.output.show(&answer, "")?,
        }
        let shown = answer.kvs.len() as i64;
        if answer.more {
            eprintln!("quorate: {} more keys are not shown (--limit {shown})", answer.count - shown);
        }
        Ok(())
    }

    pub(super) fn request(&self) -> RangeRequest {
        let (key, range_end) = self.keys.interval();
        let target = match self.sort_by {
            None | Some(SortBy::Key) => SortTarget::Key,
            Some(SortBy::Create) => SortTarget::Create,
            Some(SortBy::Modify) => SortTarget::Mod,
            Some(SortBy::Value) => SortTarget::Value,
            Some(SortBy::Version) => SortTarget::Version,
        };
        let order = match (self.order, self.sort_by) {
            (Some(Order::Descend), _) => SortOrder::Descend,
            (Some(Order::Ascend), _) | (None, Some(_)) => SortOrder::Ascend,
            (None, None) => SortOrder::None,
        };
        RangeRequest {
            key,
            range_end,
            revision: self.rev,
            limit: self.limit,
            sort_order: order as i32,
            sort_target: target as i32,
            serializable: self.consistency == "s",
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.min_mod_rev,
            max_mod_revision: self.max_mod_rev,
            min_create_revision: self.min_create_rev,
            max_create_revision: self.max_create_rev,
        }
    }

    fn text(&self, answer: &RangeResponse, output: Output) -> Vec<u8> {
        if self.count_only {
            return format!("{}\n", answer.count).into_bytes();
        }
        let mut out = Vec::new();
        for record in &answer.kvs {
            if !self.print_value_only {
                line(&mut out, &record.key, output.hex);
            }
            line(&mut out, &record.value, output.hex);
        }
        out
    }
}

/// Appends `bytes` (a key or a value) to `out` as one line. If `hex` is true, each byte is written as `\xNN`.
fn line(out: &mut Vec<u8>, bytes: &[u8], hex: bool) {
    if hex {
        out.extend(bytes.iter().flat_map(|byte| format!("\\x{byte:02x}").into_bytes()));
    } else {
        out.extend_from_slice(bytes);
    }
    out.push(b'\n');
}

/// Appends a key-value pair as etcdctl does: the key on a line, the value on the next.
pub(super) fn append(out: &mut Vec<u8>, record: &KeyValue, output: Output) {
    line(out, &record.key, output.hex);
    line(out, &record.value, output.hex);
}
