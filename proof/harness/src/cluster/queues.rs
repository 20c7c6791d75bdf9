//! The AMQP ports of a cluster's members.

use super::{Cluster, Setup};

impl Setup {
    /// Gives every member an AMQP port, without TLS.
    pub fn with_amqp(self) -> Setup {
        Setup { amqp_scheme: Some("http"), ..self }
    }
}

impl Cluster {
    pub fn amqp_port(&self, at: usize) -> u16 {
        self.client_port(at) + 6
    }

    /// Returns the flag that opens the AMQP port of a member.
    pub fn amqp_flag(&self, at: usize) -> String {
        let scheme = self.setup.amqp_scheme.unwrap_or("http");
        format!("--listen-amqp-urls={scheme}://{}:{}", self.address(at), self.amqp_port(at))
    }
}
