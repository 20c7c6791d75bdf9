//! The settings of a mirror, in the syntax of the flags.

use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;

use crate::web::target;
use crate::web::url::{HostPattern, Server, Url, host_and_port};

pub(crate) const PEER_PORT: u16 = 2370;

#[derive(Clone, Debug)]
pub struct Settings {
    pub origins: Vec<OriginPort>,
    pub store: Option<StorePort>,
    /// The seeds, each as `HOST[:PORT]`.
    pub join: Vec<String>,
    pub secret_file: Option<PathBuf>,
    /// The address on which the node listens for peers. It defaults to the local address that has a route to
    /// the seeds. With neither this nor seeds, no port for peers is opened.
    pub peer_address: Option<SocketAddr>,
    pub data_dir: PathBuf,
    pub max_bytes: u64,
    /// Further hosts to which an origin may redirect, each as `[*.]HOST[:PORT]`.
    pub allow_redirect: Vec<String>,
    /// A file of CA certificates with which to verify origins, instead of the system's.
    pub origin_ca_file: Option<PathBuf>,
}

/// Parsers for the command line, so that a mistake is found before the start.
impl Settings {
    pub fn parse_seed(text: &str) -> Result<String, String> {
        split_seed(text).map(|_| text.into())
    }

    pub fn parse_redirect_host(text: &str) -> Result<String, String> {
        HostPattern::parse(text).map(|_| text.into()).ok_or("expected [*.]HOST[:PORT]".into())
    }

    pub fn parse_peer_address(text: &str) -> Result<SocketAddr, String> {
        let address =
            split_seed(text).ok().and_then(|(host, port)| Some(SocketAddr::new(host.parse().ok()?, port)));
        address.ok_or("expected ADDRESS[:PORT], with an IP address".into())
    }
}

/// `[ADDRESS:]PORT=URL[,allow-post][,path-tokens][,registry=NAME]…`: a port that stands for an origin.
#[derive(Clone, Debug)]
pub struct OriginPort {
    pub(crate) address: SocketAddr,
    /// The origin's base URL. Its path does not end with a slash, and may be empty.
    pub(crate) url: Url,
    /// The registries that containerd may ask this port for.
    pub(crate) registries: Vec<String>,
    pub(crate) allows_post: bool,
    /// A path may hold a token, which may work only once.
    pub(crate) has_path_tokens: bool,
}

/// `[ADDRESS:]PORT[,read-only]`: the port of the mirror's store, where clients put and get values by name.
#[derive(Clone, Debug)]
pub struct StorePort {
    pub(crate) address: SocketAddr,
    pub(crate) is_read_only: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct StartError(pub(crate) String);

impl StartError {
    pub(crate) fn new(flag: &str, value: &dyn Display, why: &dyn Display) -> StartError {
        StartError(format!("{flag} {value}: {why}"))
    }
}

impl FromStr for OriginPort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (address, mut url) = text.split_once('=').ok_or("expected [ADDRESS:]PORT=URL")?;
        if url.split_once(',').is_some_and(|(_, rest)| rest.contains("://")) {
            return Err("repeat the flag for each origin".into());
        }
        let mut registries = Vec::new();
        let mut allows_post = false;
        let mut has_path_tokens = false;
        while let Some((rest, option)) = url.rsplit_once(',') {
            match option.strip_prefix("registry=") {
                Some(name) => registries.push(name.to_ascii_lowercase()),
                None if option == "allow-post" => allows_post = true,
                None if option == "path-tokens" => has_path_tokens = true,
                None => break,
            }
            url = rest;
        }
        if registries.iter().any(|name| host_and_port(name).is_none()) {
            return Err("expected registry=HOST[:PORT]".into());
        }
        if url.contains(['?', '#']) {
            return Err("an origin's URL has no query and no fragment".into());
        }
        let mut url = Url::parse(url)
            .filter(|url| !target::climbs(url.path()))
            .ok_or("expected a URL that begins with http:// or https://, without credentials or `..`")?;
        url.target.truncate(url.target.trim_end_matches('/').len());
        if registries.is_empty() {
            registries = registry_names(&url.server);
        }
        Ok(OriginPort { address: listen_address(address)?, url, registries, allows_post, has_path_tokens })
    }
}

/// Returns the names by which images refer to the registry at this server.
fn registry_names(server: &Server) -> Vec<String> {
    let authority = server.authority();
    let mut names = vec![authority.clone()];
    if host_and_port(&authority).is_some_and(|(_, port)| port.is_none()) {
        names.push(format!("{authority}:{}", server.port));
    }
    // Clients know that Docker Hub's images are served by a host of another name.
    if authority == "registry-1.docker.io" {
        names.push("docker.io".into());
    }
    names
}

impl FromStr for StorePort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (address, is_read_only) = match text.split_once(',') {
            None => (text, false),
            Some((address, "read-only")) => (address, true),
            Some((_, other)) => return Err(format!("unknown option `{other}`: expected read-only")),
        };
        Ok(StorePort { address: listen_address(address)?, is_read_only })
    }
}

pub(crate) fn split_seed(text: &str) -> Result<(String, u16), String> {
    let (host, port) =
        host_and_port(text).or_else(|| host_and_port(&format!("[{text}]"))).ok_or("expected HOST[:PORT]")?;
    Ok((host, port.unwrap_or(PEER_PORT)))
}

pub(crate) fn listen_address(text: &str) -> Result<SocketAddr, String> {
    match text.strip_prefix("localhost:").unwrap_or(text).parse::<u16>() {
        Ok(port) => Ok((Ipv4Addr::LOCALHOST, port).into()),
        Err(_) => text.parse().map_err(|_| format!("`{text}` is not [ADDRESS:]PORT, with an IP address")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_on_loopback_by_default_and_mistakes_are_refused() {
        let port: OriginPort = "5001=https://example.org:443/a/".parse().unwrap();
        assert_eq!(format!("{} {}", port.address, port.url), "127.0.0.1:5001 https://example.org/a");
        for text in ["1", "1=ftp://a", "1=http://u:p@a", "1=http://a?b", "1=http://a:70000", "x=http://a"] {
            assert!(text.parse::<OriginPort>().is_err(), "{text}");
        }
        assert!("[::]:1,read-only".parse::<StorePort>().unwrap().is_read_only);
        assert_eq!(Settings::parse_peer_address("::1").unwrap().to_string(), "[::1]:2370");
        assert!("1,readonly".parse::<StorePort>().is_err());
    }

    #[test]
    fn a_port_stands_for_the_registry_of_its_origin_unless_others_are_named() {
        for (origin, names) in [
            ("https://example.org/path", &["example.org", "example.org:443"][..]),
            ("http://[::1]:5000", &["[::1]:5000"]),
            (
                "https://registry-1.docker.io",
                &["registry-1.docker.io", "registry-1.docker.io:443", "docker.io"],
            ),
            ("https://example.org,registry=two.test", &["two.test"]),
        ] {
            assert_eq!(format!("1={origin}").parse::<OriginPort>().expect(origin).registries, names);
        }
    }
}
