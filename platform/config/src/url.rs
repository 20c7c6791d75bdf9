//! A listening or advertised address as etcd writes it: `scheme://host:port`, and nothing after it.
//!
//! This is deliberately not a general URL: it has no path, query or user, and the port is always written.
//! That is the form that etcd accepts for every URL flag. All members must spell a URL alike, because member
//! ids are hashed from the text of URLs (see `quorate_node::identity`). The text is therefore preserved:
//! `localhost` stays `localhost`, and an IP address is not normalized. Only the scheme becomes lower case, as
//! in Go.
//!
//! A second form, `unix://path`, is for clients on the same machine.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::str::FromStr;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheme {
    Http,
    /// HTTP over TLS.
    Https,
    /// HTTP over a Unix domain socket.
    Unix,
    /// HTTPS over a Unix domain socket.
    Unixs,
}

impl Scheme {
    const ALL: [Scheme; 4] = [Scheme::Http, Scheme::Https, Scheme::Unix, Scheme::Unixs];

    fn name(self) -> &'static str {
        match self {
            Scheme::Http => "http",
            Scheme::Https => "https",
            Scheme::Unix => "unix",
            Scheme::Unixs => "unixs",
        }
    }
}

/// A URL of the form `scheme://host:port`, or `unix://path` for a Unix domain socket.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Url {
    scheme: Scheme,
    /// The host, without the brackets of an IPv6 address; empty means every interface. For a local socket,
    /// its path.
    host: String,
    port: u16,
}

/// The reason why a text cannot be parsed as a [`Url`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// The text is empty or only whitespace.
    #[error("a URL is empty; write it as http://host:port")]
    Empty,
    /// The scheme is missing or not supported.
    #[error(
        "URL \"{0}\" must start with http:// or https:// (for clients also unix://); write it as http://host:port"
    )]
    Scheme(String),
    /// A path, a query or a fragment follows the port.
    #[error("URL \"{0}\" must not contain a path; write it as http://host:port")]
    Path(String),
    /// The port is missing, or is not a number from 0 to 65535.
    #[error("URL \"{0}\" does not have the form http://host:port: the port is missing or above 65535")]
    Port(String),
    /// The host is invalid.
    #[error(
        "URL \"{0}\" does not name a host; an IPv6 address is written in brackets, as in http://[::1]:2379"
    )]
    Host(String),
}

impl Url {
    /// Creates an `http` URL.
    pub fn http(host: impl Into<String>, port: u16) -> Url {
        Url { scheme: Scheme::Http, host: host.into(), port }
    }

    /// Creates an `https` URL.
    pub fn https(host: impl Into<String>, port: u16) -> Url {
        Url { scheme: Scheme::Https, host: host.into(), port }
    }

    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Returns true if connections to this URL use TLS.
    pub fn is_secure(&self) -> bool {
        matches!(self.scheme, Scheme::Https | Scheme::Unixs)
    }

    /// Returns the path if this is the URL of a Unix domain socket, and `None` otherwise.
    pub fn socket_path(&self) -> Option<&Path> {
        matches!(self.scheme, Scheme::Unix | Scheme::Unixs).then(|| Path::new(&self.host))
    }

    /// Returns the host as written, but an IPv6 address without its brackets. An empty host means every
    /// interface.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the port; 0 asks the system for a free one.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the same address with another port, for a listener that asked for port 0.
    pub fn with_port(&self, port: u16) -> Url {
        Url { port, ..self.clone() }
    }

    pub fn with_host(&self, host: &str) -> Url {
        Url { host: host.to_owned(), ..self.clone() }
    }

    /// Returns `host:port`, ready to be resolved and dialled. For a Unix domain socket, returns its path.
    pub fn authority(&self) -> String {
        if self.socket_path().is_some() {
            return self.host.clone();
        }
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// Returns the address that peers dial: `host:port`, with the scheme if there is TLS.
    pub fn peer_address(&self) -> String {
        if self.is_secure() { self.to_string() } else { self.authority() }
    }

    /// Returns the address to listen on. The host must be an IP address, `localhost`, or empty (every IPv4
    /// interface). Returns `None` for a local socket, and for any other host name, because that name may
    /// resolve to another machine.
    pub fn bind_address(&self) -> Option<SocketAddr> {
        if self.socket_path().is_some() {
            return None;
        }
        let ip = match self.host.as_str() {
            "" => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
            host => host.parse().ok()?,
        };
        Some(SocketAddr::new(ip, self.port))
    }

    /// Parses a comma-separated list. Blanks around an item are allowed, empty items are not.
    pub fn parse_list(text: &str) -> Result<Vec<Url>, UrlError> {
        text.split(',').map(str::parse).collect()
    }
}

impl FromStr for Url {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Url, UrlError> {
        let text = text.trim();
        if text.is_empty() {
            return Err(UrlError::Empty);
        }
        let parts = text.split_once("://").and_then(|(name, rest)| {
            Some((Scheme::ALL.into_iter().find(|scheme| scheme.name().eq_ignore_ascii_case(name))?, rest))
        });
        let (scheme, rest) = parts.ok_or_else(|| UrlError::Scheme(text.into()))?;
        if matches!(scheme, Scheme::Unix | Scheme::Unixs) {
            let is_path = !rest.is_empty() && !rest.ends_with('/') && !rest.contains('\0');
            return if is_path {
                Ok(Url { scheme, host: rest.into(), port: 0 })
            } else {
                Err(UrlError::Host(text.into()))
            };
        }
        if rest.contains(['/', '?', '#']) {
            return Err(UrlError::Path(text.into()));
        }
        let (host, port) = rest.rsplit_once(':').ok_or_else(|| UrlError::Port(text.into()))?;
        // `u16::from_str` would accept a leading plus sign, which is not valid in a port.
        if port.is_empty() || !port.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(UrlError::Port(text.into()));
        }
        let port = port.parse().map_err(|_| UrlError::Port(text.into()))?;
        let host = parse_host(host).ok_or_else(|| UrlError::Host(text.into()))?;
        Ok(Url { scheme, host, port })
    }
}

