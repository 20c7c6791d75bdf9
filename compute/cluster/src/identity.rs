//! Reads the identity of the store, which signatures cover.
//!
//! Etcd's cluster id would not do: it follows from the flags, so two runs of `quorate dev` have the same one,
//! and so have all keyspaces of a cluster. Nor would a random key, which a writer of the store could copy.

use std::time::Duration;

use etcd_client::{BalancedChannelBuilder, Channel};
use futures::future::select_ok;
use http::{HeaderValue, Response, Uri};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tonic::transport::{Endpoint, channel::Change};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt};

use crate::error::Error;
use crate::store::Access;

/// The metadata of a status that has the identity.
const METADATA: &str = "quorate-identity";

/// How long to ask. A new cluster gets its identity shortly after it has begun to serve.
const TIMEOUT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

/// Builds a channel that reports the identity in its responses, since `etcd_client` drops their metadata.
struct Reporting(watch::Sender<Option<HeaderValue>>);

impl BalancedChannelBuilder for Reporting {
    type Error = tonic::transport::Error;

    fn balanced_channel(
        self,
        capacity: usize,
    ) -> Result<(Channel, mpsc::Sender<Change<Uri, Endpoint>>), Self::Error> {
        let (channel, endpoints) = tonic::transport::Channel::balance_channel(capacity);
        let sender = self.0;
        let report = move |response: Response<Body>| {
            sender.send_replace(response.headers().get(METADATA).cloned());
            response
        };
        let channel =
            ServiceExt::<http::Request<Body>>::map_response(channel, report).map_err(BoxError::from);
        Ok((Channel::Custom(BoxCloneSyncService::new(channel)), endpoints))
    }
}

pub async fn of_store(access: &Access) -> Result<HeaderValue, Error> {
    let begun = Instant::now();
    loop {
        // All endpoints are asked at once, so that a dead one costs no time.
        let one =
            |endpoint: &String| Box::pin(ask(Access { endpoints: vec![endpoint.clone()], ..access.clone() }));
        let attempts = Vec::from_iter(access.endpoints.iter().map(one));
        match select_ok(attempts).await {
            Err(_) if begun.elapsed() < TIMEOUT => sleep(PAUSE).await,
            answer => return answer.map(|(identity, _)| identity),
        }
    }
}

async fn ask(access: Access) -> Result<HeaderValue, Error> {
    let (sender, reported) = watch::channel(None);
    let status = async {
        let mut client = access.client_over(Reporting(sender)).await?;
        Ok::<_, Error>(client.status().await?)
    };
    timeout(CALL_TIMEOUT, status).await.map_err(|_| access.no_answer())??;
    let identity = reported.borrow().clone();
    identity.ok_or_else(|| {
        Error::new("the store has no identity to which jobs can be bound: it must be a Quorate at level 8")
    })
}
