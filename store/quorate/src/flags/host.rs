//! Finds the address at which other machines reach this one.

use std::net::IpAddr;

/// Returns the address of the interface with the default route, as etcd does, and prefers IPv4. Returns
/// `None` if there is no such route.
pub(super) fn default_address() -> Option<IpAddr> {
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    let routes_v6 = std::fs::read_to_string("/proc/net/ipv6_route").unwrap_or_default();
    let interfaces = if_addrs::get_if_addrs().ok()?;
    let address = |interface: &str, is_usable: fn(&IpAddr) -> bool| {
        let of_interface =
            interfaces.iter().filter(|found| found.name == interface && !found.is_link_local());
        of_interface.map(if_addrs::Interface::ip).find(is_usable)
    };
    let v4 = default_interface(&routes).and_then(|interface| address(interface, IpAddr::is_ipv4));
    v4.or_else(|| address(default_interface_v6(&routes_v6)?, IpAddr::is_ipv6))
}

/// Returns the interface with the route to 0.0.0.0/0. After a header line, each line of `routes` has the form
/// `interface destination gateway flags …`.
fn default_interface(routes: &str) -> Option<&str> {
    routes.lines().skip(1).find_map(|route| {
        let mut fields = route.split_ascii_whitespace();
        let interface = fields.next()?;
        (fields.next()? == "00000000").then_some(interface)
    })
}

/// Returns the interface with the route to ::/0. Lines are `destination prefix-length … interface`; a route
/// through `lo` does not leave the machine, and is ignored.
fn default_interface_v6(routes: &str) -> Option<&str> {
    routes.lines().find_map(|route| {
        let fields: Vec<&str> = route.split_ascii_whitespace().collect();
        let [destination, "00", .., interface] = fields.as_slice() else { return None };
        (destination.bytes().all(|digit| digit == b'0') && *interface != "lo").then_some(*interface)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_route_names_the_interface() {
        let routes = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n\
                      docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n\
                      eth1\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n";
        assert_eq!(default_interface(routes), Some("eth1"));
        assert_eq!(default_interface("Iface\tDestination\n"), None);
        let zeros = "0".repeat(32);
        let route = |prefix: &str, interface: &str| {
            format!("{zeros} {prefix} {zeros} 00 {zeros} 00000400 00000001 00000000 00000003 {interface}\n")
        };
        let routes = [route("00", "lo"), route("60", "eth0"), route("00", "eth2")].concat();
        assert_eq!(default_interface_v6(&routes), Some("eth2"));
        assert_eq!(default_interface_v6(""), None);
    }
}
