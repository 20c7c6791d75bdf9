//! The address on which a process of a cluster listens.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use clap::Args;
use tokio::net::{TcpListener, lookup_host};
use tokio::time::sleep;

use crate::error::Error;
use crate::secret::{FLAG, Secret};

/// How long to retry binding a port that is in use. The port's previous owner may still be exiting.
const TAKEN: Duration = Duration::from_secs(5);

#[derive(Args, Clone, Debug)]
pub struct Listen {
    /// The address to listen on, which the cluster's other processes connect to. Without --secret-file, there
    /// is no authentication: anyone who can connect can run jobs and read the jobs' data
    #[arg(long, default_value = "127.0.0.1", value_name = "ADDRESS")]
    pub host: String,
    /// The port to listen on; 0 picks a free one
    #[arg(long, default_value_t = 0)]
    pub port: u16,
}

impl Listen {
    /// Warns if the address is not on loopback and no secret is set.
    pub async fn warn_if_open(&self, secret: &Secret) {
        let mut addresses = lookup_host((&*self.host, self.port)).await.into_iter().flatten();
        if !secret.is_set() && addresses.any(|address| !address.ip().is_loopback()) {
            eprintln!(
                "warning: there is no authentication without {FLAG}: anyone who can connect to {} can run commands and read data",
                self.host
            );
        }
    }

    pub async fn bind(&self) -> Result<TcpListener, Error> {
        let begun = Instant::now();
        loop {
            match TcpListener::bind((&*self.host, self.port)).await {
                Err(error) if error.kind() == ErrorKind::AddrInUse && begun.elapsed() < TAKEN => {
                    sleep(Duration::from_millis(100)).await;
                }
                bound => {
                    let failed = |error| format!("cannot listen at {}:{}: {error}", self.host, self.port);
                    return bound.map_err(|error| Error::new(failed(error)));
                }
            }
        }
    }
}
