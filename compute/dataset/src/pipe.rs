//! Steps that run an external command, which reads a partition's records as lines and writes lines back.
//!
//! A command runs in a process group of its own. However the task ends, the group is killed first, so that
//! neither the command nor its children are left running.

use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::error::DataFusionError;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};

use crate::dataset::{Dataset, Produce};
use crate::error::Error;
use crate::row::Text;
use crate::stage::{Input, Task};
use crate::step::{Flow, Halt, Step, beginning};

/// The process group of a running command and its children.
struct Group(Mutex<Option<Pid>>);

impl Group {
    fn begin(&self, child: &Child) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Pid::from_child(child));
    }

    fn kill(&self) {
        if let Some(pid) = *self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            // The process group may have exited already.
            let _ = kill_process_group(pid, Signal::KILL);
        }
    }

    /// Waits for the command to exit, and kills any processes that it has left running in its process group.
    fn end(&self, child: &mut Child) -> io::Result<ExitStatus> {
        // Wait without reaping the command. Its process id cannot be reused before `child.wait()`, so the
        // kill below cannot hit an unrelated process group.
        let ended =
            waitid(WaitId::Pid(Pid::from_child(child)), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
        self.kill();
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        ended?;
        child.wait()
    }
}

impl Dataset<Text> {
    /// Runs `command` in a shell for each partition. Records go to its standard input as lines, and the lines
    /// of its standard output become records. If the command fails, the action fails.
    #[track_caller]
    pub fn pipe(&self, command: &str) -> Dataset<Text> {
        let (step, produce, command) = (Step::here("pipe"), self.produce.clone(), command.to_owned());
        let piped = move |task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(Text) -> Flow| {
            let pipe = Pipe { step, command: &command, task, reports: None };
            let feed = &mut |lines: &mut Lines| {
                lines.begin(vec![], true)?;
                produce(task, inputs, &mut |line| lines.write(line))
            };
            pipe.run(feed, sink)
        };
        self.then(step, Arc::new(piped) as Produce<Text>)
    }
}

/// Environment variables of a command.
pub type Variables = Vec<(&'static str, String)>;

/// Produces the commands' input: it starts each command with [`Lines::begin`], and then writes its lines.
pub type Feed<'a> = dyn FnMut(&mut Lines) -> Flow + Send + 'a;

/// The standard input of a task's shell commands. Each command starts when the previous one has ended.
pub struct Lines {
    requests: SyncSender<Variables>,
    inputs: Receiver<ChildStdin>,
    /// The command's standard input; `None` if the command has stopped reading.
    input: Option<BufWriter<ChildStdin>>,
    is_last: bool,
    /// True once the last command has ended: none is running, and no other will start.
    is_over: Arc<AtomicBool>,
    /// The line that was written most recently, for error messages.
    last: Text,
}

impl Lines {
    /// Closes the input of the running command, and starts the next command. `is_last` means that no other
    /// command will follow, so the stage may end as soon as this one stops reading.
    pub fn begin(&mut self, variables: Variables, is_last: bool) -> Flow {
        self.end()?;
        // If a command has failed, both channels are closed. `run` reports that failure, so just stop here.
        self.requests.send(variables).map_err(|_| Halt::Enough)?;
        let input = self.inputs.recv().map_err(|_| Halt::Enough)?;
        self.input = Some(BufWriter::with_capacity(1 << 16, input));
        self.is_last = is_last;
        Ok(())
    }

    pub fn write(&mut self, line: Text) -> Flow {
        let Some(input) = &mut self.input else {
            return if self.is_over.load(Ordering::Relaxed) { Err(Halt::Enough.into()) } else { Ok(()) };
        };
        let written = input.write_all(line.as_bytes()).and_then(|()| input.write_all(b"\n"));
        self.last = line;
        self.check(written)
    }

    fn end(&mut self) -> Flow {
        let written = self.input.as_mut().map_or(Ok(()), Write::flush);
        self.check(written)?;
        self.input = None;
        Ok(())
    }

    /// Checks the result of a write. A broken pipe is not an error: a command need not read everything.
    fn check(&mut self, written: io::Result<()>) -> Flow {
        match written {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {
                // Discard the buffer, so that dropping the writer does not flush it.
                drop(self.input.take().map(BufWriter::into_parts));
                if self.is_last { Err(Halt::Enough.into()) } else { Ok(()) }
            }
            written => written.map_err(|error| DataFusionError::from(error).into()),
        }
    }
}

/// A command that processes the records of one partition.
pub struct Pipe<'a> {
    pub step: Step,
    pub command: &'a str,
    pub task: &'a Task,
    /// Receives each line of the command's standard error, which otherwise is that of this process.
    pub reports: Option<fn(&Task, &[u8])>,
}

