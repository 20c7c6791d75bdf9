//! The signals and events that end a process.

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// Waits for Ctrl-C or SIGTERM.
pub async fn ended() {
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
}

/// Waits for Ctrl-C.
pub async fn interrupted() {
    match signal(SignalKind::interrupt()) {
        Ok(mut interrupt) => drop(interrupt.recv().await),
        Err(_) => std::future::pending().await,
    }
}

#[derive(Args, Clone, Debug)]
pub struct Parent {
    /// Exit when the standard input is closed
    #[arg(long, hide = true)]
    with_parent: bool,
}

impl Parent {
    /// Waits for Ctrl-C or SIGTERM. With `--with-parent`, also returns when the standard input is closed.
    /// That happens when the parent process exits, or tells this process to exit.
    pub async fn ended(&self) {
        tokio::select! {
            () = ended() => {}
            () = input_ended(), if self.with_parent => {}
        }
    }
}

async fn input_ended() {
    let (sender, ended) = oneshot::channel::<()>();
    // Use a plain thread. On one of Tokio's threads, this blocking read would hold up the runtime's shutdown.
    std::thread::spawn(move || {
        let _sender = sender;
        std::io::copy(&mut std::io::stdin(), &mut std::io::sink())
    });
    let _ = ended.await;
}
