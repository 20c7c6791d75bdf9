//! `cargo xtask codegen`: runs `tools/codegen`, which is outside the workspace.

use std::process::Command;

use crate::tree::root;

/// Writes the generated code.
pub fn write() -> Result<(), String> {
    run(&[])
}

/// Fails if the committed code differs from what the generator produces now.
pub fn check() -> Result<(), String> {
    run(&["--check"])
}

fn run(arguments: &[&str]) -> Result<(), String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["run", "--quiet", "--locked", "--manifest-path", "tools/codegen/Cargo.toml"]);
    command.args(["--target-dir", "target/tools", "--"]).args(arguments).current_dir(root());
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err("the generated code was not checked or written; see above".into()),
        Err(error) => Err(format!("cannot run cargo: {error}")),
    }
}
