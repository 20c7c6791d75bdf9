//! `quorate files erasure`: sets the erasure code and its rate, and shows how far the conversion is.

use std::collections::BTreeMap;

use quorate_api::proto::quorate as pb;
use quorate_cli::{Context, bytes, counted, format_quota, parse_size};
use quorate_client::ClientError;
use serde_json::{Value, json};

/// The most obstacles that a status lists. Each has the members that meet it.
const MAX_OBSTACLES: usize = 5;

/// The members refuse a lower rate.
const MIN_RATE_BYTES: u64 = 100_000;

#[derive(Debug, Clone, clap::Args)]
pub(super) struct Erasure {
    /// K+M for K data and M parity fragments, such as 4+2; or `off`, for copies
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    code: Option<String>,
    /// The most that each member converts in a second, such as 100MB
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate: Option<u64>,
}

fn parse_rate(text: &str) -> Result<u64, &'static str> {
    let bytes = parse_size(text).ok().filter(|bytes| *bytes >= MIN_RATE_BYTES);
    bytes.ok_or("write the bytes for one second, such as 100MB, and at least 100kB")
}

impl Erasure {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        // The code comes first, so that its refusal leaves the rate unchanged.
        if let Some(code) = self.code {
            let code = if code.eq_ignore_ascii_case("off") { String::new() } else { code };
            context.client.write(&pb::ErasureSetRequest { code }).await?;
        }
        if let Some(rate_bytes) = self.rate {
            context.client.write(&pb::ErasureLimitRequest { rate_bytes }).await?;
        }
        let status = context.without_end().client.read(&pb::FilesStatusRequest {}).await?;
        let erasure = status.erasure.clone().unwrap_or_default();
        let mut text = in_words(&erasure);
        if status.erasure.is_some() {
            text += &format!("Each member converts at most {} a second.\n", format_quota(erasure.rate_bytes));
            if let silent @ 1.. = status.members.len().saturating_sub(erasure.members.len()) {
                text += &format!(
                    "These figures lack {} that did not answer.\n",
                    counted(silent as u64, "member")
                );
            }
        }
        context.output.show(&in_json(&erasure), text)
    }
}

/// Reads one number from each member's report with `figure`, and returns the sum.
pub(super) fn total(status: &pb::ErasureStatus, figure: fn(&pb::ErasureMember) -> u64) -> u64 {
    status.members.iter().map(figure).fold(0, u64::saturating_add)
}

/// Returns why members do not convert what is due.
pub(super) fn obstacles(status: &pb::ErasureStatus) -> Vec<String> {
    if !status.misfit.is_empty() {
        return vec![status.misfit.clone()];
    }
    let mut members = BTreeMap::<&str, Vec<&str>>::new();
    for member in status.members.iter().filter(|member| !member.obstacle.is_empty()) {
        members.entry(&member.obstacle).or_default().push(&member.name);
    }
    let describe = |(why, names): (&str, Vec<&str>)| format!("{why} (at {})", names.join(", "));
    members.into_iter().take(MAX_OBSTACLES).map(describe).collect()
}

pub(super) fn in_words(status: &pb::ErasureStatus) -> String {
    let code = if status.code.is_empty() { "off" } else { &status.code };
    let mut text = format!("Erasure coding is {code}");
    if !status.code.is_empty() || !status.earlier_codes.is_empty() {
        let [coded, waiting, degraded] =
            [status.coded_bytes, status.waiting_bytes, status.degraded_bytes].map(bytes);
        text += &format!(": {coded} coded, {waiting} waiting, {degraded} degraded");
    }
    text += ".\n";
    if !status.earlier_codes.is_empty() {
        text += &format!("The conversion from {} has not ended yet.\n", status.earlier_codes.join(" and "));
    }
    for why in obstacles(status) {
        text += &format!("The conversion is held up: {why}.\n");
    }
    if total(status, |member| member.mismatches) > 0 && total(status, |member| member.replaced) == 0 {
        text += "A fragment has differed from its block: run `quorate files scrub --deep`.\n";
    }
    text
}

pub(super) fn in_json(status: &pb::ErasureStatus) -> Value {
    json!({
        "code": Some(&status.code).filter(|code| !code.is_empty()),
        "earlier_codes": status.earlier_codes,
        "rate_bytes": Some(status.rate_bytes).filter(|bytes| *bytes > 0),
        "coded_bytes": status.coded_bytes,
        "waiting_bytes": status.waiting_bytes,
        "degraded_bytes": status.degraded_bytes,
        "missing_fragments": total(status, |member| member.missing),
        "mismatches": total(status, |member| member.mismatches),
        "obstacles": obstacles(status),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_with_the_same_obstacle_share_a_line() {
        assert_eq!(in_words(&pb::ErasureStatus::default()), "Erasure coding is off.\n");
        let member = |name: &str, obstacle: &str| pb::ErasureMember {
            name: name.into(),
            obstacle: obstacle.into(),
            ..Default::default()
        };
        let status = pb::ErasureStatus {
            code: "3+2".into(),
            earlier_codes: vec!["4+2".into()],
            coded_bytes: 5_000_000,
            waiting_bytes: 2_000_000,
            members: vec![member("a", "c is down"), member("b", "c is down"), member("d", "")],
            ..Default::default()
        };
        assert_eq!(
            in_words(&status),
            "Erasure coding is 3+2: 5.0 MB coded, 2.0 MB waiting, 0 B degraded.\n\
             The conversion from 4+2 has not ended yet.\n\
             The conversion is held up: c is down (at a, b).\n"
        );
    }
}
