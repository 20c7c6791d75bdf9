//! `cargo xtask flags`: writes `docs/operate/flags.md`. The `quorate` binary generates the text from its
//! table of flags.

use std::fs;

use crate::cargo::output;
use crate::tree::root;

pub const PAGE: &str = "docs/operate/flags.md";

pub fn write() -> Result<(), String> {
    let page = output(&["run", "--quiet", "--package", "quorate", "--", "manual"])?;
    fs::write(root().join(PAGE), page).map_err(|error| format!("cannot write {PAGE}: {error}"))?;
    println!("wrote {PAGE}");
    Ok(())
}
