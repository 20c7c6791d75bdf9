//! The client: writes a job's record into the store, and watches the record until the job ends.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use etcd_client::{Client, Compare, CompareOp, Txn, TxnOp};
use quorate_filesystem::{File, absolute, check_free, files_in, remove_folder};
use serde_json::Value;
use tokio::time::interval;

use crate::error::Error;
use crate::executor::leader;
use crate::record::{EXECUTORS, JOBS, PROGRESS, Progress, Record, SCHEDULER, State, build};
use crate::secret::{FLAG, Secret};
use crate::signals;
use crate::store::{Entry, Keys, follow};

/// The description of a job to submit.
pub struct Request {
    pub name: String,
    pub parameters: Value,
    pub output: PathBuf,
    pub keys: Option<String>,
    pub merges_keys: bool,
    pub partitions: Option<usize>,
}

/// Writes a job into the store, and returns its id.
pub async fn submit(store: &Client, secret: &Secret, request: Request) -> Result<String, Error> {
    let Request { name, parameters, output, keys, merges_keys, partitions } = request;
    check_free(&output).map_err(|error| Error::output(&output, error))?;
    let output = absolute(&output)?;
    let state = State::Queued;
    let record = Record {
        name,
        parameters,
        output,
        keys,
        merges_keys,
        partitions,
        build: build()?,
        attempts: 0,
        state,
    };
    // A signature covers the revision at which the key is created, which is not known yet. So if there is a
    // secret, the key is first created with a cancelled job record, which no scheduler runs. The signed
    // record then replaces it.
    let reserved = Record { state: State::Cancelled, ..record.clone() };
    let value = serde_json::to_vec(if secret.is_set() { &reserved } else { &record })?;
    for number in 1.. {
        let id = format!("{}-{number}", record.name);
        let key = format!("{JOBS}{id}");
        let is_free = Compare::version(key.clone(), CompareOp::Equal, 0);
        let creation = Txn::new().when([is_free]).and_then([TxnOp::put(key, value.clone(), None)]);
        let answer = store.clone().txn(creation).await?;
        let created = answer.header().map_or(0, |header| header.revision());
        let entry = Entry { value: vec![], created, modified: created, version: 1 };
        if answer.succeeded() && (!secret.is_set() || replace(store, secret, &id, &entry, &record).await?) {
            return Ok(id);
        }
    }
    Err(Error::new("no number is free"))
}

/// Writes a job's record, unless its key in the store has changed since `entry` was read. Returns true if it
/// was written.
async fn replace(
    store: &Client,
    secret: &Secret,
    id: &str,
    entry: &Entry,
    record: &Record,
) -> Result<bool, Error> {
    let key = format!("{JOBS}{id}");
    let unchanged = Compare::mod_revision(key.clone(), CompareOp::Equal, entry.modified);
    let change =
        Txn::new().when([unchanged]).and_then([TxnOp::put(key, record.after(id, entry, secret)?, None)]);
    Ok(store.clone().txn(change).await?.succeeded())
}

/// Marks a job as cancelled. Returns false if it has ended already.
pub async fn cancel(store: &Client, secret: &Secret, id: &str) -> Result<bool, Error> {
    let key = format!("{JOBS}{id}");
    loop {
        let answer = store.clone().get(key.clone(), None).await?;
        let kv = answer.kvs().first().ok_or_else(|| Error::new(format!("there is no job {id}")))?;
        let record = decode(kv.value())?;
        if record.state.has_ended() {
            return Ok(false);
        }
        if matches!(record.state, State::Committing(_)) {
            return Err(Error::new(format!(
                "{id} is publishing its output, so it can no longer be cancelled"
            )));
        }
        let entry = Entry::from(kv);
        if Secret::is_in(&entry.value) && !(secret.is_set() && Record::is_signed(id, &entry, secret)) {
            return Err(Error::new(format!("{id} is signed with a secret: give the same {FLAG}")));
        }
        if replace(store, secret, id, &entry, &Record { state: State::Cancelled, ..record }).await? {
            return Ok(true);
        }
    }
}

pub fn decode(value: &[u8]) -> Result<Record, Error> {
    serde_json::from_slice(value).map_err(|error| Error::new(format!("the store has no job there: {error}")))
}

