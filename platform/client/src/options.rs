//! The flags that all client commands share. Their names, environment variables and meanings are the same as
//! in etcdctl.
//!
//! A flag overrides its environment variable. An empty variable counts as unset, but an empty keyspace or
//! `--endpoints` is refused. `--command-timeout` is longer by default than etcdctl's five seconds, because a
//! server needs seven seconds to report that it has no quorum.

use std::path::PathBuf;
use std::time::Duration;

use quorate_api::duration::parse_duration;
use tonic::metadata::AsciiMetadataValue;

use crate::deadline::Deadline;
use crate::endpoint::Endpoints;
use crate::password::{self, Secret};
use crate::tls::TlsOptions;
use crate::tuning::Tuning;
use crate::{Client, ClientError, Credentials, Endpoint, Settings};

/// The first endpoint of `quorate dev`, and etcdctl's default.
const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Connection")]
pub struct Options {
    /// Servers to try, in this order, separated by commas [default: 127.0.0.1:2379]
    #[arg(long, global = true, env = "ETCDCTL_ENDPOINTS", value_name = "URL,…")]
    pub(crate) endpoints: Vec<Endpoints>,
    /// User to log in as; prompts for the password if no password is given
    #[arg(long, global = true, env = "ETCDCTL_USER", hide_env_values = true, value_name = "NAME[:PASSWORD]")]
    pub(crate) user: Option<Secret>,
    /// Password of --user. Other processes can see command lines, so prefer ETCDCTL_PASSWORD or
    /// --password-file
    #[arg(long, global = true, env = "ETCDCTL_PASSWORD", hide_env_values = true)]
    pub(crate) password: Option<Secret>,
    /// File with the password of --user in its first line
    #[arg(long, global = true, env = "ETCDCTL_PASSWORD_FILE", value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Token to send instead of logging in. Other processes can see command lines, so prefer
    /// ETCDCTL_AUTH_JWT_TOKEN
    #[arg(long, global = true, env = "ETCDCTL_AUTH_JWT_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub(crate) auth_jwt_token: Option<Secret>,
    /// File with a member's admin token, which stands for root while authentication is off
    #[arg(long, global = true, env = "QUORATE_ADMIN_TOKEN_FILE", value_name = "FILE")]
    pub(crate) admin_token_file: Option<PathBuf>,
    /// The keyspace (a separate set of keys in the cluster) to use [default: the keyspace `default`]
    #[arg(long, global = true, env = "QUORATE_KEYSPACE", value_name = "NAME")]
    pub(crate) keyspace: Option<AsciiMetadataValue>,
    /// Timeout for connecting to a server
    #[arg(long, global = true, env = "ETCDCTL_DIAL_TIMEOUT", default_value = "2s", value_parser = duration)]
    dial_timeout: Duration,
    /// Timeout for the whole command, starting once it is connected [default: 10s]
    #[arg(long, global = true, env = "ETCDCTL_COMMAND_TIMEOUT", value_name = "TIME", value_parser = duration)]
    command_timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) tls: TlsOptions,
    #[command(flatten)]
    tuning: Tuning,
}

/// Parses a boolean as Go does.
pub fn truth(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("write true or false".into()),
    }
}

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    parse_duration(text)
        .filter(|time| !time.is_zero())
        .ok_or_else(|| "write a duration such as 500ms or 5s".into())
}

impl Options {
    /// Returns true if the user has given endpoints, on the command line or in the environment.
    pub fn has_endpoints(&self) -> bool {
        self.endpoints.iter().any(|list| !list.0.is_empty())
    }

    /// A script's unset variable must not turn a command to the default keyspace, or to another cluster.
    fn check_target(&self) -> Result<(), ClientError> {
        let why = if self.keyspace.as_ref().is_some_and(AsciiMetadataValue::is_empty) {
            "the keyspace's name is empty: name one, such as `default`, or leave out the flag and \
             QUORATE_KEYSPACE"
        } else if !self.endpoints.is_empty() && !self.has_endpoints() {
            "the list of endpoints is empty: name a server"
        } else {
            return Ok(());
        };
        Err(ClientError::Input(why.into()))
    }

