//! Where a command runs its job: in its own process, or on a cluster.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::task::Poll;

use clap::Args;
use quorate_dataset::{Context, Settings};
use quorate_filesystem::{Scratch, files_in, is_in_bucket, unique_name};
use serde_json::Value;

use crate::client::{Request, print_and_remove, submit, wait};
use crate::error::Error;
use crate::jobs::{Job, Jobs};
use crate::keys::{check_no_keys, connect, put_lines};
use crate::progress::Progress;
use crate::record::State;
use crate::signals;
use crate::store::Access;

#[derive(Args, Clone, Debug)]
pub struct RunTarget {
    /// Run on a cluster instead of in this process
    #[arg(long, global = true)]
    pub cluster: bool,
    /// The number of partitions into which data is divided [default: one per processor; on a cluster, two per
    /// processor]
    #[arg(long, global = true)]
    pub partitions: Option<usize>,
    /// The memory limit in MiB, beyond which data spills to disk [default: half of the machine's memory]
    #[arg(long, global = true, value_name = "MIB", conflicts_with = "cluster")]
    pub memory: Option<usize>,
    /// An existing folder for data that does not fit into memory [default: the system's temporary folder].
    /// With --cluster and without --output, the result also passes through this folder, so the folder must be
    /// s3://BUCKET/FOLDER or a path that all machines share
    #[arg(long, global = true, value_name = "FOLDER")]
    pub scratch: Option<PathBuf>,
    /// Save the result in this new folder, on a disk or as s3://BUCKET/FOLDER, instead of printing it. For
    /// `sql` without --format, a name that ends with .csv, .json or .parquet creates a single file of that
    /// format instead of a folder
    #[arg(long, global = true, value_name = "FOLDER")]
    pub output: Option<PathBuf>,
    /// Write the result to the store, as keys with this prefix. Each line of the result must be a key
    /// (without the prefix), a tab and a value
    #[arg(long, global = true, value_name = "PREFIX", conflicts_with = "output")]
    pub output_keys: Option<String>,
    /// Write the result although the prefix of --output-keys has keys. Those that the result lacks stay, and
    /// the others are replaced
    #[arg(long, global = true, requires = "output_keys")]
    pub merge_keys: bool,
    #[command(flatten)]
    pub store: Access,
}

impl RunTarget {
    /// Returns a local context whose actions are cancelled by Ctrl-C or SIGTERM. For the interactive SQL
    /// prompt (`is_prompt`), only Ctrl-C cancels them, and SIGTERM ends the process. Dropping the context
    /// [removes its temporary files](Context::remove_files_on_drop).
    pub fn context(&self, is_prompt: bool) -> Result<Context, Error> {
        if is_in_bucket(&self.scratch()) {
            return Err(Error::new(
                "--scratch must be a folder on a disk, unless the job runs with --cluster",
            ));
        }
        let default = Settings::default();
        let cx = Context::with(&Settings {
            partitions: self.partitions.unwrap_or(default.partitions),
            memory_bytes: self.memory.map_or(default.memory_bytes, |mib| mib.saturating_mul(1 << 20)),
            scratch: self.scratch.clone(),
        });
        cx.remove_files_on_drop();
        connect(&cx, &self.store);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let cancel = cx.canceller();
        let mut cancels = Box::pin(async move {
            loop {
                if is_prompt {
                    signals::interrupted().await
                } else {
                    signals::ended().await
                }
                cancel();
            }
        });
        // The first poll installs the signal handlers, which must happen before an action creates files.
        let _: Poll<()> = runtime.block_on(async { futures::poll!(&mut cancels) });
        std::thread::spawn(move || runtime.block_on(cancels));
        Ok(cx)
    }