/// Returns the host without brackets, or `None` if it is invalid.
fn parse_host(host: &str) -> Option<String> {
    if let Some(inner) = host.strip_prefix('[') {
        let inner = inner.strip_suffix(']')?;
        return inner.parse::<Ipv6Addr>().is_ok().then(|| inner.to_owned());
    }
    let usual = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    host.bytes().all(usual).then(|| host.to_owned())
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme.name(), self.authority())
    }
}

/// Returns true if two lists have the same URLs, in any order. Returns false if they are empty.
pub fn same_urls(a: &[String], b: &[String]) -> bool {
    let set = |urls: &[String]| urls.iter().cloned().collect::<BTreeSet<String>>();
    !a.is_empty() && set(a) == set(b)
}

/// Returns true if the lists are not empty and every URL in each list has a match in the other list. Two URLs
/// match if they are equal, or if only their hosts differ and these resolve to a common address. Host names
/// are resolved only in the second case.
pub fn lead_to_same_places(a: &[Url], b: &[Url]) -> bool {
    let has_all = |of: &[Url], others: &[Url]| {
        of.iter().all(|url| others.iter().any(|other| is_same_place(url, other)))
    };
    !a.is_empty() && has_all(a, b) && has_all(b, a)
}

fn is_same_place(a: &Url, b: &Url) -> bool {
    let resolve = |url: &Url| -> BTreeSet<IpAddr> {
        let found = (url.host(), url.port()).to_socket_addrs();
        found.map(|found| found.map(|address| address.ip()).collect()).unwrap_or_default()
    };
    a == b || ((a.scheme, a.port) == (b.scheme, b.port) && !resolve(a).is_disjoint(&resolve(b)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_in_is_text_out() {
        for text in [
            "http://localhost:2379",
            "http://127.0.0.1:2379",
            "http://[::1]:2380",
            "http://:2379",
            "http://node-1.example.org:1",
            "https://10.0.0.1:65535",
            "unix:///run/quorate.sock",
            "unixs://localhost:2379",
        ] {
            let url: Url = text.parse().expect(text);
            assert_eq!(url.to_string(), text);
        }
        assert_eq!("HTTP://Host:1".parse().as_ref().map(Url::to_string), Ok("http://Host:1".into()));
    }

    #[test]
    fn what_is_not_an_address_is_refused_by_kind() {
        let refusal = |text: &str| text.parse::<Url>().expect_err(text);
        assert_eq!(refusal(" "), UrlError::Empty);
        for text in ["localhost:2379", "unixx://socket:1", "ftp://a:1", "http:/a:1", "HTTP//a:1"] {
            assert_eq!(refusal(text), UrlError::Scheme(text.into()));
        }
        for text in ["http://a:1/", "http://a:1/x", "http://a:1?x", "http://a:1#x"] {
            assert_eq!(refusal(text), UrlError::Path(text.into()));
        }
        for text in ["http://a", "http://a:", "http://a:x", "http://a:65536", "http://a:+1", "http://a:-1"] {
            assert_eq!(refusal(text), UrlError::Port(text.into()));
        }
        for text in [
            "http://::1:2379",
            "http://[::1:2379",
            "http://[zz]:1",
            "http://a b:1",
            "http://u@h:1",
            "unix://",
            "unix://d/",
        ] {
            assert_eq!(refusal(text), UrlError::Host(text.into()));
        }
    }

    #[test]
    fn listening_takes_addresses_and_localhost_only() {
        let bind = |text: &str| text.parse::<Url>().expect(text).bind_address();
        assert_eq!(bind("http://localhost:1"), Some("127.0.0.1:1".parse().expect("address")));
        assert_eq!(bind("http://:2"), Some("0.0.0.0:2".parse().expect("address")));
        assert_eq!(bind("http://[::1]:3"), Some("[::1]:3".parse().expect("address")));
        assert_eq!(bind("http://example.org:4"), None);
    }

    #[test]
    fn names_are_resolved_where_only_hosts_differ() {
        let is_same = |a: &str, b: &str| {
            let urls = |text| Url::parse_list(text).expect("URLs");
            lead_to_same_places(&urls(a), &urls(b))
        };
        assert!(is_same("http://localhost:1", "http://127.0.0.1:1"));
        assert!(is_same("http://127.0.0.1:1,http://a.invalid:2", "http://a.invalid:2,http://localhost:1"));
        assert!(!is_same("http://localhost:1", "http://127.0.0.1:2"));
        assert!(!is_same("http://localhost:1", "https://127.0.0.1:1"));
        assert!(!is_same("http://localhost:1", "http://127.0.0.2:1"));
        assert!(!is_same("http://a.invalid:1", "http://b.invalid:1"));
        assert!(!is_same("http://localhost:1,http://127.0.0.2:1", "http://127.0.0.1:1"));
    }

    #[test]
    fn lists_keep_their_order_and_refuse_empty_items() {
        let urls = Url::parse_list("http://b:2, http://a:1").expect("list");
        assert_eq!(urls, [Url::http("b", 2), Url::http("a", 1)]);
        assert_eq!(Url::parse_list("http://b:2,"), Err(UrlError::Empty));
    }
}
