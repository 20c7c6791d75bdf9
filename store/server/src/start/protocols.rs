//! The only place that maps a protocol's name to its consensus core.
//!
//! Everything else is generic over the core. Each core defines its own name. The names also appear in the log
//! and in the peers' handshakes, so that one protocol never reads what another wrote, and a cluster never
//! mixes two protocols.

use quorate_paxos::Paxos;
use quorate_protocol::{Caps, Consensus};
use quorate_raft::Raft;
use quorate_zab::Zab;

use super::assembly;
use super::error::StartError;
use super::running::Node;
use quorate_admin::Registry;
use quorate_config::{Config, Protocol};

impl Node {
    /// Starts a member. `registry` says which service runs each kind of group.
    pub(crate) fn start_with(config: Config, registry: &'static Registry) -> Result<Node, StartError> {
        match config.has_run() {
            true => config.validate_again()?,
            false => config.validate()?,
        }
        match config.protocol {
            Protocol::Raft => assembly::start::<Raft>(config, registry),
            Protocol::Paxos => assembly::start::<Paxos>(config, registry),
            Protocol::Zab => assembly::start::<Zab>(config, registry),
        }
    }
}

pub(super) fn name(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Raft => <Raft>::NAME,
        Protocol::Paxos => <Paxos>::NAME,
        Protocol::Zab => <Zab>::NAME,
    }
}

pub(super) fn caps(protocol: Protocol) -> Caps {
    match protocol {
        Protocol::Raft => <Raft>::CAPS,
        Protocol::Paxos => <Paxos>::CAPS,
        Protocol::Zab => <Zab>::CAPS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configured_names_are_those_of_the_cores() {
        assert_eq!(Protocol::NAMES, [<Raft>::NAME, <Paxos>::NAME, <Zab>::NAME]);
    }
}