    /// Runs a job. Its lines go to `--output`, into the store with `--output-keys`, or else to the standard
    /// output.
    pub fn run(&self, jobs: &Jobs, name: &str, parameters: Value) -> Result<(), Error> {
        if let Some(prefix) = self.output_keys.as_ref().filter(|_| !self.merge_keys) {
            self.check_no_keys(prefix)?;
        }
        if self.cluster {
            return self.run_on_cluster(name, parameters, |folder, _| print_and_remove(folder));
        }
        let cx = self.context(false)?;
        let id = format!("local-{}", std::process::id());
        let job = Job { id, name: name.to_owned(), parameters, folder: PathBuf::new() };
        let built = jobs.build(&cx, &job)?;
        let progress = Progress::show();
        match (&self.output, &self.output_keys) {
            (Some(folder), _) => {
                let records = built.output.save(folder)?;
                drop(progress);
                eprintln!("{records} lines in {}", folder.display());
            }
            (None, Some(prefix)) => {
                let scratch = cx.temporary_folder()?;
                let folder = scratch.as_ref().join("lines");
                let records = built.output.save(&folder)?;
                self.put(&folder, prefix, built.is_escaped)?;
                drop(progress);
                eprintln!("{records} keys begin with {prefix}");
            }
            (None, None) => {
                let lines = built.lines.collect()?;
                drop(progress);
                print(&lines)?;
            }
        }
        for (name, total) in cx.counters() {
            eprintln!("{name}: {total}");
        }
        Ok(())
    }

    fn scratch(&self) -> PathBuf {
        self.scratch.clone().unwrap_or_else(std::env::temp_dir)
    }

    #[tokio::main]
    async fn check_no_keys(&self, prefix: &str) -> Result<(), Error> {
        check_no_keys(&self.store.connect().await?, prefix).await
    }

    #[tokio::main]
    async fn put(&self, folder: &Path, prefix: &str, is_escaped: bool) -> Result<(), Error> {
        let claim = (!self.merge_keys).then(Vec::new);
        put_lines(&self.store.connect().await?, &files_in(folder)?, prefix, &[], claim, is_escaped).await
    }

    /// Returns the current revision of the key-value store, so that a job can read keys at that revision.
    #[tokio::main]
    pub async fn revision(&self) -> Result<i64, Error> {
        let answer = self.store.connect().await?.get("/compute", None).await?;
        Ok(answer.header().map_or(0, |header| header.revision()))
    }

    /// Returns the path at which the cluster will create the result. If a temporary parent folder was made
    /// for that path, it is returned too.
    fn target(&self) -> io::Result<(PathBuf, Option<Scratch>)> {
        const NAME: &str = "quorate-output";
        if let Some(output) = &self.output {
            return Ok((output.clone(), None));
        }
        if is_in_bucket(&self.scratch()) {
            return Ok((self.scratch().join(format!("{NAME}-{}", unique_name())), None));
        }
        let prefix = Scratch::prefix_of_host(NAME);
        Scratch::remove_abandoned(&self.scratch(), &prefix);
        let parent = Scratch::new(&self.scratch(), &prefix)?;
        Ok((parent.path().join("lines"), Some(parent)))
    }

    /// Runs a job on the cluster. Unless its result goes to `--output` or into the store, `take` is called
    /// with the temporary folder that has it, which it must remove, and with the job's warnings.
    #[tokio::main]
    pub async fn run_on_cluster(
        &self,
        name: &str,
        parameters: Value,
        take: impl FnOnce(&Path, &[String]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (secret, store) = (self.store.secret()?, self.store.connect().await?);
        let secret = secret.in_store(&self.store).await?;
        let (target, _parent) = self.target()?;
        let request = Request {
            name: name.to_owned(),
            parameters,
            output: target.clone(),
            keys: self.output_keys.clone(),
            merges_keys: self.merge_keys,
            partitions: self.partitions,
        };
        let id = submit(&store, &secret, request).await?;
        let record = wait(&store, &secret, &id).await?;
        let warnings = if let State::Done { warnings, .. } = &record.state { &warnings[..] } else { &[] };
        if self.output.is_none() && self.output_keys.is_none() {
            take(&target, warnings)?;
        }
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        eprintln!("{id}: {}", record.state);
        if let State::Done { counters, .. } = record.state {
            counters.iter().for_each(|(name, total)| eprintln!("{name}: {total}"));
        }
        Ok(())
    }
}

/// Makes a path or a pattern absolute, so that it means the same to other processes.
pub fn absolute(path: &str) -> Result<String, Error> {
    Ok(quorate_filesystem::absolute(Path::new(path))?.to_string_lossy().into_owned())
}

fn print(lines: &[impl AsRef<str>]) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let printed = lines.iter().try_for_each(|line| writeln!(out, "{}", line.as_ref()));
    match printed.and_then(|()| out.flush()) {
        // The reader of the standard output, such as `head`, has closed the pipe.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        printed => printed,
    }
}
