//! Where a request comes from, also behind proxies.

use std::net::{IpAddr, SocketAddr};

use http::{HeaderMap, Uri};

use crate::text::header;
use crate::{Connection, Network};

pub struct Source {
    /// The client's address; `None` if a trusted proxy names something that is not one.
    pub address: Option<IpAddr>,
    /// The peer forwards for another client, but is not a trusted proxy that names it in `X-Forwarded-For`.
    /// Its address then says nothing about that client.
    pub is_hidden: bool,
    pub is_tls: bool,
    /// The scheme of the URLs in the answer. Any peer may choose it, because it grants nothing.
    pub scheme: &'static str,
}

fn items<'a>(headers: &'a HeaderMap, name: &str) -> impl DoubleEndedIterator<Item = &'a str> {
    headers
        .get_all(name)
        .iter()
        .flat_map(|value| value.to_str().unwrap_or_default().split(','))
        .map(str::trim)
}

impl Source {
    pub fn new(connection: Connection, headers: &HeaderMap, proxies: &[Network]) -> Source {
        let is_proxy = |address: Option<IpAddr>| {
            address.is_some_and(|it| proxies.iter().any(|proxy| proxy.contains(it)))
        };
        let mut address = connection.peer.map(|peer| peer.to_canonical());
        let is_hidden = !(is_proxy(address) && headers.contains_key("x-forwarded-for"))
            && ["x-forwarded-for", "forwarded", "x-real-ip"].iter().any(|it| headers.contains_key(*it));
        let hops = || items(headers, "x-forwarded-proto").map(|scheme| scheme.eq_ignore_ascii_case("https"));
        // Any peer may say that a hop lacked TLS, but only a trusted proxy that all had it.
        let forwarded = hops().reduce(|all, hop| all && hop);
        let is_tls = forwarded.filter(|is_tls| !is_tls || is_proxy(address)).unwrap_or(connection.is_tls);
        // Each proxy appends its peer's address, so read backwards up to the first untrusted address. Any
        // entries before that one are only claims of the client.
        let mut named = items(headers, "x-forwarded-for");
        while is_proxy(address)
            && let Some(text) = named.next_back()
        {
            let parsed = text.parse().or_else(|_| text.parse::<SocketAddr>().map(|it| it.ip()));
            address = parsed.ok().map(|it| it.to_canonical());
        }
        Source {
            address,
            is_hidden,
            is_tls,
            scheme: if hops().next().unwrap_or(is_tls) { "https" } else { "http" },
        }
    }
}

/// Returns true if a browser sends the request for a page that is not on its own machine. A page that has
/// made its own name lead here (DNS rebinding) sends no `Origin` with a `GET`, but has that name in `host`.
pub fn is_foreign_page(headers: &HeaderMap, host: &str) -> bool {
    let is_local = |url: &str| {
        let url = url.parse::<Uri>().unwrap_or_default();
        let name = url.host().unwrap_or_default().trim_matches(['[', ']']);
        name.rsplit('.').next() == Some("localhost") || name.parse().is_ok_and(|it: IpAddr| it.is_loopback())
    };
    // A page can replace these headers, but not remove them. Node.js sends one too, but with
    // `Sec-Fetch-Mode`, which browsers send only to localhost and over TLS.
    let is_browser = (headers.contains_key("accept-language") && !headers.contains_key("sec-fetch-mode"))
        || header(headers, "user-agent").is_some_and(|it| it.starts_with("Mozilla/"));
    header(headers, "origin").is_some_and(|origin| !is_local(origin)) || (is_browser && !is_local(host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::tests::headers;

    #[test]
    fn only_pages_on_this_machine_are_not_foreign() {
        for (host, name, value, is_foreign) in [
            ("127.0.0.1:1", "origin", "http://localhost:3000", false),
            ("127.0.0.1:1", "origin", "http://[::1]", false),
            ("127.0.0.1:1", "origin", "https://example.org", true),
            ("127.0.0.1:1", "origin", "null", true),
            ("bucket.localhost:1", "user-agent", "Mozilla/5.0", false),
            ("rebound.example:1", "user-agent", "Mozilla/5.0", true),
            ("rebound.example:1", "accept-language", "en", true),
            ("quorate:1", "user-agent", "Boto3/1", false),
        ] {
            assert_eq!(is_foreign_page(&headers(&[(name, value)]), host), is_foreign, "{host} {value}");
        }
    }

    #[test]
    fn a_trusted_proxy_does_not_stand_for_a_client_that_it_names_in_another_header() {
        for (name, is_hidden) in [("x-real-ip", true), ("forwarded", true), ("x-forwarded-for", false)] {
            let connection = Connection { peer: "10.0.0.1".parse().ok(), is_tls: false };
            let said = headers(&[(name, "192.0.2.1")]);
            assert_eq!(Source::new(connection, &said, &["10.0.0.0/8".parse().unwrap()]).is_hidden, is_hidden);
        }
    }

    #[test]
    fn the_tls_of_an_unlisted_proxy_does_not_stand_for_that_of_its_client() {
        let connection = Connection { peer: "10.0.0.1".parse().ok(), is_tls: true };
        let is_tls = |scheme| Source::new(connection, &headers(&[("x-forwarded-proto", scheme)]), &[]).is_tls;
        assert_eq!(["http", "https"].map(is_tls), [false, true]);
    }

    #[test]
    fn only_trusted_proxies_are_believed() {
        for (peer, named, scheme, address, is_tls) in [
            ("192.0.2.1", "10.0.0.2", "https", "192.0.2.1", false),
            ("::ffff:10.0.0.1", "192.0.2.1:80", "https", "192.0.2.1", true),
            ("10.0.0.1", "10.0.0.3, 192.0.2.1, 10.0.0.2", "https, http", "192.0.2.1", false),
            ("10.0.0.1", "192.0.2.1, unknown", "https", "", true),
        ] {
            let said = headers(&[("x-forwarded-for", named), ("x-forwarded-proto", scheme)]);
            let connection = Connection { peer: peer.parse().ok(), is_tls: false };
            let source = Source::new(connection, &said, &["10.0.0.0/8".parse().unwrap()]);
            assert_eq!(
                (source.address, source.is_tls, source.scheme),
                (address.parse().ok(), is_tls, "https")
            );
        }
    }
}
