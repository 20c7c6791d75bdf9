//! A cluster on one machine, for trying things out. One command starts and supervises the same processes that
//! a real cluster has.

use std::process::Stdio;
use std::time::{Duration, Instant};

use clap::Args;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::error::Error;
use crate::signals;
use crate::store::Access;

#[derive(Args, Clone, Debug)]
pub struct Options {
    #[command(flatten)]
    pub store: Access,
    /// How many executors to start
    #[arg(long, default_value_t = 2)]
    pub executors: usize,
    /// How many tasks each executor runs at a time [default: one for each processor]
    #[arg(long)]
    pub cores: Option<usize>,
    /// Each executor's memory limit in MiB, beyond which data spills to disk [default: half of the machine's
    /// memory]
    #[arg(long, value_name = "MIB")]
    pub memory: Option<usize>,
}

/// Runs a scheduler and executors as child processes until Ctrl-C, and restarts any child that dies.
pub async fn serve(options: &Options) -> Result<(), Error> {
    // Fail at once if the secret cannot be read or the store cannot be reached.
    options.store.secret()?;
    options.store.connect().await?;
    let (ending, _) = watch::channel(());
    let mut children = JoinSet::new();
    for is_executor in std::iter::once(false).chain(std::iter::repeat_n(true, options.executors)) {
        children.spawn(keep_running(options.clone(), is_executor, ending.subscribe()));
    }
    let failed = tokio::select! {
        Some(ended) = children.join_next() => ended.map_err(|error| Error::new(error.to_string())).flatten(),
        () = signals::ended() => Ok(()),
    };
    ending.send_replace(());
    while children.join_next().await.is_some() {}
    failed
}

/// Restarts a process whenever it dies. Returns an error instead if the process exits by itself right after
/// its start, because a restart would fail in the same way.
async fn keep_running(
    options: Options,
    is_executor: bool,
    mut ending: watch::Receiver<()>,
) -> Result<(), Error> {
    let what = if is_executor { "an executor" } else { "the scheduler" };
    loop {
        let begun = Instant::now();
        let mut child = start(&options, is_executor)?;
        // Closing the child's standard input tells it to exit (see `--with-parent`).
        let input = child.stdin.take();
        let status = tokio::select! {
            status = child.wait() => status?,
            _ = ending.changed() => {
                drop(input);
                // After the timeout, dropping `child` kills the process.
                let _ = timeout(Duration::from_secs(5), child.wait()).await;
                return Ok(());
            }
        };
        if status.code().is_some() && begun.elapsed() < Duration::from_secs(2) {
            return Err(Error::new(format!("{what} could not start ({status})")));
        }
        eprintln!("{what} has ended ({status}) and is started again");
    }
}

fn start(options: &Options, is_executor: bool) -> Result<Child, Error> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg(if is_executor { "executor" } else { "scheduler" });
    command.arg("--endpoints").arg(options.store.endpoints.join(","));
    let files = [
        ("--cacert", &options.store.cacert),
        ("--cert", &options.store.cert),
        ("--key", &options.store.key),
        ("--secret-file", &options.store.secret_file),
    ];
    for (flag, path) in files {
        if let Some(path) = path {
            command.arg(flag).arg(path);
        }
    }
    command.args(options.store.no_secret.then_some("--no-secret"));
    if let Some(user) = &options.store.user {
        // Pass the password in the environment, because other users can see a process's arguments.
        command.env("ETCDCTL_USER", user);
    }
    if is_executor {
        command.arg("--allow-commands");
        if let Some(cores) = options.cores {
            command.arg("--cores").arg(cores.to_string());
        }
        if let Some(memory) = options.memory {
            command.arg("--memory").arg(memory.to_string());
        }
    }
    // Give the child its own process group, so that Ctrl-C reaches only this process, which then ends the
    // child.
    command.arg("--with-parent").stdin(Stdio::piped()).process_group(0);
    command.kill_on_drop(true);
    Ok(command.spawn()?)
}
