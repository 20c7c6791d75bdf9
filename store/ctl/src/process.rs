//! Helpers for commands that run other programs.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// Returns the exit code of another program as a shell does: 128 plus the signal's number if a signal ended
/// it.
pub fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}
