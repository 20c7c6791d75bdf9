//! The executor process, which runs tasks for whichever scheduler is the current leader.
//!
//! When another scheduler takes over, the executor drops the old scheduler's tasks and their shuffle data.
//! The new scheduler starts the unfinished jobs again.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arrow_flight::flight_service_server::FlightServiceServer;
use ballista_core::BALLISTA_PROTOCOL_VERSION;
use ballista_core::extension::SessionConfigExt;
use ballista_core::registry::BallistaFunctionRegistry;
use ballista_core::serde::BallistaCodec;
use ballista_core::serde::protobuf::ExecutorRegistration;
use ballista_core::serde::protobuf::executor_grpc_server::ExecutorGrpcServer;
use ballista_core::serde::protobuf::scheduler_grpc_client::SchedulerGrpcClient;
use ballista_core::serde::scheduler::{ExecutorOperatingSystemSpecification, ExecutorSpecification};
use ballista_core::utils::{GrpcClientConfig, create_grpc_client_endpoint};
use ballista_executor::execution_loop::poll_loop;
use ballista_executor::executor::Executor;
use ballista_executor::flight_service::BallistaFlightService;
use ballista_executor::health::ExecutorHealth;
use ballista_executor::metrics::LoggingMetricsCollector;
use clap::Args;
use datafusion_proto::protobuf::{LogicalPlanNode, PhysicalPlanNode};
use etcd_client::{Client, PutOptions};
use quorate_dataset::Settings;
use quorate_dataset::cluster::{configuration, environment};
use quorate_dataset::datafusion::prelude::SessionContext;
use quorate_filesystem::Scratch;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Channel;

use crate::codec::Codec;
use crate::error::Error;
use crate::executor_service::ExecutorService;
use crate::jobs::Jobs;
use crate::listen::Listen;
use crate::record::{Address, EXECUTORS, SCHEDULER, build};
use crate::run::{MESSAGE_BYTES, ballista};
use crate::secret::{FLAG, Secret};
use crate::signals;
use crate::store::{Access, Keys, Lease, follow};
use crate::task::Engine;

#[derive(Args, Clone, Debug)]
pub struct Options {
    #[command(flatten)]
    pub store: Access,
    #[command(flatten)]
    pub listen: Listen,
    /// How many tasks run at a time [default: one for each processor]
    #[arg(long)]
    pub cores: Option<usize>,
    /// The memory limit in MiB, beyond which data spills to disk [default: half of the machine's memory]
    #[arg(long, value_name = "MIB")]
    pub memory: Option<usize>,
    /// An existing folder for the data that one stage of a job passes to the next [default: the system's
    /// temporary folder]
    #[arg(long, value_name = "FOLDER")]
    pub scratch: Option<PathBuf>,
    /// Let jobs run commands on this machine. The `mapreduce` subcommand needs this flag
    #[arg(long)]
    pub allow_commands: bool,
    #[command(flatten)]
    pub parent: signals::Parent,
}

impl Options {
    /// Creates the folder for data between stages, and removes those that killed executors have left.
    fn scratch_folder(&self) -> std::io::Result<Scratch> {
        const PREFIX: &str = "quorate-executor-";
        let parent = self.scratch.clone().unwrap_or_else(std::env::temp_dir);
        for folder in Scratch::remove_abandoned(&parent, PREFIX) {
            log::info!("removed {}, which a killed executor had left", folder.display());
        }
        Scratch::new(&parent, PREFIX)
    }

    fn settings(&self) -> Settings {
        let default = Settings::default();
        Settings {
            partitions: self.cores.unwrap_or(default.partitions).max(1),
            memory_bytes: self.memory.map_or(default.memory_bytes, |mib| mib.saturating_mul(1 << 20)),
            scratch: self.scratch.clone(),
        }
    }
}

