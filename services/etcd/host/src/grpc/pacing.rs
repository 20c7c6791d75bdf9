//! Slows down an application's streams of requests. Refusing a message would end its stream with all the
//! watchers or renewals on it, so the member pauses reading instead.
//!
//! Each kind of stream has the application's rate to itself, so that no other traffic lets a lease expire.
//! Messages count on the member that serves the stream, because one that relays it does not decode them.

use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use quorate_budget::{Client, Tenant};
use tokio::time::{Instant, sleep_until};

use super::credentials::StreamCredentials;
use crate::keyspace::KeyspaceReplica;

struct Pacer {
    default: Arc<KeyspaceReplica>,
    application: u64,
    tenant: Arc<Tenant>,
    /// When the next message may be read; `None` before the first.
    resumes: Option<Instant>,
}

impl Pacer {
    fn of(group: &Arc<KeyspaceReplica>, caller: &StreamCredentials, kind: &'static str) -> Option<Pacer> {
        let default = Arc::clone(group.default_keyspace().unwrap_or(group));
        let auth = Some(default.authenticator.auth()).filter(|auth| !auth.applications().is_empty())?;
        let application = auth.application_of(&caller.identify(&default).ok()?)?.id;
        let tenant = Client::default().join(&default.node.tenants, (application, kind), 0)?;
        Some(Pacer { default, application, tenant, resumes: None })
    }

    fn charge(&mut self) {
        let auth = self.default.authenticator.auth();
        let rate = auth.applications().get(self.application).map_or(0, |it| it.quota.rate);
        // The first message has been counted with the call that opened the stream.
        let messages = u32::from(self.resumes.is_some());
        let now = Instant::now();
        self.resumes = Some(now + self.tenant.charge(rate, messages, now.into_std()));
    }
}

/// Limits `requests` to the rate of the caller's application, which all its streams of this `kind` share.
/// The result must not be polled after its end.
pub fn paced<T: Send + 'static>(
    group: &Arc<KeyspaceReplica>,
    caller: &StreamCredentials,
    kind: &'static str,
    requests: impl Stream<Item = T> + Send + Unpin + 'static,
) -> BoxStream<'static, T> {
    let Some(pacer) = Pacer::of(group, caller, kind) else { return requests.boxed() };
    let paced = stream::unfold((requests, pacer), |(mut requests, mut pacer)| async move {
        if let Some(resumes) = pacer.resumes.filter(|resumes| *resumes > Instant::now()) {
            sleep_until(resumes).await;
        }
        let request = requests.next().await?;
        pacer.charge();
        Some((request, (requests, pacer)))
    });
    paced.boxed()
}
