//! Starts a worker for each query, relays its answer, and ends it when its client goes.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use arrow_flight::FlightData;
use futures::TryStreamExt;
use futures::stream::{self, BoxStream, StreamExt};
use prost::Message;
use prost::bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use crate::connections::Connections;
use crate::messages::{Query, Reply, framed};
use crate::turns::Turns;
use crate::worker::CLEAN_UP_TIMEOUT;

/// A query whose client has read nothing for this long is ended if another one waits.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// gRPC sends an error's message in a header, whose size clients limit.
const MAX_ERROR_CHARS: usize = 600;

pub type Answer = BoxStream<'static, Result<FlightData, Status>>;

#[derive(Clone, Default)]
pub struct Client {
    /// Who shares one part of the server: a user, or without logins a connection.
    pub name: String,
    pub peer: Option<SocketAddr>,
}

/// The sending end of an [`Answer`].
struct Output {
    parts: mpsc::Sender<FlightData>,
    /// The sizes of the last three parts, which may be in the channel, in hyper's buffer and in that of h2.
    last_bytes: [usize; 3],
}

pub struct Workers {
    /// The program and its arguments.
    command: Vec<OsString>,
    turns: Turns,
    connections: Arc<Connections>,
    /// The time after which a query is ended.
    timeout: Duration,
}

impl Workers {
    pub fn new(
        command: Vec<OsString>,
        max_queries: usize,
        timeout: Duration,
        connections: Arc<Connections>,
    ) -> Self {
        Workers { command, turns: Turns::new(max_queries), connections, timeout }
    }

    /// Runs a query until it ends, or until its answer is dropped.
    pub fn run(self: &Arc<Self>, client: &Client, query: Query) -> Response<Answer> {
        let (sender, parts) = mpsc::channel(1);
        let open = self.connections.open_answer(client.peer);
        let answer = Arc::downgrade(&open);
        let workers = self.clone();
        let name = client.name.clone();
        let ended = tokio::spawn(async move {
            let mut out = Output { parts: sender, last_bytes: [0; 3] };
            let outcome = workers.supervise(&name, &query, &mut out).await;
            if let Some(answer) = answer.upgrade() {
                workers.connections.note_end(&answer, out.last_bytes.iter().sum());
            }
            outcome
        });
        // The outcome has a way of its own, so that it reaches a client whose queue is full.
        let failure = stream::once(ended).filter_map(|ended| async {
            ended.unwrap_or_else(|error| Err(Status::internal(error.to_string()))).err().map(Err)
        });
        let mut response = Response::new(ReceiverStream::new(parts).map(Ok).chain(failure).boxed());
        response.extensions_mut().insert(open);
        response
    }

    /// Plans a query, and returns the schemas of its answer and of its parameters.
    pub async fn prepare(self: &Arc<Self>, client: &Client, text: String) -> Result<[FlightData; 2], Status> {
        let query = Query { text, parameters: vec![], is_prepared_only: true };
        let schemas: Vec<FlightData> = self.run(client, query).get_mut().try_collect().await?;
        schemas.try_into().map_err(|_| Status::internal("the query's process has sent no schemas"))
    }

    async fn supervise(&self, client: &str, query: &Query, out: &mut Output) -> Result<(), Status> {
        let parts = out.parts.clone();
        let _turn = tokio::select! {
            turn = self.turns.take(client) => turn?,
            () = parts.closed() => return Ok(()),
        };
        let mut child =
            self.spawn().map_err(|error| Status::unavailable(format!("cannot start the query: {error}")))?;
        let relayed = tokio::select! {
            relayed = self.relay(query, &mut child, out) => relayed,
            () = parts.closed() => Ok(()),
            () = sleep(self.timeout) => Err(Status::deadline_exceeded("the query has run longer than --query-timeout allows")),
        };
        // Closing its input tells a worker that still runs to clean up and exit.
        drop((child.stdin.take(), child.stdout.take()));
        let exit = timeout(2 * CLEAN_UP_TIMEOUT, child.wait()).await;
        relayed?;
        match exit {
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(Ok(status)) => Err(Status::internal(format!(
                "the query's process has ended ({status}): it may have run out of memory, or the query is nested too deeply"
            ))),
            _ => Err(Status::internal("the query's process does not end")),
        }
    }

    fn spawn(&self) -> io::Result<Child> {
        let (program, arguments) = self.command.split_first().ok_or(io::ErrorKind::NotFound)?;
        Command::new(program)
            .args(arguments)
            // A process that runs out of memory while it prints a backtrace hangs.
            .env("RUST_BACKTRACE", "0")
            // What the allocator reserves counts against the worker's limit. By default that is 1 GiB at a
            // time.
            .env("MIMALLOC_ARENA_RESERVE", "64MiB")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
    }

    /// Passes replies on until the worker's output ends. Its exit status tells whether they were complete.
    async fn relay(&self, query: &Query, child: &mut Child, out: &mut Output) -> Result<(), Status> {
        let (Some(input), Some(output)) = (&mut child.stdin, &mut child.stdout) else { return Ok(()) };
        if input.write_all(&framed(query)).await.is_err() {
            return Ok(());
        }
        while let Ok(length) = output.read_u32().await {
            let mut frame = vec![0; length as usize];
            if output.read_exact(&mut frame).await.is_err() {
                break;
            }
            let reply =
                Reply::decode(Bytes::from(frame)).map_err(|error| Status::internal(error.to_string()))?;
            let Some(data) = reply.data else {
                return Err(Status::invalid_argument(String::from_iter(
                    reply.error.chars().take(MAX_ERROR_CHARS),
                )));
            };
            tokio::select! {
                _ = out.parts.send(data) => out.last_bytes = [out.last_bytes[1], out.last_bytes[2], length as usize],
                () = self.stalled() => {
                    return Err(Status::aborted("the answer was not read while other queries waited: run the query again"));
                }
            }
        }
        Ok(())
    }

    /// Returns when a query that waits for its client must make room for another one.
    async fn stalled(&self) {
        sleep(STALL_TIMEOUT).await;
        while !self.turns.is_contended() {
            sleep(Duration::from_millis(250)).await;
        }
    }
}
