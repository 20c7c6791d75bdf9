//! The flags of `quorate serve`: etcd's names and syntax, in one table.
//!
//! Source: etcd's command line (`docs/etcd/reference.md`, "Flags"), which follows Go's `flag` package. A flag
//! has one or two dashes, and is written `--flag=value` or `--flag value`. A boolean is `--flag` or
//! `--flag=false`, never `--flag false`. If a flag is repeated, the last value wins. Every flag has an
//! environment variable: `ETCD_` and its name in capitals with `_` for `-`. A flag on the command line takes
//! precedence over its variable, and an empty variable counts as unset.
//!
//! [`Effect`] separates flags that are harmless to ignore from those that are not. Deployment manifests
//! written for etcd often tune parts of etcd that Quorate does not have. Such flags are accepted with a
//! warning. Other unsupported flags are refused, because the operator would rely on their effect, such as
//! encryption or the discovery of a cluster. Starting without that effect is worse than not starting. A flag
//! set to its default is always accepted.
//!
//! If the command line cannot be parsed, the process prints the usage and exits with code 2, as etcd does. If
//! the command line is parsed but refused, the exit code is 1.

use std::collections::BTreeMap;

mod file;
mod host;
mod kind;
mod number;
mod reference;
mod resolve;
mod rotation;
mod table;
#[cfg(test)]
mod tests;
mod tls;

pub(crate) use reference::{command, help, markdown};
pub(crate) use resolve::{LogTarget, Serve};
pub(crate) use rotation::Rotation;
use table::{ALIASES, Effect, FLAGS, Flag, Kind};

#[derive(Debug)]
pub(crate) enum Parsed {
    Help,
    Version,
    Values(Values),
}

/// The flags that were set, and warnings about them.
#[derive(Debug, Default)]
pub(crate) struct Values {
    set: BTreeMap<&'static str, String>,
    /// Warnings, logged once logging is set up.
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FlagError {
    #[error("flag provided but not defined: --{0}")]
    Unknown(String),
    #[error("flag needs an argument: --{0}")]
    NoValue(String),
    /// A malformed flag, such as `---flag` or `--=value`.
    #[error("bad flag syntax: {0}")]
    Syntax(String),
    #[error("\"{0}\" is not a flag: values follow their flag, and booleans are written --flag=false")]
    Positional(String),
    #[error(
        "etcd's command \"{0}\" does not exist here: give clients the members' addresses, or a load balancer's"
    )]
    EtcdCommand(String),
    #[error("invalid value \"{value}\" for {flag}: {why}")]
    Value {
        /// The flag or variable as it was written.
        flag: String,
        value: String,
        /// A description of the values that the flag accepts.
        why: String,
    },
    #[error("{flag} is not supported: {why}")]
    Unsupported {
        /// The flag or variable as it was written.
        flag: String,
        /// The reason and the remedy.
        why: String,
    },
    #[error("--config-file={path} cannot be used: {why}")]
    File { path: String, why: String },
    #[error(transparent)]
    Config(#[from] quorate_server::config::ConfigError),
}

impl FlagError {
    /// Returns 2 if the command line cannot be parsed, 1 if it is refused.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            FlagError::Unsupported { .. } | FlagError::File { .. } | FlagError::Config(_) => 1,
            _ => 2,
        }
    }
}

impl Values {
    /// Returns the value of a flag, or its default if it was not set.
    pub(crate) fn get(&self, name: &'static str) -> &str {
        let default = || find(name).map_or("", |flag| flag.default);
        self.set.get(name).map_or_else(default, String::as_str)
    }

    /// Returns true if the flag was set.
    pub(crate) fn is_set(&self, name: &str) -> bool {
        self.set.contains_key(name)
    }
}

