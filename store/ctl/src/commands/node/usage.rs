//! What `quorate node` shows of a member's bytes and load, and of the progress of its drain.

use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_cli::bytes;
use serde_json::Value;

use crate::commands::{Context, cluster};

/// The pause between two measurements of a drain. Each makes all members report.
const MEASURE_INTERVAL: Duration = Duration::from_secs(2);

fn measured(member: Option<&pb::MemberHealth>) -> Option<pb::MemberUsage> {
    member?.usage.filter(|usage| usage.is_measured)
}

/// Returns the size of a member's data, and its processor time in percent of one core.
pub(super) fn columns(member: Option<&pb::MemberHealth>) -> [String; 2] {
    match measured(member) {
        Some(usage) => [bytes(usage.stored_bytes), format!("{}%", usage.cpu_millicores / 10)],
        None => ["-"; 2].map(String::from),
    }
}

pub(super) fn add_to_json(json: &mut Value, member: &pb::MemberHealth) {
    let usage = measured(Some(member));
    json["stored_bytes"] = usage.map(|it| it.stored_bytes).into();
    json["cpu_millicores"] = usage.map(|it| it.cpu_millicores).into();
    json["bytes_to_drain"] = member.usage.map(|it| it.bytes_to_drain).into();
}

/// The bytes that a drain has copied since the command began.
#[derive(Default)]
pub(super) struct Drain {
    measured_at: Option<Instant>,
    left_bytes: u64,
    /// The most and the least that were ever left.
    total_bytes: u64,
    least_bytes: Option<u64>,
}

impl Drain {
    /// Measures if that is due. Returns true if less is left than ever before.
    pub async fn measure(&mut self, context: &Context, id: u64) -> bool {
        if self.measured_at.is_some_and(|at| at.elapsed() < MEASURE_INTERVAL) {
            return false;
        }
        let members = cluster::status(context).await.unwrap_or_default().members;
        self.measured_at = Some(Instant::now());
        let usage = members.iter().find(|member| member.id == id).and_then(|member| member.usage);
        usage.is_some_and(|usage| self.record(usage.bytes_to_drain))
    }

    fn record(&mut self, left_bytes: u64) -> bool {
        self.left_bytes = left_bytes;
        self.total_bytes = self.total_bytes.max(left_bytes);
        let is_least = self.least_bytes.is_none_or(|least| left_bytes < least);
        if is_least {
            self.least_bytes = Some(left_bytes);
        }
        is_least
    }

    /// Returns `None` if the sizes are unknown.
    pub fn text(&self) -> Option<String> {
        let total = self.total_bytes;
        (total > 0).then(|| format!("{} of {} copied", bytes(total - self.left_bytes), bytes(total)))
    }
}
