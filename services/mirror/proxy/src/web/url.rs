//! URLs, and which redirects the mirror follows.
//!
//! Paths and queries keep their bytes, since a signature may cover them.

use std::fmt;
use std::net::Ipv6Addr;

use super::target;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server {
    pub is_tls: bool,
    /// In lower case. An IPv6 address has no brackets.
    pub host: String,
    pub port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub server: Server,
    /// The path and the query.
    pub target: String,
}

/// `[*.]HOST[:PORT]`. Without a port, it matches all ports.
#[derive(Debug)]
pub struct HostPattern {
    /// A leading dot stands for all subdomains.
    host: String,
    port: Option<u16>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Redirect {
    Follow,
    /// A redirect to a path that ends with `/`. The client must follow it itself, since the relative links in
    /// a folder's index page depend on the page's URL.
    ToFolder,
    Unlisted,
    ToPlainText,
}

/// Splits `HOST[:PORT]`.
pub fn host_and_port(text: &str) -> Option<(String, Option<u16>)> {
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (text, None),
    };
    if let Some(rest) = host.strip_prefix('[') {
        return Some((rest.strip_suffix(']')?.parse::<Ipv6Addr>().ok()?.to_string(), port));
    }
    let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    (is_name && !host.is_empty() && !host.starts_with('.')).then(|| (host.to_ascii_lowercase(), port))
}

fn default_port(is_tls: bool) -> u16 {
    if is_tls { 443 } else { 80 }
}

impl Server {
    /// Returns the value of the header `Host`.
    pub fn authority(&self) -> String {
        let host = if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        if self.port == default_port(self.is_tls) { host } else { format!("{host}:{}", self.port) }
    }

    fn scheme(&self) -> &'static str {
        if self.is_tls { "https" } else { "http" }
    }
}

impl Url {
    pub fn parse(text: &str) -> Option<Url> {
        let (scheme, rest) = text.split_once("://")?;
        let is_tls = scheme.eq_ignore_ascii_case("https");
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = host_and_port(authority)?;
        let server = Server { is_tls, host, port: port.unwrap_or(default_port(is_tls)) };
        let target = format!("/{}", target.strip_prefix('/').unwrap_or(target));
        (scheme.eq_ignore_ascii_case(server.scheme()) && target.parse::<http::Uri>().is_ok())
            .then_some(Url { server, target })
    }

    pub fn path(&self) -> &str {
        self.target.split_once('?').map_or(&self.target, |(path, _)| path)
    }

    /// Resolves `reference`, a possibly relative URL from a `Location` header or a link, against this URL.
    pub fn resolve(&self, reference: &str) -> Option<Url> {
        let mut reference = reference.split('#').next()?;
        let server = &self.server;
        Url::parse(&match reference.as_bytes() {
            [] => self.to_string(),
            [b'/', b'/', ..] => format!("{}:{reference}", server.scheme()),
            [b'/', ..] => format!("{server}{reference}"),
            [b'?', ..] => format!("{server}{}{reference}", self.path()),
            _ if reference.split(['/', '?']).next()?.contains(':') => reference.into(),
            _ => {
                let mut folder = parent(self.path());
                while let Some((dots @ ("." | ".."), rest)) = reference.split_once('/') {
                    folder = if dots == ".." { parent(folder) } else { folder };
                    reference = rest;
                }
                format!("{server}{folder}/{reference}")
            }
        })
    }

    /// Returns this URL's path and query relative to `origin`, which is what a client requests from the
    /// mirror. Returns `None` if the URL is not below `origin`.
    pub fn below(&self, origin: &Url) -> Option<&str> {
        let rest = self.target.strip_prefix(&origin.target)?;
        (self.server == origin.server && rest.starts_with('/') && !target::climbs(self.path()))
            .then_some(rest)
    }
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

impl HostPattern {
    pub fn parse(text: &str) -> Option<HostPattern> {
        let domain = text.strip_prefix("*.");
        let (host, port) = host_and_port(domain.unwrap_or(text))?;
        Some(HostPattern { host: if domain.is_some() { format!(".{host}") } else { host }, port })
    }

    fn matches(&self, server: &Server) -> bool {
        let is_subdomain = self.host.starts_with('.') && server.host.ends_with(&self.host);
        (is_subdomain || server.host == self.host) && self.port.is_none_or(|port| port == server.port)
    }
}

pub fn judge_redirect(origin: &Url, allowed: &[HostPattern], from: &Url, to: &Url) -> Redirect {
    match to.below(origin) {
        _ if from.server.is_tls && !to.server.is_tls => Redirect::ToPlainText,
        Some(_) if to.path().ends_with('/') => Redirect::ToFolder,
        Some(_) => Redirect::Follow,
        None if allowed.iter().any(|pattern| pattern.matches(&to.server)) => Redirect::Follow,
        None => Redirect::Unlisted,
    }
}

impl fmt::Display for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "{}://{}", self.scheme(), self.authority())
    }
}

impl fmt::Display for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "{}{}", self.server, self.target)
    }
}