    /// Returns a client with these settings. Prompts for a missing password, but does not connect yet.
    pub fn client(&self) -> Result<Client, ClientError> {
        self.tuning.check()?;
        self.check_target()?;
        let mut endpoints: Vec<Endpoint> = self.endpoints.iter().flat_map(|list| list.0.clone()).collect();
        if endpoints.is_empty() {
            endpoints.push(DEFAULT_ENDPOINT.parse().map_err(ClientError::Input)?);
        }
        Ok(Client::new(Settings {
            endpoints,
            tls: self.tls.clone(),
            credentials: self.credentials()?,
            token: self.token()?,
            admin_token: self.admin_token()?,
            keyspace: self.keyspace.clone(),
            consistency: None,
            is_forced: false,
            dial_timeout: self.dial_timeout,
            deadline: Deadline::for_each_answer(self.command_timeout.unwrap_or(COMMAND_TIMEOUT)),
            whole_timeout: self.command_timeout,
            tuning: self.tuning.clone(),
        }))
    }

    fn token(&self) -> Result<Option<AsciiMetadataValue>, ClientError> {
        let token = self.auth_jwt_token.as_ref().map(|token| token.0.parse()).transpose();
        token.map_err(|_| ClientError::Input("--auth-jwt-token has characters that no token has".into()))
    }

    fn admin_token(&self) -> Result<Option<AsciiMetadataValue>, ClientError> {
        let Some(file) = &self.admin_token_file else { return Ok(None) };
        let token = password::from_file(file)?.trim().parse::<AsciiMetadataValue>();
        let mut token =
            token.map_err(|_| ClientError::Input(format!("{} has no admin token", file.display())))?;
        token.set_sensitive(true);
        Ok(Some(token))
    }

    fn credentials(&self) -> Result<Option<Credentials>, ClientError> {
        let user = self.user.as_ref().filter(|user| !user.0.is_empty() && self.auth_jwt_token.is_none());
        let Some(user) = user else { return Ok(None) };
        // If a password is given separately, a colon in `--user` is part of the name. But if that password
        // only comes from `ETCDCTL_PASSWORD`, the flag `--user NAME:PASSWORD` overrides it.
        let is_inherited = |variable, value: &Secret| std::env::var(variable).is_ok_and(|it| it == value.0);
        let has_own_password = self.password.as_ref().is_some_and(|password| {
            !is_inherited("ETCDCTL_PASSWORD", password) || is_inherited("ETCDCTL_USER", user)
        });
        let (name, inline) = match user.0.split_once(':') {
            Some((name, password)) if !has_own_password => (name, Some(password.to_owned())),
            _ => (user.0.as_str(), None),
        };
        let password = match (inline, &self.password, &self.password_file) {
            (Some(password), ..) => password,
            (None, Some(password), _) => password.0.clone(),
            (None, None, Some(file)) => password::from_file(file)?,
            (None, None, None) => password::ask(&format!("Password of {name}: "))?,
        };
        Ok(Some(Credentials { name: name.to_owned(), password: Secret(password) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        options: Options,
    }

    fn options(line: &str) -> Options {
        Cli::try_parse_from(line.split(' ')).expect(line).options
    }

    #[test]
    fn passwords_come_from_the_user_the_flag_or_a_file() {
        let directory = tempfile::tempdir().expect("directory");
        let file = directory.path().join("secret");
        std::fs::write(&file, "from a file\n").expect("written");
        let from_file = format!("x --user root --password-file {}", file.display());
        for (line, name, password) in [
            ("x --user root:a:b", "root", "a:b"),
            ("x --user root --password a:b", "root", "a:b"),
            ("x --user ro:ot --password a", "ro:ot", "a"),
            (from_file.as_str(), "root", "from a file"),
        ] {
            let credentials = options(line).credentials().expect(line).expect(line);
            assert_eq!(
                (credentials.name.as_str(), credentials.password.0.as_str()),
                (name, password),
                "{line}"
            );
        }
        assert!(options("x").credentials().expect("none needed").is_none());
    }

    #[test]
    fn secrets_are_not_shown() {
        let text = format!("{:?}", options("x --user root:geheim --password geheim"));
        assert!(!text.contains("geheim"), "{text}");
    }

    #[test]
    fn durations_are_gos() {
        assert_eq!(options("x --dial-timeout 1m30s").dial_timeout, Duration::from_secs(90));
        for text in ["0s", "5", "soon", "-1s"] {
            assert!(Cli::try_parse_from(["x", &format!("--command-timeout={text}")]).is_err(), "{text}");
        }
    }
}