/// Runs tasks until the process is told to end.
pub async fn serve(options: &Options, jobs: Arc<Jobs>) -> Result<(), Error> {
    let secret = options.store.secret()?;
    options.listen.check_protected(&options.store).await?;
    let store = options.store.connect().await?;
    let build = build()?;
    let mut schedulers = follow(&store, SCHEDULER).await?;
    let told_to_end = options.parent.ended();
    tokio::pin!(told_to_end);
    loop {
        let leader = leader(&schedulers.borrow_and_update());
        let lease = Lease::grant(&store, &options.store).await?;
        let session = async {
            match &leader {
                Some((_, scheduler)) if scheduler.build != build => {
                    let Address { host, port, .. } = scheduler;
                    log::warn!(
                        "the scheduler at {host}:{port} is another build of this program, so this executor waits for the next one"
                    );
                    std::future::pending().await
                }
                Some((_, Address { host, port, secret: theirs, .. })) if *theirs != secret.fingerprint() => {
                    log::warn!(
                        "the scheduler at {host}:{port} and this executor do not have the same {FLAG}, so it waits for the next one"
                    );
                    std::future::pending().await
                }
                Some((_, scheduler)) => {
                    serve_one(options, &secret, &store, &jobs, scheduler, &build, lease.id).await
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            ended = session => ended?,
            () = lease.lost() => log::warn!("lost the connection to the store"),
            () = another(&mut schedulers, &leader) => {}
            () = &mut told_to_end => {
                lease.revoke().await;
                return Ok(());
            }
        }
    }
}

/// Returns the create revision and the address of the leading scheduler: the candidate with the oldest key.
pub fn leader(schedulers: &Keys) -> Option<(i64, Address)> {
    let oldest = schedulers.values().min_by_key(|entry| entry.created)?;
    Some((oldest.created, serde_json::from_slice(&oldest.value).ok()?))
}

/// Waits until a scheduler other than `known` leads. It keeps waiting while there is no leader at all,
/// because the old leader may only be slow.
async fn another(schedulers: &mut watch::Receiver<Keys>, known: &Option<(i64, Address)>) {
    let is_another = |now: &Keys| leader(now).is_some_and(|now| Some(now) != *known);
    if schedulers.wait_for(is_another).await.is_err() {
        std::future::pending().await
    }
}

/// Runs tasks for one scheduler.
async fn serve_one(
    options: &Options,
    secret: &Secret,
    store: &Client,
    jobs: &Arc<Jobs>,
    scheduler: &Address,
    build: &str,
    lease: i64,
) -> Result<(), Error> {
    let folder = options.scratch_folder()?;
    let listener = options.listen.bind().await?;
    let port = listener.local_addr()?.port();
    // The id includes the lease, so that an executor that restarts on the same port counts as a new one: it
    // has neither the tasks nor the data of its predecessor.
    let id = format!("{}:{port}#{lease:x}", options.listen.host);
    let cores = options.settings().partitions;
    let executor = executor(options, secret.clone(), &id, port, &folder)?;

    let flight = FlightServiceServer::new(BallistaFlightService::new(folder.path().display().to_string()))
        .max_decoding_message_size(MESSAGE_BYTES)
        .max_encoding_message_size(MESSAGE_BYTES);
    let server = secret
        .server()?
        .add_service(flight)
        .add_service(ExecutorGrpcServer::new(ExecutorService(executor.clone())));
    let mut serving = JoinSet::new();
    serving.spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));

    let (endpoint, channel) = connect(scheduler, secret).await?;
    let client = SchedulerGrpcClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES)
        .max_encoding_message_size(MESSAGE_BYTES);
    let config = ballista(configuration(&options.settings()));
    let codec = Arc::new(Codec::new(jobs.clone(), options.store.clone(), options.allow_commands));
    let codec = BallistaCodec::<LogicalPlanNode, PhysicalPlanNode>::new(
        config.ballista_logical_extension_codec(),
        codec,
    );

    let address = Address {
        host: options.listen.host.clone(),
        port,
        cores,
        build: build.to_owned(),
        secret: secret.fingerprint(),
    };
    let key = format!("{EXECUTORS}{id}");
    // An executor can outlive its store, so it asks for the identity each time.
    let value = secret.clone().in_store(&options.store).await?.sign(&key, &address)?;
    store.clone().put(key, value, Some(PutOptions::new().with_lease(lease))).await?;
    println!("the executor {}:{port} serves the scheduler at {endpoint}", options.listen.host);
    Ok(poll_loop(client, executor, codec, None, None, ExecutorHealth::new()).await?)
}

/// Waits for a connection to the scheduler, and returns it with its URL.
async fn connect(scheduler: &Address, secret: &Secret) -> Result<(String, Channel), Error> {
    let scheme = if secret.is_set() { "https" } else { "http" };
    let endpoint = format!("{scheme}://{}:{}", scheduler.host, scheduler.port);
    let connector = create_grpc_client_endpoint(endpoint.clone(), Some(&GrpcClientConfig::default()));
    let connector = connector.map_err(Into::into).and_then(&*secret.client());
    let connector = connector
        .map_err(|error| Error::new(format!("cannot reach the scheduler at {endpoint}: {error}")))?;
    loop {
        match connector.connect().await {
            Ok(channel) => return Ok((endpoint, channel)),
            // Keep retrying. If the scheduler is dead, `serve` drops this future once a successor is elected.
            Err(error) => log::warn!("cannot reach the scheduler at {endpoint}: {error}"),
        }
        sleep(Duration::from_millis(500)).await;
    }
}

fn executor(
    options: &Options,
    secret: Secret,
    id: &str,
    port: u16,
    folder: &Scratch,
) -> Result<Arc<Executor>, Error> {
    let settings = options.settings();
    let cores = settings.partitions;
    let specification = ExecutorSpecification::default().with_vcores(cores as u32);
    let metadata = ExecutorRegistration {
        id: id.to_owned(),
        host: Some(options.listen.host.clone()),
        port: port.into(),
        grpc_port: port.into(),
        specification: Some(specification.into()),
        os_info: Some(ExecutorOperatingSystemSpecification::default().into()),
        ballista_protocol_version: BALLISTA_PROTOCOL_VERSION,
    };
    let environment = environment(&Settings { scratch: Some(folder.path().to_owned()), ..settings.clone() })?;
    Ok(Arc::new(Executor::new(
        metadata,
        &folder.path().display().to_string(),
        Arc::new(move |_| Ok(environment.clone())),
        Arc::new(move || secret.configure(ballista(configuration(&settings)))),
        Arc::new(BallistaFunctionRegistry::from(&SessionContext::new().state())),
        Arc::new(LoggingMetricsCollector::default()),
        cores,
        Arc::new(Engine::default()),
    )))
}