/// Shows a job's progress until the job ends. Ctrl-C cancels the job.
///
/// # Errors
/// Fails if the job fails or is cancelled.
pub async fn wait(store: &Client, secret: &Secret, id: &str) -> Result<Record, Error> {
    let mut jobs = follow(store, JOBS).await?;
    let progress = follow(store, PROGRESS).await?;
    let (schedulers, executors) = (follow(store, SCHEDULER).await?, follow(store, EXECUTORS).await?);
    let mut screen = Screen::new(id);
    let mut looks = interval(Duration::from_millis(500));
    let ended = signals::ended();
    tokio::pin!(ended);
    loop {
        let (record, is_signed) = match jobs.borrow_and_update().get(id) {
            Some(entry) => (decode(&entry.value)?, Record::is_signed(id, entry, secret)),
            None => return Err(Error::new(format!("there is no job {id} any more"))),
        };
        if record.state.has_ended() {
            screen.end();
            return match record.state {
                State::Done { .. } if is_signed => Ok(record),
                State::Done { .. } => {
                    Err(Error::new(format!("{id} was ended by a scheduler without this {FLAG}")))
                }
                State::Failed(cause) => Err(Error(cause)),
                _ => Err(Error::new("cancelled")),
            };
        }
        let now =
            match progress.borrow().get(id).map(|entry| serde_json::from_slice::<Progress>(&entry.value)) {
                Some(Ok(progress)) if progress.stages > 0 => screen.describe(&progress),
                _ => waits_for(&schedulers.borrow(), &executors.borrow()).to_owned(),
            };
        screen.show(&now);
        tokio::select! {
            changed = jobs.changed() => changed.map_err(|_| Error::new("lost the connection to the store"))?,
            _ = looks.tick() => {}
            () = &mut ended => {
                cancel(store, secret, id).await?;
                screen.end();
                return Err(Error::new("cancelled"));
            }
        }
    }
}

fn waits_for(schedulers: &Keys, executors: &Keys) -> &'static str {
    match (leader(schedulers), executors.is_empty()) {
        (None, _) => "waits for a scheduler: the command `cluster` starts one",
        (_, true) => "waits for an executor: the command `executor` starts one",
        _ => "begins",
    }
}

/// One line of progress. On a terminal it is updated in place; elsewhere it is printed whenever it changes.
struct Screen {
    id: String,
    begun: Instant,
    shown: String,
    is_terminal: bool,
}

impl Screen {
    fn new(id: &str) -> Self {
        let is_terminal = io::stderr().is_terminal();
        Screen { id: id.to_owned(), begun: Instant::now(), shown: String::new(), is_terminal }
    }

    fn describe(&self, progress: &Progress) -> String {
        let Progress { stages, stages_done, tasks, tasks_done, records } = progress;
        let mut text = format!(
            "{stages_done} of {stages} stages, {tasks_done} of {tasks} tasks, {records} records written"
        );
        if *tasks_done > 0 && self.is_terminal {
            let left = self.begun.elapsed().as_secs_f64() * (tasks - tasks_done) as f64 / *tasks_done as f64;
            text.push_str(&format!(", about {left:.0} s left"));
        }
        text
    }

    fn show(&mut self, text: &str) {
        if text == self.shown {
            return;
        }
        let end = if self.is_terminal { "\r" } else { "\n" };
        // A failure to print progress is ignored.
        let _ =
            write!(io::stderr(), "{}{}: {text}{end}", if self.is_terminal { "\x1b[K" } else { "" }, self.id);
        self.shown = text.to_owned();
    }

    fn end(&self) {
        if self.is_terminal {
            let _ = write!(io::stderr(), "\x1b[K");
        }
    }
}

/// Prints the files of an output, and removes them.
pub fn print_and_remove(folder: &Path) -> Result<(), Error> {
    let mut out = io::stdout().lock();
    let printed =
        files_in(folder)?.iter().try_for_each(|path| io::copy(&mut File::open(path)?, &mut out).map(drop));
    remove_folder(folder)?;
    match printed {
        // The reader of the standard output, such as `head`, has closed the pipe.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        printed => Ok(printed?),
    }
}
