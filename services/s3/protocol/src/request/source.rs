//! Where a request comes from, also behind proxies.

use std::net::{IpAddr, SocketAddr};

use http::HeaderMap;

use crate::{Connection, Network};

pub struct Source {
    /// The client's address; `None` if a trusted proxy names something that is not one.
    pub address: Option<IpAddr>,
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
        let hops = || items(headers, "x-forwarded-proto").map(|scheme| scheme.eq_ignore_ascii_case("https"));
        let is_tls =
            hops().reduce(|all, hop| all && hop).filter(|_| is_proxy(address)).unwrap_or(connection.is_tls);
        // Each proxy appends its peer's address, so read backwards up to the first untrusted address. Any
        // entries before that one are only claims of the client.
        let mut named = items(headers, "x-forwarded-for");
        while is_proxy(address)
            && let Some(text) = named.next_back()
        {
            let parsed = text.parse().or_else(|_| text.parse::<SocketAddr>().map(|it| it.ip()));
            address = parsed.ok().map(|it| it.to_canonical());
        }
        Source { address, is_tls, scheme: if hops().next().unwrap_or(is_tls) { "https" } else { "http" } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::tests::headers;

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
