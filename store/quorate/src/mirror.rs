//! `quorate mirror`: one machine's part of a mirror, which needs no cluster.
//!
//! Standard output has a line for each port, and then `ready`; systemd is notified at the same time. Log
//! messages go to standard error. The exit code is 0 after SIGINT or SIGTERM, 1 if the mirror cannot start,
//! and 2 for an invalid command line.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use quorate_client::memory::parse_memory;
use quorate_ctl::Output;
use quorate_proxy::{OriginPort, Proxy, Settings, StorePort};
use quorate_server::config::LogFormat;
use tokio::runtime::{Builder, Runtime};

use crate::ending::{End, ExitReasons};
use crate::flags::LogTarget;
use crate::logging::{self, Level};
use crate::serve::notify;

mod discovery;
mod purge;
mod status;

/// The maximum number of worker threads, and also of threads for disk I/O. It is low because a mirror runs
/// beside a machine's real work.
const MAX_THREADS: usize = 4;

/// The minimum size of the mirror's cache: one piece of 4 MiB. A smaller size probably means that the user
/// forgot the unit.
const MIN_CACHE_BYTES: u64 = 4 << 20;

const EXAMPLES: &str = "\
Examples:
  quorate mirror --origin 5001=https://files.example.com
  quorate mirror --store 5003 --join mirror.example.com --secret-file ring.key
  quorate mirror status
  quorate mirror purge https://files.example.com/model.bin";

/// Share downloads and a build cache among many machines, without a cluster
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    group = ArgGroup::new("ports").required(true).multiple(true),
    override_usage = "quorate mirror [OPTIONS] <--origin PORT=URL|--store PORT>\n       \
        quorate mirror status\n       quorate mirror purge URL",
    after_help = EXAMPLES
)]
pub(crate) struct Mirror {
    #[command(subcommand)]
    command: Option<Command>,
    /// Serve the files of this URL on this port; on 127.0.0.1 unless an address is given. Repeat the flag for
    /// each origin. After the URL, `,allow-post` passes on every POST, `,path-tokens` says that a path may
    /// work only once, and `,registry=NAME` names the registry for containerd, if it is not the URL's host
    #[arg(long, group = "ports", value_name = "[ADDRESS:]PORT=URL")]
    origin: Vec<OriginPort>,
    /// Serve PUT and GET by name on this port, for ccache, sccache, Bazel and Gradle. This is a cache: it may
    /// lose a value, or return an earlier one of that name. Any client of the port can read and replace all
    /// values. It is on 127.0.0.1, for all users of this machine, unless an address is given
    #[arg(long, group = "ports", value_name = "[ADDRESS:]PORT[,read-only]")]
    store: Option<StorePort>,
    /// Some machines of the ring, separated by commas. The list may include this one, and a name may have
    /// many addresses [default port: 2370]
    #[arg(long, value_delimiter = ',', value_name = "HOST[:PORT],…", value_parser = Settings::parse_seed)]
    join: Vec<String>,
    /// File with the ring's secret, of at least 32 bytes. Required for a ring
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Where the other machines reach this one, by UDP and TCP [default: the address that leads to --join,
    /// with port 2370]
    #[arg(long, value_name = "ADDRESS[:PORT]", value_parser = Settings::parse_peer_address)]
    peer_address: Option<SocketAddr>,
    /// Directory of the cache [default: quorate-mirror in $XDG_CACHE_HOME, or in ~/.cache]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Size of the cache
    #[arg(long, value_name = "SIZE", default_value = "10GiB", value_parser = parse_cache_size)]
    max_bytes: u64,
    /// Further hosts to which an origin may redirect, such as *.cdn.example.com. Other redirects go back to
    /// the client
    #[arg(long, value_delimiter = ',', value_name = "HOST,…", value_parser = Settings::parse_redirect_host)]
    allow_redirect: Vec<String>,
    /// File with the certificates of the authorities that sign for the origins [default: the system's]
    #[arg(long, value_name = "FILE")]
    origin_ca_file: Option<PathBuf>,
    /// Least severe level of log lines to show
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = Level::Info)]
    log_level: Level,
    /// Format of log lines
    #[arg(long, value_name = "FORMAT", default_value = "console", value_parser = ["console", "json"])]
    log_format: String,
}

#[derive(Debug, Subcommand)]
enum Command {
    Status(status::Status),
    Purge(purge::Purge),
}

/// Runs `quorate mirror`. Returns the exit code.
pub(crate) fn main(mirror: Mirror, output: Output) -> u8 {
    let result = match &mirror.command {
        Some(Command::Status(status)) => status.run(output),
        Some(Command::Purge(purge)) => purge.run(output),
        None => mirror.run(),
    };
    match &result {
        Ok(()) => logging::flush(),
        Err(why) => logging::last_words(&format!("quorate mirror: {why}")),
    }
    u8::from(result.is_err())
}

impl Mirror {
    fn run(self) -> Result<(), String> {
        let format = if self.log_format == "json" { LogFormat::Json } else { LogFormat::Console };
        logging::start(self.log_level.into(), format, &[LogTarget::Stderr])?;
        crate::panics::end_process();
        let endings = ExitReasons::listen().map_err(|error| format!("cannot listen for signals: {error}"))?;
        let settings = self.settings()?;
        let data_dir = settings.data_dir.clone();
        let runtime = runtime()?;
        let proxy = runtime.block_on(Proxy::start(settings)).map_err(|error| error.to_string())?;
        let published = proxy.ports().first().map(|(address, _)| discovery::publish(&data_dir, *address));
        if let Some(Err(error)) = &published {
            tracing::warn!("quorate mirror status will need a port: {}: {error}", data_dir.display());
        }
        // Ignore an error: the mirror must serve even if nobody reads its output.
        let _ = print_ports(&proxy);
        notify("READY=1");
        if let End::Signal(name) = endings.wait() {
            tracing::info!("received {name}: stopping");
        }
        notify("STOPPING=1");
        runtime.block_on(proxy.stop());
        // Do not just drop the runtime: that would wait for a DNS lookup whose server does not answer.
        runtime.shutdown_background();
        Ok(())
    }

    fn settings(self) -> Result<Settings, String> {
        let data_dir = self.data_dir.or_else(discovery::user_data_dir);
        Ok(Settings {
            origins: self.origin,
            store: self.store,
            join: self.join,
            secret_file: self.secret_file,
            peer_address: self.peer_address,
            data_dir: data_dir.ok_or("this user has no home directory: name a folder with --data-dir")?,
            max_bytes: self.max_bytes,
            allow_redirect: self.allow_redirect,
            origin_ca_file: self.origin_ca_file,
        })
    }
}

fn parse_cache_size(text: &str) -> Result<u64, String> {
    match parse_memory(text)? {
        ..MIN_CACHE_BYTES => Err("write at least 4MiB, with a unit".into()),
        bytes => Ok(bytes),
    }
}

fn runtime() -> Result<Runtime, String> {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    Builder::new_multi_thread()
        .worker_threads(processors.min(MAX_THREADS))
        .max_blocking_threads(MAX_THREADS)
        .thread_name("mirror")
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start threads: {error}"))
}

fn print_ports(proxy: &Proxy) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for (address, purpose) in proxy.ports() {
        writeln!(out, "http://{address}  {purpose}")?;
    }
    if let Some(address) = proxy.peer_address() {
        writeln!(out, "peers  {address}")?;
    }
    writeln!(out, "ready")
}
