//! The scheduler's process. One scheduler leads, and the others wait to take over. Ballista keeps its state
//! in memory, so the next leader restarts unfinished jobs.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use ballista_core::config::TaskSchedulingPolicy;
use ballista_core::serde::protobuf::ExecutorStoppedParams;
use ballista_core::serde::protobuf::scheduler_grpc_server::{SchedulerGrpc, SchedulerGrpcServer};
use ballista_scheduler::cluster::BallistaCluster;
use ballista_scheduler::config::{SchedulerConfig, TaskDistributionPolicy};
use ballista_scheduler::scheduler_process::{create_scheduler, start_grpc_service_with_listener};
use clap::Args;
use etcd_client::{Client, Compare, CompareOp, Txn, TxnOp};
use quorate_dataset::datafusion::prelude::SessionConfig;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tonic::transport::server::TcpIncoming;

use crate::codec::Codec;
use crate::driver::Driver;
use crate::error::Error;
use crate::jobs::Jobs;
use crate::lineage::Lineage;
use crate::listen::Listen;
use crate::record::{Address, CLAIMS, EXECUTORS, JOBS, Record, SCHEDULER, State, build};
use crate::run::{MESSAGE_BYTES, Scheduler, ballista};
use crate::secret::{FLAG, Secret};
use crate::signals;
use crate::store::{Access, Entry, Keys, Lease, follow};

/// The number of jobs that run at a time. The others wait in the store.
const RUNNING_JOBS: usize = 8;

/// The number of ended jobs that are kept in the store.
const KEPT_JOBS: usize = 1000;

#[derive(Args, Clone, Debug)]
pub struct Options {
    #[command(flatten)]
    pub store: Access,
    #[command(flatten)]
    pub listen: Listen,
    /// A folder for the temporary files of jobs, such as s3://BUCKET/FOLDER. The path must name the same
    /// folder on all machines [default: next to the job's output if the output is in a bucket, otherwise the
    /// system's temporary folder]
    #[arg(long, value_name = "FOLDER")]
    pub folder: Option<PathBuf>,
    #[command(flatten)]
    pub parent: signals::Parent,
}

/// Waits until this scheduler is elected, and then runs jobs for as long as it leads.
pub async fn serve(options: &Options, jobs: Arc<Jobs>) -> Result<(), Error> {
    let secret = options.store.secret()?;
    options.listen.check_protected(&options.store).await?;
    let store = options.store.connect().await?;
    let secret = secret.in_store(&options.store).await?;
    let listener = options.listen.bind().await?;
    let port = listener.local_addr()?.port();
    let address = Address {
        host: options.listen.host.clone(),
        port,
        cores: 0,
        build: build()?,
        secret: secret.fingerprint(),
    };
    let lease = Lease::grant(&store, &options.store).await?;
    let value = serde_json::to_vec(&address).unwrap_or_default();
    let mut candidate = store.clone();
    let told_to_end = options.parent.ended();
    tokio::pin!(told_to_end);
    let elected = tokio::select! {
        elected = candidate.campaign(SCHEDULER, value, lease.id) => elected?,
        () = lease.lost() => return Err(Error::new("lost the connection to the store")),
        () = &mut told_to_end => {
            lease.revoke().await;
            return Ok(());
        }
    };
    let leader = elected.leader().ok_or_else(|| Error::new("the store has elected nobody"))?;
    println!("the scheduler leads at {}:{port}", options.listen.host);
    let leadership = (leader.key().to_vec(), leader.rev());
    let scheduler = start(options, secret, &jobs, listener).await?;
    tokio::select! {
        ended = lead(options, store, jobs, scheduler, leadership, &lease, address.build) => ended,
        () = lease.lost() => Err(Error::new("lost the connection to the store, and with it the leadership")),
        () = told_to_end => {
            lease.revoke().await;
            Ok(())
        }
    }
}

