//! The names in `--join`, and their addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use crate::net::resolve;
use crate::settings::{PEER_PORT, StartError, split_seed};

pub struct SeedNames(Vec<Seed>);

struct Seed {
    host: String,
    port: u16,
    /// The addresses to which the seed's name last resolved. They are kept if a later DNS lookup fails.
    addresses: Vec<SocketAddr>,
    is_failing: bool,
}

impl SeedNames {
    pub fn parse(join: &[String]) -> Result<SeedNames, StartError> {
        let mut seeds = Vec::new();
        for text in join {
            let (host, port) = split_seed(text).map_err(|why| StartError::new("--join", text, &why))?;
            seeds.push(Seed { host, port, addresses: Vec::new(), is_failing: false });
        }
        Ok(SeedNames(seeds))
    }

    pub async fn resolve(&mut self) -> Vec<SocketAddr> {
        let mut all = Vec::new();
        for seed in &mut self.0 {
            let found = resolve(&seed.host, seed.port).await;
            let was_failing = std::mem::replace(&mut seed.is_failing, found.is_err());
            match found {
                Ok(addresses) => seed.addresses = addresses,
                Err(_) if was_failing => {}
                Err(error) => tracing::warn!("--join {}: {error}", seed.host),
            }
            all.extend_from_slice(&seed.addresses);
        }
        all
    }

    /// Returns the local address from which this machine reaches the seeds. Loopback is the last choice,
    /// since on a seed its own name often resolves to loopback. IPv4 is preferred, so that all machines
    /// choose the same family.
    pub async fn own_address(&mut self) -> Option<SocketAddr> {
        let route = |seed: SocketAddr| {
            let any: IpAddr =
                if seed.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            let socket = UdpSocket::bind((any, 0)).ok()?;
            // This only chooses a route, and sends nothing.
            socket.connect(seed).ok()?;
            Some(SocketAddr::new(socket.local_addr().ok()?.ip(), PEER_PORT))
        };
        self.resolve()
            .await
            .into_iter()
            .filter_map(route)
            .min_by_key(|own| (own.ip().is_loopback(), own.is_ipv6()))
    }
}
