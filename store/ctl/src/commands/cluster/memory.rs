//! The members' memory in the status.

use quorate_api::proto::quorate as pb;
use serde_json::{Value, json};

use crate::commands::names::Names;
use crate::commands::output::size;

/// One keyspace gets three quarters of a budget, so the warning must come before that.
const BUDGET_PERCENT: u64 = 70;
const RESIDENT_PERCENT: u64 = 90;

pub(super) fn to_json(member: &pb::MemberHealth) -> Value {
    let entry =
        |it: &pb::MemoryUsage| (it.name.clone(), json!({ "used": it.used_bytes, "limit": it.limit_bytes }));
    Value::Object(member.memory.iter().map(entry).collect())
}

/// Returns a sentence if the member's memory, or one of its budgets, is nearly used up.
pub(super) fn warning(member: &pb::MemberHealth, names: &Names) -> Option<String> {
    let size = |bytes: u64| size(i64::try_from(bytes).unwrap_or(i64::MAX));
    let (holders, budgets): (Vec<_>, Vec<_>) = member.memory.iter().partition(|it| it.limit_bytes == 0);
    let scarce = budgets.into_iter().filter_map(|usage| {
        let (what, percent) = match usage.name.as_str() {
            "resident_bytes" => ("--memory-limit", RESIDENT_PERCENT),
            budget => (budget, BUDGET_PERCENT),
        };
        let amount =
            |count: u64| if usage.name.ends_with("_bytes") { size(count) } else { count.to_string() };
        (usage.used_bytes.saturating_mul(100) > usage.limit_bytes.saturating_mul(percent))
            .then(|| format!("{} of {} ({what})", amount(usage.used_bytes), amount(usage.limit_bytes)))
    });
    let scarce = Vec::from_iter(scarce).join(", ");
    let most = holders
        .first()
        .map(|it| format!(" The {} holds most memory, {} in all.", it.name, size(it.used_bytes)));
    let most = most.unwrap_or_default();
    (!scarce.is_empty()).then(|| format!("{} is near or over a limit: {scarce}.{most}", names.of(member.id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scarce_memory_is_named() {
        let names = [(0, "m0".to_owned())].into_iter().collect();
        let warning_at = |used_bytes| {
            let usage = |name: &str| pb::MemoryUsage { name: name.into(), used_bytes, limit_bytes: 100 };
            let memory = ["resident_bytes", "body_bytes"].map(usage).into();
            warning(&pb::MemberHealth { memory, ..Default::default() }, &names)
        };
        assert_eq!(warning_at(70), None);
        assert_eq!(
            warning_at(80).as_deref(),
            Some("m0 is near or over a limit: 80 B of 100 B (body_bytes).")
        );
        assert!(warning_at(95).is_some_and(|text| text.contains("--memory-limit")));
    }
}
