//! Prints an application's variables as an env file, as JSON, or as a Kubernetes Secret.
//!
//! Shells and systemd remove quotes from a value, but `docker run --env-file` keeps them. So a value is
//! quoted only if a shell would misread it.

use std::path::Path;

use quorate_api::proto::quorate as pb;
use quorate_cli::{Context, output};
use quorate_client::{Client, ClientError};
use serde_json::Value;
use tonic::Code;

const MOUNTED_CA_FILE: &str = "/etc/quorate/ca.pem";

#[derive(Debug, Clone, Copy, PartialEq, clap::ValueEnum)]
enum Format {
    Env,
    Json,
    Secret,
}

#[derive(Debug, Clone, clap::Args)]
pub(super) struct Environment {
    /// Print KEY=value lines, a JSON object, or a Kubernetes Secret that also has ca.pem [default: env]
    #[arg(long)]
    format: Option<Format>,
    /// The host of a load balancer, to use in place of the members' addresses
    #[arg(long)]
    host: Option<String>,
    /// Where the application has the authority's certificate [default: the file of --cacert, or
    /// /etc/quorate/ca.pem for a Secret]
    #[arg(long, value_name = "PATH")]
    ca_file: Option<String>,
}

impl Environment {
    pub(super) async fn print(self, context: &Context, name: &str) -> Result<(), ClientError> {
        let client = &context.client;
        let is_json = context.output.write_out == Some(output::Format::Json);
        let format = self.format.unwrap_or(if is_json { Format::Json } else { Format::Env });
        let authority = if format == Format::Secret { authority(client).await? } else { None };
        let ca_file = match (self.ca_file, client.cacert()) {
            (Some(path), _) => path,
            _ if authority.is_some() => MOUNTED_CA_FILE.into(),
            (None, Some(path)) => std::path::absolute(path).map_err(failed(path))?.display().to_string(),
            (None, None) => String::new(),
        };
        let host = self.host.unwrap_or_default();
        let answer =
            client.read(&pb::ApplicationEnvironmentRequest { name: name.into(), ca_file, host }).await?;
        let variables = answer.variables.into_iter().map(|it| (it.name, it.value));
        let text = match format {
            Format::Env => variables.map(|(name, value)| line(&name, &value)).collect::<Result<_, _>>()?,
            Format::Json => format!("{}\n", Value::from_iter(variables)),
            Format::Secret => secret(name, variables.chain(authority.map(|pem| ("ca.pem".into(), pem)))),
        };
        output::make_private();
        output::print(text.as_bytes())
    }
}

fn failed(path: &Path) -> impl FnOnce(std::io::Error) -> ClientError {
    move |error| ClientError::Io { what: path.display().to_string(), error }
}

/// Returns the certificate of the cluster's own authority, or else those in the file of `--cacert`.
async fn authority(client: &Client) -> Result<Option<String>, ClientError> {
    match client.read(&pb::AuthorityGetRequest {}).await {
        Ok(answer) if !answer.certificate.is_empty() => return Ok(Some(answer.certificate)),
        Ok(_) => {}
        Err(ClientError::Refused { code, .. })
            if !matches!(code, Code::Unavailable | Code::DeadlineExceeded) => {}
        Err(error) => return Err(error),
    }
    let Some(path) = client.cacert() else { return Ok(None) };
    Ok(Some(certificates(&std::fs::read_to_string(path).map_err(failed(path))?)))
}

/// Returns only the certificates of a PEM file, which may also hold a private key.
pub fn certificates(pem: &str) -> String {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let bodies = pem.split(BEGIN).skip(1).filter_map(|block| block.split_once(END));
    bodies.map(|(body, _)| format!("{BEGIN}{body}{END}\n")).collect()
}

fn line(name: &str, value: &str) -> Result<String, ClientError> {
    if value.contains(char::is_control) || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        return Err(ClientError::Input(format!(
            "{name:?} has characters that an env file cannot hold: use --format json"
        )));
    }
    if value.chars().all(|c| c.is_alphanumeric() || "_-+.,:/@%=?[]".contains(c)) {
        return Ok(format!("{name}={value}\n"));
    }
    let escape = |c| "\\\"$`".contains(c).then_some('\\').into_iter().chain([c]);
    Ok(format!("{name}=\"{}\"\n", String::from_iter(value.chars().flat_map(escape))))
}

/// Formats a Secret in YAML, in which JSON's strings are valid.
fn secret(name: &str, entries: impl Iterator<Item = (String, String)>) -> String {
    let name = Value::from(name);
    let data = String::from_iter(entries.map(|(key, value)| format!("  {key}: {}\n", Value::from(value))));
    format!("apiVersion: v1\nkind: Secret\nmetadata:\n  name: {name}\ntype: Opaque\nstringData:\n{data}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_each_value_back() {
        let url = "rediss://app.a:b@[::1]:6379/0?a=b";
        assert_eq!(line("A", url).expect("a line"), format!("A={url}\n"));
        for value in [url, "", "~/a b", "a=\"b\"; 'c' $HOME `pwd` \\ & #"] {
            let script = line("A", value).expect("a line") + "printf %s \"$A\"";
            let output = std::process::Command::new("sh").args(["-c", &script]).output().expect("a shell");
            assert_eq!(output.stdout, value.as_bytes());
        }
        assert!(line("A", "a\nB=b").is_err());
    }

    #[test]
    fn a_private_key_stays_out_of_a_secret() {
        let block = |label| format!("-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n");
        let pem = ["PRIVATE KEY", "CERTIFICATE", "PRIVATE KEY"].map(block).concat();
        assert_eq!(certificates(&pem), block("CERTIFICATE"));
    }
}
