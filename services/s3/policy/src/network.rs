//! Ranges of IP addresses.

use std::net::IpAddr;
use std::str::FromStr;

/// A range in CIDR notation, or a single address. An IPv4 address that is mapped into IPv6, as a socket for
/// both families reports it, counts as IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    address: IpAddr,
    /// The number of address bits after the network prefix: 8 for an IPv4 `/24`.
    host_bits: u32,
}

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Network, String> {
        let wrong = || format!("{text:?} is neither an IP address nor a range such as 192.0.2.0/24");
        let (address, length) = text.split_once('/').unzip();
        let address: IpAddr = address.unwrap_or(text).parse().map_err(|_| wrong())?;
        let width: u32 = if address.is_ipv4() { 32 } else { 128 };
        let length = length.map_or(Ok(width), str::parse).map_err(|_| wrong())?;
        let host_bits = width.checked_sub(length).ok_or_else(wrong)?;
        Ok(Network { address: if host_bits <= 32 { address.to_canonical() } else { address }, host_bits })
    }
}

impl Network {
    pub fn contains(&self, address: IpAddr) -> bool {
        let difference = match (self.address, address.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => u128::from(own.to_bits() ^ other.to_bits()),
            (IpAddr::V6(own), IpAddr::V6(other)) => own.to_bits() ^ other.to_bits(),
            _ => return false,
        };
        difference.checked_shr(self.host_bits).unwrap_or(0) == 0
    }

    /// Returns true if the range is so wide that S3 counts it as the public: wider than /8, or /32 in IPv6.
    pub(crate) fn is_wide(&self) -> bool {
        self.host_bits > if self.address.is_ipv4() { 24 } else { 96 }
    }
}