impl Pipe<'_> {
    pub fn run(&self, feed: &mut Feed, sink: &mut dyn FnMut(Text) -> Flow) -> Flow {
        let group = Arc::new(Group(Mutex::new(None)));
        let cancelled = (self.task.cancelled(), group.clone());
        let watcher = self.task.runtime.spawn(async move {
            cancelled.0.await;
            cancelled.1.kill();
        });
        let ((requests, requested), (given, inputs)) = (sync_channel(0), sync_channel(1));
        let is_over = Arc::new(AtomicBool::new(false));
        let (input, is_last, last) = (None, false, Text::default());
        let mut lines = Lines { requests, inputs, input, is_last, is_over: is_over.clone(), last };
        let (fed, last, ended) = std::thread::scope(|scope| {
            let feeder = scope.spawn(|| {
                let fed = self.step.contain(|| feed(&mut lines).and_then(|()| lines.end()));
                if matches!(&fed, Err(halt) if matches!(**halt, Halt::Failed(_))) {
                    group.kill();
                }
                // Returning drops the other fields of `lines`. That closes the command's input and the
                // channel of requests, which ends the loop below.
                (fed, lines.last)
            });
            let mut ended = Ok(Ok(()));
            while let Ok(variables) = requested.recv() {
                ended = self.run_one(variables, &given, &group, sink);
                if !matches!(ended, Ok(Ok(()))) {
                    break;
                }
            }
            is_over.store(true, Ordering::Relaxed);
            drop((requested, given));
            let (fed, last) = feeder.join().unwrap_or_else(|_| (Ok(()), Text::default()));
            (fed, last, ended)
        });
        watcher.abort();
        let ended = ended?;
        match fed {
            Err(halt) if matches!(*halt, Halt::Failed(_)) => return Err(halt),
            _ => {}
        }
        ended.map_err(|cause| {
            self.failed(format!("{cause}; the last record it was given: {:?}", beginning(&last))).into()
        })
    }

    fn failed(&self, cause: String) -> Error {
        Error::step(self.step, format!("`{}` {cause}", self.command))
    }

    /// Runs one command to its end. If the command fails, the inner error says how.
    fn run_one(
        &self,
        variables: Variables,
        given: &SyncSender<ChildStdin>,
        group: &Group,
        sink: &mut dyn FnMut(Text) -> Flow,
    ) -> Flow<Result<(), String>> {
        let failed = |cause| self.failed(cause);
        let (mut child, stdin, stdout) =
            self.start(variables).map_err(|error| failed(format!("cannot be run: {error}")))?;
        group.begin(&child);
        if self.task.is_cancelled() {
            group.kill();
        }
        // Hand the command's standard input to the feeder thread, which is waiting for it in `Lines::begin`.
        let _ = given.send(stdin);
        let stderr = child.stderr.take();
        let (read, status) = std::thread::scope(|scope| {
            if let Some((stderr, report)) = stderr.zip(self.reports) {
                scope.spawn(move || report_lines(stderr, |line| report(self.task, line)));
            }
            let read = self.step.contain(|| read_lines(stdout, sink, &failed));
            if read.is_err() {
                // Kill the command to avoid a deadlock. Its output is no longer read, so it could block
                // writing, and the feeder thread would then block writing to the command.
                group.kill();
            }
            (read, group.end(&mut child))
        });
        read?;
        match status {
            Ok(status) if status.success() => Ok(Ok(())),
            Ok(status) => Ok(Err(describe(status))),
            Err(error) => Err(failed(format!("is lost: {error}")).into()),
        }
    }

    fn start(&self, variables: Variables) -> io::Result<(Child, ChildStdin, ChildStdout)> {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(self.command).envs(variables).process_group(0);
        shell.stdin(Stdio::piped()).stdout(Stdio::piped());
        if self.reports.is_some() {
            shell.stderr(Stdio::piped());
        }
        let mut child = shell.spawn()?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (stdin, stdout) = pipes.ok_or_else(|| io::Error::other("it has no pipes"))?;
        Ok((child, stdin, stdout))
    }
}

fn describe(status: ExitStatus) -> String {
    match status.code() {
        Some(127) => "was not found".to_owned(),
        Some(code) => format!("ended with exit code {code}"),
        None => format!("was ended by a {status}"),
    }
}

/// Passes each line of standard error to `report`. Lines need not be UTF-8, and read errors are ignored.
fn report_lines(stderr: ChildStderr, report: impl Fn(&[u8])) {
    let (mut stderr, mut line) = (BufReader::new(stderr), vec![]);
    while stderr.read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
        report(&line);
        line.clear();
    }
}

fn read_lines(
    stdout: ChildStdout,
    sink: &mut dyn FnMut(Text) -> Flow,
    failed: &dyn Fn(String) -> Error,
) -> Flow {
    let (mut stdout, mut line) = (BufReader::with_capacity(1 << 16, stdout), vec![]);
    while stdout
        .read_until(b'\n', &mut line)
        .map_err(|error| failed(format!("cannot be read from: {error}")))?
        > 0
    {
        let text = std::str::from_utf8(line.strip_suffix(b"\n").unwrap_or(&line));
        let invalid =
            || failed(format!("wrote no valid UTF-8: {:?}", beginning(&String::from_utf8_lossy(&line))));
        sink(Text::new(text.map_err(|_| invalid())?))?;
        line.clear();
    }
    Ok(())
}
