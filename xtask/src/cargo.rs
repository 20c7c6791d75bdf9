//! Runs Cargo on behalf of a task.

use std::process::{Command, Stdio};

use crate::tree::root;

/// Prefixes of the variables in which Cargo describes this program's own package. These variables are removed
/// for nested calls of Cargo. Some build scripts watch them, so alternating between `cargo xtask` and plain
/// `cargo` would otherwise rebuild libraries each time.
const OWN: [&str; 2] = ["CARGO_PKG_", "CARGO_MANIFEST_"];

/// Returns a command that runs Cargo with these arguments at the workspace's root.
pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments).current_dir(root());
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| OWN.iter().any(|own| name.starts_with(own))) {
            command.env_remove(name);
        }
    }
    command
}

/// Runs Cargo at the workspace's root.
///
/// # Errors
/// Fails if Cargo cannot be run, or exits with an error.
pub fn cargo(arguments: &[&str]) -> Result<(), String> {
    match command(arguments).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("cargo {} failed: {status}", arguments.join(" "))),
        Err(error) => Err(format!("cannot run cargo: {error}")),
    }
}

/// Runs Cargo and returns what it prints.
pub fn output(arguments: &[&str]) -> Result<String, String> {
    capture(&mut command(arguments))
}

/// Runs a program and returns what it prints.
pub fn capture(command: &mut Command) -> Result<String, String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output =
        command.stderr(Stdio::inherit()).output().map_err(|error| format!("cannot run {name}: {error}"))?;
    match output.status.success() {
        true => String::from_utf8(output.stdout).map_err(|_| format!("{name} printed no text")),
        false => Err(format!("{name} failed: {}", output.status)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cargo_is_called_as_from_a_shell() {
        // Cargo sets variables such as `CARGO_PKG_NAME` when it runs tests, too.
        assert!(std::env::var_os("CARGO_PKG_NAME").is_some());
        let command = command(&[]);
        let mut removed = command.get_envs().filter(|(_, value)| value.is_none()).map(|(name, _)| name);
        assert!(removed.any(|name| name == "CARGO_PKG_NAME"));
    }
}
