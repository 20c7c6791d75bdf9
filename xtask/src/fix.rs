//! `cargo xtask fix`: the corrections that can be made automatically.
//!
//! Formats all workspaces, writes the generated code, and updates `xtask/ratchet.txt`. That file lists the
//! code that exceeds a size limit, and each allowance in it is lowered to the current size. Last, it
//! records a new seed for each planted bug whose seed no longer finds it. The other findings of `verify` must
//! be fixed by hand.

use std::fs;

use crate::cargo::cargo;
use crate::tree::{Tree, root};
use crate::{codegen, ratchet, test};

/// Applies all automatic corrections.
///
/// # Errors
/// Fails if a tool fails, or if a file cannot be written.
pub fn run() -> Result<(), String> {
    cargo(&["fmt", "--all"])?;
    cargo(&["fmt", "--manifest-path", "compute/Cargo.toml", "--all"])?;
    for tool in ["fuzz", "tools/protoc", "tools/codegen"] {
        cargo(&["fmt", "--manifest-path", &format!("{tool}/Cargo.toml")])?;
    }
    codegen::write()?;
    if let Some(table) = ratchet::lowered(&Tree::read()?)? {
        let path = root().join(ratchet::TABLE);
        fs::write(&path, table).map_err(|e| format!("cannot write {}: {e}", path.display()))?;
        println!("wrote {}", path.display());
    }
    test::record_seeds()
}
