//! How a process that runs members ends: by a signal, or because a member cannot continue.
//!
//! SIGINT and SIGTERM request a graceful stop, with exit code 0. A second signal ends the process at once. If
//! a member cannot continue, for example after a disk failure, it has already stopped acknowledging writes.
//! The process then ends without a graceful stop, because a graceful stop would write the member's in-memory
//! state to the failed disk.

use std::io;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use quorate_server::{Node, StopReason};
use tokio::signal::unix::{SignalKind, signal};

/// Exit code of a process ended by SIGINT, as shells report it.
const INTERRUPTED: i32 = 130;

/// Why the process ends.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// A signal, with its name.
    Signal(&'static str),
    /// A member cannot continue.
    Fatal(String),
    /// A member has been removed from its cluster.
    Removed { member: String, why: String },
}

/// A channel for the events that make the process exit: a signal, or a member's failure or removal.
pub(crate) struct ExitReasons {
    sender: Sender<End>,
    receiver: Receiver<End>,
}

impl ExitReasons {
    /// Starts to listen for signals.
    pub(crate) fn listen() -> io::Result<ExitReasons> {
        let (sender, receiver) = mpsc::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let (mut interrupt, mut terminate) = {
            let _inside = runtime.enter();
            (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?)
        };
        let signals = sender.clone();
        thread::Builder::new().name("signals".into()).spawn(move || {
            runtime.block_on(async {
                let mut asked = false;
                loop {
                    let name = tokio::select! {
                        _ = interrupt.recv() => "SIGINT",
                        _ = terminate.recv() => "SIGTERM",
                    };
                    if asked || signals.send(End::Signal(name)).is_err() {
                        std::process::exit(INTERRUPTED);
                    }
                    asked = true;
                }
            });
        })?;
        Ok(ExitReasons { sender, receiver })
    }

    /// Watches a member for failure and removal.
    pub(crate) fn watch(&self, name: &str, node: &Node) -> io::Result<()> {
        let (sender, fatal, name) = (self.sender.clone(), node.stop_reasons().clone(), name.to_owned());
        thread::Builder::new().name(format!("fatal {name}")).spawn(move || {
            // An error means that the member was stopped gracefully.
            let end = match fatal.recv() {
                Ok(StopReason::Failed(why)) => End::Fatal(format!("member {name} cannot go on: {why}")),
                // The message includes etcd's wording, because scripts search for it.
                Ok(StopReason::Removed) => {
                    let why = format!(
                        "member {name}: the member has been permanently removed from the cluster; the data-dir used by \
                         this member must be removed before it can join again; keep a copy if a \
                         recovery has named losses"
                    );
                    End::Removed { member: name, why }
                }
                Err(_) => return,
            };
            let _ = sender.send(end);
        })?;
        Ok(())
    }

    /// Returns a reason to exit if one arrives within `patience`.
    pub(crate) fn within(&self, patience: Duration) -> Option<End> {
        self.receiver.recv_timeout(patience).ok()
    }

    /// Waits for a reason to exit.
    pub(crate) fn wait(&self) -> End {
        let gone = || End::Fatal("the threads that watch for signals are gone".into());
        self.receiver.recv().unwrap_or_else(|_| gone())
    }
}
