//! `quorate elect`: takes part in an election, or observes one. See [`super::session`].

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::mvccpb::KeyValue;
use quorate_client::ClientError;

use super::session::{self, Session, expired};
use super::{Context, get, interrupted, seconds_from_1};

/// Run for leader in an election and lead until interrupted, or observe the election with --listen
#[derive(Debug, Clone, clap::Args)]
pub struct Elect {
    /// Name of the election, used as the prefix of its keys
    name: String,
    /// Value that observers see once this candidate is elected
    #[arg(required_unless_present = "listen")]
    proposal: Option<String>,
    /// Only observe: print the current leader and each new leader, until interrupted
    #[arg(long, short, conflicts_with = "proposal")]
    listen: bool,
    /// Seconds until another candidate can be elected if this process or its connection fails
    #[arg(long, default_value_t = 60, value_parser = seconds_from_1)]
    ttl: i64,
}

impl Elect {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let Some(proposal) = self.proposal else {
            return tokio::select! {
                result = observe(context, &self.name) => result,
                () = interrupted() => Ok(()),
            };
        };
        let mut session = Session::begin(&context.client, self.ttl).await?;
        let result = tokio::select! {
            result = lead(context, &mut session, &self.name, proposal.into()) => result,
            () = interrupted() => Ok(()),
        };
        let ended = session.end().await;
        result.and(ended)
    }
}

async fn lead(
    context: &Context,
    session: &mut Session,
    name: &str,
    proposal: Bytes,
) -> Result<(), ClientError> {
    let elected = session.acquire(name, proposal).await?;
    show(context, &elected)?;
    session.lost().await;
    Err(expired())
}

fn show(context: &Context, leader: &pb::RangeResponse) -> Result<(), ClientError> {
    let mut text = Vec::new();
    leader.kvs.iter().for_each(|record| get::append(&mut text, record, context.output));
    context.output.show(leader, text)
}

/// Prints the current leader's key and value, and prints again whenever the value or the leader changes.
async fn observe(context: &Context, name: &str) -> Result<(), ClientError> {
    let client = &context.client.without_end();
    let oldest = session::oldest(name);
    loop {
        let mut answer = client.read(&oldest).await?;
        let header = answer.header.ok_or_else(|| super::incomplete("header"))?;
        let mut from = header.revision + 1;
        if answer.kvs.is_empty() {
            let mut watcher = session::watch(client, oldest.key.clone(), oldest.range_end.clone(), from);
            while answer.kvs.is_empty() {
                answer.kvs = session::next(&mut watcher).await?.into_iter().flatten().take(1).collect();
            }
            from = answer.kvs[0].mod_revision + 1;
        }
        let key = answer.kvs[0].key.clone();
        let leader = |record: KeyValue| pb::RangeResponse {
            header: Some(pb::ResponseHeader { revision: record.mod_revision, ..header }),
            kvs: vec![record],
            more: false,
            count: 1,
        };
        show(context, &leader(answer.kvs.swap_remove(0)))?;
        let mut watcher = session::watch(client, key, Bytes::new(), from);
        'leads: loop {
            for event in session::next(&mut watcher).await? {
                match event {
                    Some(record) => show(context, &leader(record))?,
                    None => break 'leads,
                }
            }
        }
    }
}