async fn lead(
    options: &Options,
    store: Client,
    jobs: Arc<Jobs>,
    scheduler: Scheduler,
    leadership: (Vec<u8>, i64),
    lease: &Lease,
    build: String,
) -> Result<(), Error> {
    let secret = scheduler.secret.clone();
    let executors = signed(follow(&store, EXECUTORS).await?, secret.clone());
    let mut records = follow(&store, JOBS).await?;
    let driver = Arc::new(Driver {
        store: store.clone(),
        access: options.store.clone(),
        jobs,
        scheduler: scheduler.clone(),
        leadership,
        lease: lease.id,
        folder: options.folder.clone(),
        executors: executors.clone(),
        build,
    });
    tokio::spawn(report_lost(scheduler, executors));
    let places = Arc::new(Semaphore::new(RUNNING_JOBS));
    let mut running = JoinSet::new();
    let mut known = HashMap::new();
    loop {
        let mut now = decoded(&records.borrow_and_update());
        refuse_unsigned(&store, &secret, &mut now).await;
        abort_ended(&mut known, &now);
        let is_new = |id: &String, record: &Record| !record.state.has_ended() && !known.contains_key(id);
        let new = Vec::from_iter(now.iter().filter(|(id, (record, _))| is_new(id, record)));
        if !new.is_empty() {
            // The watch reconnects, so the records could come from a new store at the same address.
            secret.check_store(&options.store).await?;
        }
        for (id, (record, entry)) in new {
            let (driver, places) = (driver.clone(), places.clone());
            let (name, record, entry) = (id.clone(), record.clone(), entry.clone());
            let task = running.spawn(async move {
                // `acquire` cannot fail, because the semaphore is never closed.
                let _place = places.acquire().await;
                driver.drive(name, record, entry).await;
            });
            known.insert(id.clone(), task);
        }
        forget_oldest(&store, &now).await;
        while running.try_join_next().is_some() {}
        records.changed().await.map_err(|_| Error::new("the store's keys are followed no longer"))?;
    }
}

/// Removes the tasks of jobs that have ended or are gone, and aborts them.
fn abort_ended(known: &mut HashMap<String, AbortHandle>, records: &BTreeMap<String, (Record, Entry)>) {
    known.retain(|id, task| {
        match records.get(id).map(|(record, _)| &record.state) {
            Some(state) if !state.has_ended() => return true,
            // Do not abort the Tokio task that drives the job. It has marked the job as done, and still
            // has files to remove.
            Some(State::Done { .. }) => {}
            _ => task.abort(),
        }
        false
    });
}

/// Returns a view of `all` with only those executors whose entries are signed with the secret.
fn signed(mut all: watch::Receiver<Keys>, secret: Secret) -> watch::Receiver<Keys> {
    let current = move |all: &mut watch::Receiver<Keys>| {
        let mut executors = all.borrow_and_update().clone();
        executors.retain(|id, entry| secret.has_signed(&format!("{EXECUTORS}{id}"), &entry.value));
        executors
    };
    let (sender, receiver) = watch::channel(current(&mut all));
    tokio::spawn(
        async move { while all.changed().await.is_ok() && sender.send(current(&mut all)).is_ok() {} },
    );
    receiver
}

/// Refuses the unfinished jobs that are not signed with the secret, and removes them from `records`.
async fn refuse_unsigned(store: &Client, secret: &Secret, records: &mut BTreeMap<String, (Record, Entry)>) {
    let is_unsigned = |id: &String, (record, entry): &mut (Record, Entry)| {
        !record.state.has_ended() && !Record::is_signed(id, entry, secret)
    };
    for (id, (record, entry)) in records.extract_if(.., is_unsigned) {
        refuse(store, secret, &id, record, &entry).await;
    }
}

/// Marks an unsigned job as failed, with a message that tells its client why.
async fn refuse(store: &Client, secret: &Secret, id: &str, record: Record, entry: &Entry) {
    log::warn!("job {id}: refused, since it is not signed with the secret");
    let state = State::Failed(format!(
        "the cluster takes only jobs of clients that have its secret: give the same {FLAG}"
    ));
    let (key, Ok(value)) = (format!("{JOBS}{id}"), Record { state, ..record }.after(id, entry, secret))
    else {
        return;
    };
    let unchanged = Compare::mod_revision(key.clone(), CompareOp::Equal, entry.modified);
    // If this fails, it is retried at the next change of any job.
    let _ = store.clone().txn(Txn::new().when([unchanged]).and_then([TxnOp::put(key, value, None)])).await;
}

