//! A cluster's brokers, with one connection to each.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate_kafka::messages::{Request, metadata};
use tokio::time::timeout;

use crate::connection::Connection;
use crate::failure::{Failure, Result};
use crate::security::{Login, Security};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The default of `request.timeout.ms` in Kafka's clients.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A host and a port.
pub type Address = (String, u16);

pub struct Brokers {
    client_id: &'static str,
    bootstrap: Vec<Address>,
    /// The address that has last answered a request for metadata.
    pub contact: Address,
    /// The address of each broker, by its id.
    pub addresses: BTreeMap<i32, Address>,
    tls: Option<quorate_tls::Client>,
    login: Option<Login>,
    /// A call takes its connection out, and puts it back only after a whole answer.
    idle: RefCell<BTreeMap<Address, Connection>>,
}

fn address(text: &str) -> Option<Address> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    (!host.is_empty() && !host.contains(['/', '@'])).then_some((host.into(), port.parse().ok()?))
}

/// Parses `HOST:PORT[,HOST:PORT...]`.
pub fn addresses(text: &str) -> Option<Vec<Address>> {
    text.split(',').map(address).collect()
}

impl Brokers {
    /// Prepares a client, without connecting.
    ///
    /// # Errors
    /// Fails if `bootstrap` is empty, or if the files for TLS cannot be used.
    pub fn new(
        client_id: &'static str,
        bootstrap: Vec<Address>,
        Security { tls, login }: Security,
    ) -> Result<Self> {
        let tls = tls.map(quorate_tls::Client::new).transpose().map_err(Failure::permanent)?;
        let contact = bootstrap.first().ok_or_else(|| Failure::permanent("no broker is named"))?.clone();
        let (addresses, idle) = Default::default();
        Ok(Brokers { client_id, bootstrap, contact, addresses, tls, login, idle })
    }

    /// Asks any broker for metadata, and notes where the brokers are.
    pub async fn metadata(&mut self, request: &metadata::Request) -> Result<metadata::Response> {
        let mut result = self.call_at(&self.contact, 12, request).await;
        let others = self.bootstrap.iter().chain(self.addresses.values()).filter(|it| **it != self.contact);
        let mut others = Vec::from_iter(others.cloned()).into_iter();
        while result.is_err()
            && let Some(other) = others.next()
        {
            if let Ok(answer) = self.call_at(&other, 12, request).await {
                self.contact = other;
                result = Ok(answer);
            }
        }
        let answer = result?;
        if answer.brokers.is_empty() {
            return Err(Failure::transient("the cluster lists no brokers yet"));
        }
        self.addresses =
            answer.brokers.iter().map(|it| (it.node_id, (it.host.clone(), it.port as u16))).collect();
        self.idle.get_mut().retain(|at, _| *at == self.contact || self.addresses.values().any(|it| it == at));
        Ok(answer)
    }

    pub async fn call<R: Request>(&self, broker: i32, max_version: i16, request: &R) -> Result<R::Response> {
        let address =
            self.addresses.get(&broker).ok_or_else(|| Failure::transient("the partition has no leader"))?;
        self.call_at(address, max_version, request).await
    }

    pub async fn call_at<R: Request>(
        &self,
        address: &Address,
        max_version: i16,
        request: &R,
    ) -> Result<R::Response> {
        let late = |_| Failure::transient("no answer came in time");
        let idle = self.idle.borrow_mut().remove(address).filter(|it| !it.is_expired());
        let call = async {
            let mut connection = match idle {
                Some(connection) => connection,
                None => {
                    let open =
                        Connection::open(address, self.client_id, self.tls.as_ref(), self.login.as_ref());
                    timeout(CONNECT_TIMEOUT, open).await.map_err(late)??
                }
            };
            let answer =
                timeout(REQUEST_TIMEOUT, connection.call(max_version, request)).await.map_err(late)??;
            self.idle.borrow_mut().insert(address.clone(), connection);
            Ok(answer)
        };
        call.await.map_err(|failure: Failure| failure.about(format!("broker {}:{}", address.0, address.1)))
    }
}
