//! The address on which a process of a cluster listens.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use clap::Args;
use tokio::net::{TcpListener, lookup_host};
use tokio::time::sleep;
use tonic::transport::Uri;

use crate::error::Error;
use crate::secret::FLAG;
use crate::store::Access;

/// How long to retry binding a port that is in use. The port's previous owner may still be exiting.
const TAKEN: Duration = Duration::from_secs(5);

#[derive(Args, Clone, Debug)]
pub struct Listen {
    /// The address to listen on, which the cluster's other processes connect to. Beyond loopback,
    /// --secret-file is required
    #[arg(long, default_value = "127.0.0.1", value_name = "ADDRESS")]
    pub host: String,
    /// The port to listen on; 0 picks a free one
    #[arg(long, default_value_t = 0)]
    pub port: u16,
}

impl Listen {
    /// Fails if strangers could run jobs or read their data: through this process's port, or by writing a job
    /// into a store on another machine that asks for no login.
    pub async fn check_protected(&self, store: &Access) -> Result<(), Error> {
        if store.secret_file.is_some() {
            return Ok(());
        }
        let has_login = store.user.is_some() || store.cert.is_some();
        let stores = store.endpoints.iter().filter(|_| !has_login).filter_map(|url| url.parse::<Uri>().ok());
        let stores =
            Vec::from_iter(stores.filter_map(|url| Some(url.host()?.trim_matches(['[', ']']).to_owned())));
        for host in std::iter::once(&self.host).chain(&stores) {
            let mut addresses =
                lookup_host((&**host, 0)).await.map_err(|error| Error::new(format!("{host}: {error}")))?;
            if addresses.any(|address| !address.ip().is_loopback()) {
                return Err(Error::new(format!(
                    "{host} is not on loopback, so anyone who can connect to it could run jobs and read their data: \
                     give {FLAG}, with the output of `openssl rand -hex 32`"
                )));
            }
        }
        Ok(())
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
