//! A model of object lock. It compares a bucket's records before and after each command, and judges by the
//! simulator's true time, whatever time the command carries.

use quorate_files::{Command, DefaultRetention, Operation, Period, Retention, RetentionMode};

use super::expiry::{DAY_MS, TOLERANCE_MS};
use super::records::Records;

fn is_bypass(command: &Command) -> bool {
    let Command::Change(operations) = command else { return false };
    operations.iter().any(|operation| match operation {
        Operation::DeleteRetained { clearance, .. } | Operation::SetRetention { clearance, .. } => {
            clearance.bypasses_governance
        }
        _ => false,
    })
}

fn covers(retention: Option<Retention>, least: Retention) -> bool {
    retention.is_some_and(|it| it.mode == least.mode && it.until_ms >= least.until_ms)
}

/// Checks that a command has removed no locked version, and has weakened no retention that is in force. A
/// retention in governance mode is exempt if the command bypasses governance.
pub fn check_kept(command: &Command, before: &Records, after: &Records, now_ms: u64) -> Result<(), String> {
    let binds = |it: &Retention| {
        now_ms + TOLERANCE_MS < it.until_ms && (it.mode == RetentionMode::Compliance || !is_bypass(command))
    };
    for (key, old) in before.all_versions() {
        let new = after.version(key, old.summary.sequence);
        let is_weakened =
            old.retention.filter(binds).is_some_and(|old| !covers(new.and_then(|it| it.retention), old));
        if is_weakened || (old.is_held && new.is_none()) {
            return Err(format!("at {now_ms} ms, {old:?} of {key} has become {new:?}"));
        }
    }
    Ok(())
}

/// Checks that each new version is retained for the whole default period. The simulated clients write no
/// version with a retention of its own.
pub fn check_default(
    default: Option<DefaultRetention>,
    before: &Records,
    after: &Records,
) -> Result<(), String> {
    let Some(DefaultRetention { mode, period: Period::Days(days) }) = default else { return Ok(()) };
    for (key, new) in after.all_versions().filter(|(_, version)| !version.summary.is_delete_marker) {
        let least = Retention { mode, until_ms: new.written_ms + u64::from(days) * DAY_MS - TOLERANCE_MS };
        if before.version(key, new.summary.sequence).is_none() && !covers(new.retention, least) {
            return Err(format!("{new:?} of {key} lacks the default retention of {days} days"));
        }
    }
    Ok(())
}
