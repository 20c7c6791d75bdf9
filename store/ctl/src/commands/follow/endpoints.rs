//! Keeps `quorate follow` away from a hung member. A client tries its endpoints in order, so each read would
//! wait for a hung first endpoint, and each write would be lost there.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use parking_lot::Mutex;
use quorate_client::{Client, ClientError, Endpoint};

use super::revision;

/// How long an endpoint may take to answer before the next one is asked, too.
const HEAD_START: Duration = Duration::from_millis(250);

/// Returns a client whose first endpoint has just answered a linearizable read, if any does.
pub(super) async fn responsive_first(client: &Client) -> Client {
    let mut endpoints = client.endpoints().to_vec();
    if endpoints.len() < 2 {
        return client.clone();
    }
    let ask = |(at, endpoint): (usize, Endpoint)| {
        Box::pin(async move {
            tokio::time::sleep(HEAD_START * at as u32).await;
            revision(&client.with_endpoints(vec![endpoint])).await?;
            Ok::<_, ClientError>(at)
        })
    };
    if let Ok((at, _)) = select_ok(endpoints.clone().into_iter().enumerate().map(ask)).await {
        endpoints.rotate_left(at);
    }
    client.with_endpoints(endpoints)
}

/// The client of the source cluster. Clones share the order of its endpoints.
#[derive(Clone)]
pub(super) struct Source(Arc<Mutex<Client>>);

impl Source {
    pub(super) fn new(client: Client) -> Source {
        Source(Arc::new(Mutex::new(client)))
    }

    pub(super) fn client(&self) -> Client {
        self.0.lock().clone()
    }

    /// Moves an endpoint that answers to the front, and returns the client.
    pub(super) async fn responsive(&self) -> Client {
        let client = responsive_first(&self.client()).await;
        *self.0.lock() = client.clone();
        client
    }
}