/// Reads the arguments (without the program's name) and the environment.
pub(crate) fn parse(
    line: &[String],
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Parsed, FlagError> {
    let mut values = Values::default();
    let mut rest = line.iter();
    while let Some(word) = rest.next() {
        let (name, inline) = split(word)?;
        match name {
            "h" | "help" => return Ok(Parsed::Help),
            "version" => return Ok(Parsed::Version),
            _ => {}
        }
        let flag = canonical(name, &mut values.warnings).ok_or_else(|| FlagError::Unknown(name.into()))?;
        let value = match (inline, flag.kind) {
            (Some(value), _) => value.to_owned(),
            (None, Kind::Bool) => "true".into(),
            (None, _) => rest.next().ok_or_else(|| FlagError::NoValue(name.into()))?.clone(),
        };
        let value = match values.set.get(flag.name) {
            Some(earlier) if flag.kind == Kind::Paths => format!("{earlier},{value}"),
            _ => value,
        };
        values.set_flag(flag, &format!("--{name}"), value)?;
    }
    values.read_environment(environment)?;
    if values.is_set("config-file") {
        values = values.replaced_by_file()?;
    }
    values.judge()?;
    Ok(Parsed::Values(values))
}

/// Reads a configuration file, and then sets each flag of `overrides` to its value.
pub(crate) fn from_file(path: &str, overrides: &[(String, String)]) -> Result<Values, FlagError> {
    let mut values = file::read(path)?;
    for (name, value) in overrides {
        let flag = canonical(name, &mut values.warnings).ok_or_else(|| FlagError::Unknown(name.into()))?;
        values.set_flag(flag, &format!("--set {name}"), value.clone())?;
    }
    values.judge()?;
    Ok(values)
}

/// The file of the admin token, for members and for commands.
pub(crate) const ADMIN_TOKEN_VARIABLE: &str = "QUORATE_ADMIN_TOKEN_FILE";

pub(crate) fn admin_token_file() -> Option<std::path::PathBuf> {
    std::env::var_os(ADMIN_TOKEN_VARIABLE).filter(|path| !path.is_empty()).map(Into::into)
}

/// Returns true if the flag restricts who may connect, or who can listen.
fn is_protective(name: &str) -> bool {
    ["cert-", "key-file", "trusted-ca", "crl-", "tls", "cipher", "authority", "whitelist", "protect-"]
        .iter()
        .any(|part| name.contains(part))
}

/// Splits an argument into name and inline value.
fn split(word: &str) -> Result<(&str, Option<&str>), FlagError> {
    if ["gateway", "grpc-proxy"].contains(&word) {
        return Err(FlagError::EtcdCommand(word.into()));
    }
    let body = word.strip_prefix("--").or_else(|| word.strip_prefix('-'));
    // As in Go, `-` and `--` are not flags. Both are refused as positional arguments.
    let body = body.filter(|body| !body.is_empty()).ok_or_else(|| FlagError::Positional(word.into()))?;
    if body.starts_with(['-', '=']) {
        return Err(FlagError::Syntax(word.into()));
    }
    Ok(match body.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (body, None),
    })
}

fn find(name: &str) -> Option<&'static Flag> {
    FLAGS.iter().find(|flag| flag.name == name)
}

/// Finds a flag by its current or an old name.
fn canonical(name: &str, warnings: &mut Vec<String>) -> Option<&'static Flag> {
    if let Some(flag) = find(name) {
        return Some(flag);
    }
    let today = ALIASES.iter().find(|old| name.strip_prefix("experimental-") == Some(**old))?;
    warnings.push(format!("--{name} is an old name: write --{today}"));
    find(today)
}

impl Values {
    /// Reads `--config-file`, whose settings replace all others.
    fn replaced_by_file(self) -> Result<Values, FlagError> {
        let mut values = file::read(self.get("config-file"))?;
        for (name, value) in self.set.iter().filter(|(name, _)| is_protective(name)) {
            let differs = |flag: &Flag| {
                [flag.default, values.get(flag.name)].iter().all(|other| !flag.kind.same(value, other))
            };
            if find(name).is_some_and(differs) {
                let why = "--config-file replaces all flags and variables, so this protection would be ignored: move it into the file";
                return Err(FlagError::Unsupported { flag: format!("--{name}"), why: why.into() });
            }
        }
        let ignored: Vec<String> =
            self.set.keys().filter(|name| **name != "config-file").map(|name| format!("--{name}")).collect();
        if !ignored.is_empty() {
            values.warnings.push(format!("{} ignored, because of --config-file", ignored.join(", ")));
        }
        Ok(values)
    }

    fn set_flag(&mut self, flag: &'static Flag, written: &str, value: String) -> Result<(), FlagError> {
        if value != flag.default {
            flag.kind.check(&value).map_err(|why| FlagError::Value {
                flag: written.into(),
                value: value.clone(),
                why,
            })?;
        }
        self.set.insert(flag.name, flag.kind.normal(value));
        Ok(())
    }

    /// Reads the environment variables of the flags that the command line did not set.
    fn read_environment(
        &mut self,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), FlagError> {
        let on_line = self.set.clone();
        let sorted: BTreeMap<String, String> = environment.into_iter().collect();
        for (variable, value) in sorted {
            let Some(name) = variable.strip_prefix("ETCD_") else { continue };
            if value.is_empty() {
                continue;
            }
            let name = name.to_ascii_lowercase().replace('_', "-");
            let mut warnings = Vec::new();
            match canonical(&name, &mut warnings) {
                None => {
                    self.warnings.push(format!("{variable} is set and means nothing here: it is ignored"))
                }
                Some(flag) if on_line.contains_key(flag.name) => {
                    self.warnings
                        .push(format!("{variable} is ignored: --{} on the command line wins", flag.name));
                }
                // If variables are set for both a flag's current name and its old name, the current name
                // wins.
                Some(flag) if self.set.contains_key(flag.name) && flag.name != name => {}
                Some(flag) => {
                    self.warnings.append(&mut warnings);
                    self.set_flag(flag, &variable, value)?;
                }
            }
        }
        Ok(())
    }

    /// Rejects unsupported flags, and adds warnings for those without effect.
    fn judge(&mut self) -> Result<(), FlagError> {
        for (name, value) in &self.set {
            let Some(flag) = find(name) else { continue };
            if flag.kind.same(value, flag.default) {
                continue;
            }
            match flag.effect {
                Effect::Honoured => {}
                Effect::None => {
                    self.warnings.push(format!("--{name}={value} is accepted and has no effect yet"));
                }
                Effect::Refused(why) => {
                    return Err(FlagError::Unsupported {
                        flag: format!("--{name}={value}"),
                        why: why.into(),
                    });
                }
            }
        }
        Ok(())
    }
}
