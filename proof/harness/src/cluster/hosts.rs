//! Where and how each member's process runs.

use std::net::Ipv4Addr;
use std::process::Command;

use super::{Cluster, bare};

#[derive(Clone, Debug)]
pub struct Host {
    pub address: Ipv4Addr,
    /// The words before the member's program, such as `nsenter` with its flags. That command must replace
    /// itself by the program, so that signals reach the member.
    pub launcher: Vec<String>,
}

impl Default for Host {
    fn default() -> Host {
        Host { address: Ipv4Addr::LOCALHOST, launcher: Vec::new() }
    }
}

impl Cluster {
    /// Sets the host of a member. No member may have been started yet.
    pub fn set_host(&mut self, at: usize, host: Host) {
        self.hosts[at] = host;
    }

    pub fn address(&self, at: usize) -> Ipv4Addr {
        self.hosts[at].address
    }

    /// Returns the command that runs a member's program on its host.
    pub(super) fn program(&self, at: usize) -> Command {
        let Some((launcher, words)) = self.hosts[at].launcher.split_first() else {
            return bare(&self.binaries[at]);
        };
        let mut command = bare(launcher.as_ref());
        // A variable, since earlier releases refuse the flag.
        command.args(words).arg(&self.binaries[at]).env("ETCD_PRIVATE_PEER_NETWORK", "true");
        command
    }
}
