//! S3 in `quorate dev`: its ports, its access key, and how clients reach it.
//!
//! The access key is passed to the members as a setting and is never stored. So if nobody uses S3, the
//! cluster has the same data as a cluster without S3.
//!
//! `quorate dev -- COMMAND` sets AWS's environment variables for the command only if `--aws-env` is given.
//! The reason is that the command may have AWS credentials of its own that cannot be detected here, such as
//! its machine's role. The variables would override those credentials and redirect the command's requests.

use std::fs::DirBuilder;
use std::net::TcpListener;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use quorate_server::config::{Config, Url};

use super::HOST;
use super::command::Variables;

pub(super) const KEY_ID: &str = "quorate";
pub(super) const SECRET: &str = "quorate-dev-secret";

/// The distance from a member's client port to its S3 port. The ports in between are left for keyspaces and
/// proxies.
pub(super) const PORT_DISTANCE: u16 = 7;

/// Replaces each S3 port that is already in use with a free port.
pub(super) fn avoid_taken_ports(configs: &mut [Config]) -> Result<(), String> {
    // The listeners are kept open, so that no two members get the same port.
    let mut reserved = Vec::new();
    for url in configs.iter_mut().flat_map(|config| &mut config.files.listen_s3_urls) {
        let listener = TcpListener::bind((HOST, url.port())).or_else(|_| TcpListener::bind((HOST, 0)));
        let bound = listener.and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (address, listener) = bound.map_err(|error| format!("cannot find a port for S3: {error}"))?;
        *url = url.with_port(address.port());
        reserved.push(listener);
    }
    Ok(())
}

/// Gives the members the master keys in `home`, and generates one at the first start.
pub(super) fn provide_master_key(home: &Path, configs: &mut [Config]) -> Result<(), String> {
    let file = home.join("master.key");
    if !file.exists() {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(home);
        let added = created.and_then(|()| quorate_ctl::add_master_key(&file));
        added.map_err(|error| format!("cannot create {}: {error}", file.display()))?;
    }
    configs.iter_mut().for_each(|config| config.files.s3_master_key_file = Some(file.clone()));
    Ok(())
}

/// Returns the environment variables for AWS's clients. `authority` is the certificate file of the CA that
/// signed the members' certificate.
pub(super) fn variables(endpoint: &Url, authority: Option<&Path>) -> Variables {
    let endpoint = endpoint.to_string();
    let values = [
        ("AWS_ENDPOINT_URL_S3", endpoint.as_str()),
        // Some clients ignore `AWS_ENDPOINT_URL_S3`, and read only this general variable.
        ("AWS_ENDPOINT_URL", &endpoint),
        ("AWS_ACCESS_KEY_ID", KEY_ID),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_REGION", "us-east-1"),
    ];
    let mut variables: Vec<_> = values.into_iter().map(|(name, value)| (name, Some(value.into()))).collect();
    // Remove these variables, which belong to the user's own credentials.
    variables.extend([("AWS_SESSION_TOKEN", None), ("AWS_PROFILE", None)]);
    variables.extend(authority.map(|file| ("AWS_CA_BUNDLE", Some(file.into()))));
    variables
}

/// Returns example commands. Each names the endpoint, so that none reaches Amazon if it is copied alone.
pub(super) fn examples(endpoint: &str, authority: Option<&Path>) -> String {
    let [aws, python, rclone] = authority.map(Path::display).map_or_else(Default::default, |file| {
        [format!(" --ca-bundle {file}"), format!(", verify=\"{file}\""), format!(" --ca-cert {file}")]
    });
    format!(
        "The object store, with any client of S3:\n\n  \
         export AWS_ACCESS_KEY_ID={KEY_ID} AWS_SECRET_ACCESS_KEY={SECRET}\n  \
         aws s3 mb s3://demo --endpoint-url {endpoint}{aws}\n  \
         python3 -c 'import boto3; print(boto3.client(\"s3\", endpoint_url=\"{endpoint}\"{python}).list_buckets()[\"Buckets\"])'\n  \
         rclone lsd :s3,provider=Other,env_auth: --s3-endpoint {endpoint}{rclone}\n\n"
    )
}
