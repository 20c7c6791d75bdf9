//! Finds the `quorate` binary, which is needed to start real clusters.

use std::path::PathBuf;

/// Returns the path of the `quorate` that was built into the same directory as this binary.
pub(crate) fn quorate() -> PathBuf {
    std::env::current_exe().unwrap_or_default().with_file_name("quorate")
}
