//! Rarely needed flags of etcdctl. Using a flag that has no effect in Quorate prints a warning.

use std::time::Duration;

use crate::ClientError;
use crate::options::{duration, truth};

/// The shortest interval between HTTP/2 pings on a connection with open calls. etcd closes a connection
/// that pings more often than every five seconds. etcdctl enforces a minimum too, although its flag
/// defaults to two seconds.
const SHORTEST_PING_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Rarely needed")]
pub struct Tuning {
    /// Print each call, its endpoint and its result
    #[arg(long, global = true, env = "ETCDCTL_DEBUG", value_parser = truth)]
    pub(crate) debug: bool,
    /// Time between pings while waiting for a response; at least 10s
    #[arg(long, global = true, env = "ETCDCTL_KEEPALIVE_TIME", default_value = "10s", value_parser = duration)]
    keepalive_time: Duration,
    /// How long to wait for the response to a ping
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_KEEPALIVE_TIMEOUT",
        default_value = "6s",
        value_parser = duration
    )]
    pub(crate) keepalive_timeout: Duration,
    /// Maximum size of a request [default: no limit]
    #[arg(long, global = true, env = "ETCDCTL_MAX_REQUEST_BYTES", value_name = "BYTES")]
    max_request_bytes: Option<usize>,
    /// Maximum size of a response [default: no limit]
    #[arg(long, global = true, env = "ETCDCTL_MAX_RECV_BYTES", value_name = "BYTES")]
    max_recv_bytes: Option<usize>,
    /// Not supported: name the servers with --endpoints
    #[arg(long, short = 'd', global = true, env = "ETCDCTL_DISCOVERY_SRV", value_name = "DOMAIN")]
    discovery_srv: Option<String>,
    /// Has no effect; accepted for compatibility with etcdctl
    #[arg(long, global = true, env = "ETCDCTL_DISCOVERY_SRV_NAME", value_name = "NAME")]
    discovery_srv_name: Option<String>,
    /// Has no effect; accepted for compatibility with etcdctl
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_INSECURE_DISCOVERY",
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = truth
    )]
    insecure_discovery: Option<bool>,
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning {
            debug: false,
            keepalive_time: SHORTEST_PING_INTERVAL,
            keepalive_timeout: Duration::from_secs(6),
            max_request_bytes: None,
            max_recv_bytes: None,
            discovery_srv: None,
            discovery_srv_name: None,
            insecure_discovery: None,
        }
    }
}

impl Tuning {
    /// Refuses unsupported flags, and warns of flags that have no effect.
    pub(crate) fn check(&self) -> Result<(), ClientError> {
        if let Some(domain) = &self.discovery_srv {
            return Err(ClientError::Input(format!(
                "--discovery-srv is not supported: name the servers with --endpoints (`dig +short SRV \
                 _etcd-client._tcp.{domain}` lists them)"
            )));
        }
        for (flag, is_set) in [
            ("discovery-srv-name", self.discovery_srv_name.is_some()),
            ("insecure-discovery", self.insecure_discovery.is_some()),
        ] {
            if is_set {
                eprintln!("quorate: --{flag} has no effect: servers are named with --endpoints");
            }
        }
        Ok(())
    }

    pub(crate) fn ping_interval(&self) -> Duration {
        self.keepalive_time.max(SHORTEST_PING_INTERVAL)
    }

    /// Returns the maximum sizes of a request and of a response. As in etcdctl, 0 stands for the default.
    pub(crate) fn limits(&self) -> [usize; 2] {
        [self.max_request_bytes, self.max_recv_bytes]
            .map(|limit| limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX))
    }
}
