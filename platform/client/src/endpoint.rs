//! Addresses of servers, as users write them.

use std::fmt;
use std::str::FromStr;

/// The address of one server, as given in `--endpoints`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The endpoint as the user wrote it, which is also how it is displayed.
    text: String,
    /// `host:port`, or `unix:PATH` for a local socket.
    pub authority: String,
    /// Whether the scheme asks for TLS; `None` without a scheme.
    tls: Option<bool>,
}

impl Endpoint {
    /// Returns true if the connection needs TLS. The endpoint's scheme decides that. Without a scheme, the
    /// result is `has_certificates`, which is true if the command-line flags ask for TLS.
    pub fn is_secure(&self, has_certificates: bool) -> bool {
        self.tls.unwrap_or(has_certificates)
    }

    /// Returns the path if the endpoint is a local socket.
    pub(crate) fn path(&self) -> Option<&str> {
        self.authority.strip_prefix("unix:")
    }
}

/// Returns the `host:port` of an address. A missing host means this machine, as in etcdctl.
fn authority(address: &str) -> Option<String> {
    let (host, port) = address.rsplit_once(':')?;
    let is_host =
        !host.contains('/') && (!host.contains(':') || (host.starts_with('[') && host.ends_with(']')));
    let port = port.parse::<u16>().ok().filter(|port| is_host && *port > 0)?;
    Some(format!("{}:{port}", if host.is_empty() { "127.0.0.1" } else { host }))
}

impl FromStr for Endpoint {
    type Err = String;

    /// Accepts `http://host:port`, `https://host:port`, `host:port` and `unix:///path`.
    fn from_str(text: &str) -> Result<Endpoint, String> {
        let text = text.trim();
        let (tls, address) = match text.split_once("://") {
            Some((scheme, rest)) => match scheme.to_ascii_lowercase().as_str() {
                "http" => (Some(false), rest),
                "https" => (Some(true), rest),
                "unix" if !rest.is_empty() => {
                    let authority = format!("unix:{rest}");
                    return Ok(Endpoint { text: text.to_owned(), authority, tls: Some(false) });
                }
                _ => return Err(format!("{scheme}:// is not known; write http:// or https://")),
            },
            None => (None, text),
        };
        let authority = authority(address.trim_end_matches('/'));
        let authority = authority.ok_or_else(|| {
            format!("\"{text}\" is not an endpoint; write http://host:port, and an IPv6 address in brackets")
        })?;
        Ok(Endpoint { text: text.to_owned(), authority, tls })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A comma-separated list of endpoints. Empty items, such as the one after a trailing comma, are ignored.
#[derive(Debug, Clone)]
pub(crate) struct Endpoints(pub(crate) Vec<Endpoint>);

impl FromStr for Endpoints {
    type Err = String;

    fn from_str(text: &str) -> Result<Endpoints, String> {
        let named = text.split(',').filter(|part| !part.trim().is_empty());
        named.map(str::parse).collect::<Result<_, _>>().map(Endpoints)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_with_and_without_a_scheme() {
        for (text, authority, tls) in [
            ("http://127.0.0.1:2379", "127.0.0.1:2379", Some(false)),
            ("127.0.0.1:2379", "127.0.0.1:2379", None),
            ("https://127.0.0.1:2379/", "127.0.0.1:2379", Some(true)),
            ("HTTP://a:1", "a:1", Some(false)),
            ("Https://[::1]:1", "[::1]:1", Some(true)),
            ("[::1]:1", "[::1]:1", None),
            (":2379", "127.0.0.1:2379", None),
            ("http://:2379", "127.0.0.1:2379", Some(false)),
            ("unix:///run/quorate", "unix:/run/quorate", Some(false)),
        ] {
            let endpoint: Endpoint = text.parse().expect(text);
            assert_eq!((endpoint.authority.as_str(), endpoint.tls), (authority, tls), "{text}");
            assert_eq!(endpoint.to_string(), text);
        }
        for text in [
            "",
            "a",
            "a:",
            ":",
            ":x",
            "a:x",
            "a:0",
            "https://a",
            "http://a:1/b",
            "ftp://a:1",
            "::1:1",
            "unix://",
        ] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }

    #[test]
    fn lists_may_have_empty_parts() {
        let count = |text: &str| text.parse::<Endpoints>().map(|list| list.0.len());
        assert_eq!(
            (count("a:1,b:2"), count("a:1, b:2,"), count(","), count("")),
            (Ok(2), Ok(2), Ok(0), Ok(0))
        );
        assert!(count("a:1,b").is_err());
    }

    #[test]
    fn certificates_decide_where_no_scheme_does() {
        let secure = |text: &str, certificates| text.parse::<Endpoint>().expect(text).is_secure(certificates);
        assert!(secure("a:1", true) && !secure("a:1", false));
        assert!(!secure("http://a:1", true) && secure("https://a:1", false));
    }
}