/// Decodes the record of each job, and pairs it with the store's `Entry` that holds it. Skips values that do
/// not decode.
fn decoded(keys: &Keys) -> BTreeMap<String, (Record, Entry)> {
    let decode = |(id, entry): (&String, &Entry)| {
        serde_json::from_slice(&entry.value).ok().map(|record| (id.clone(), (record, entry.clone())))
    };
    keys.iter().filter_map(decode).collect()
}

/// Removes the records of ended jobs, except for the `KEPT_JOBS` that ended last.
async fn forget_oldest(store: &Client, records: &BTreeMap<String, (Record, Entry)>) {
    let mut ended: Vec<_> = records.iter().filter(|(_, (record, _))| record.state.has_ended()).collect();
    ended.sort_by_key(|(_, (_, entry))| entry.modified);
    let surplus = ended.len().saturating_sub(KEPT_JOBS);
    for (id, (_, entry)) in ended.into_iter().take(surplus) {
        let key = format!("{JOBS}{id}");
        let unchanged = Compare::mod_revision(key.clone(), CompareOp::Equal, entry.modified);
        let deletions = [key, format!("{CLAIMS}{id}")].map(|key| TxnOp::delete(key, None));
        let removal = Txn::new().when([unchanged]).and_then(deletions);
        // If this fails, it is retried at the next change of any job.
        let _ = store.clone().txn(removal).await;
    }
}

/// Starts Ballista's scheduler.
async fn start(
    options: &Options,
    secret: Secret,
    jobs: &Arc<Jobs>,
    listener: TcpListener,
) -> Result<Scheduler, Error> {
    let codec = Arc::new(Codec::new(jobs.clone(), options.store.clone(), true));
    let mut config = SchedulerConfig {
        external_host: options.listen.host.clone(),
        bind_port: listener.local_addr()?.port(),
        // With push-based scheduling, a job hangs when one of its executors is killed.
        scheduling_policy: TaskSchedulingPolicy::PullStaged,
        // Executors ask for work at least every 5 s. This timeout is only a fallback: an executor whose lease
        // has expired is removed at once.
        executor_timeout_seconds: 10,
        expire_dead_executor_interval_seconds: 2,
        executor_termination_grace_period: 0,
        no_executors_grace_period_seconds: 30,
        // The limit is high, because each executor that dies counts as a failure of the stage.
        stage_max_failures: 100,
        grpc_server_max_decoding_message_size: MESSAGE_BYTES as u32,
        grpc_server_max_encoding_message_size: MESSAGE_BYTES as u32,
        override_create_grpc_client_endpoint: Some(secret.client()),
        override_physical_codec: Some(codec),
        override_config_producer: Some(Arc::new(|| ballista(SessionConfig::new()))),
        ..SchedulerConfig::default()
    };
    let cluster = BallistaCluster::new_from_config(&config).await?;
    config.task_distribution =
        TaskDistributionPolicy::Custom(Arc::new(Lineage::new(cluster.cluster_state())));
    let ended = cluster.job_state();
    let server = create_scheduler(cluster, Arc::new(config)).await?;
    if secret.is_set() {
        let service = SchedulerGrpcServer::new(server.clone())
            .max_decoding_message_size(MESSAGE_BYTES)
            .max_encoding_message_size(MESSAGE_BYTES);
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        tokio::spawn(secret.server()?.add_service(service).serve_with_incoming(incoming));
    } else {
        // Ballista's own server also answers health checks. It has no TLS, so it is used
        // only without a secret.
        tokio::spawn(start_grpc_service_with_listener(listener, server.clone()));
    }
    Ok(Scheduler { server, ended, runtime: Handle::current(), secret })
}

/// Tells Ballista which executors' leases have ended, so that Ballista need not wait for its own timeout.
async fn report_lost(scheduler: Scheduler, mut executors: watch::Receiver<Keys>) {
    let mut known = executors.borrow_and_update().clone();
    while executors.changed().await.is_ok() {
        let now = executors.borrow_and_update().clone();
        for id in known.keys().filter(|id| !now.contains_key(*id)) {
            log::warn!("the executor {id} is gone");
            let reason = "its lease has ended".to_owned();
            let request = ExecutorStoppedParams { executor_id: id.clone(), reason };
            // This call always succeeds.
            let _ = scheduler.server.executor_stopped(tonic::Request::new(request)).await;
        }
        known = now;
    }
}
