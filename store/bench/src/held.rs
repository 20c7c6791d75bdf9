//! Connections that are held open during a benchmark, to measure how they affect its results.
//!
//! Idle connections send the HTTP/2 preface and empty settings, and then nothing. Slow connections send one
//! byte a second, and these bytes form valid HTTP/2: a preface, empty settings, then pings.

use std::io;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::task::JoinHandle;

use super::http2::{PING_FRAME, SILENT_PREFACE};
use super::target::{Stream, Target};

/// The time between two bytes on a slow connection.
const BYTE_INTERVAL: Duration = Duration::from_secs(1);

/// The extra connections of `--idle-connections` and `--slow-connections`. Dropping this value closes them.
pub(crate) struct IdleConnections {
    _idle: Vec<Box<dyn Stream>>,
    slow: JoinHandle<()>,
}

impl IdleConnections {
    /// Opens the idle and the slow connections, round-robin over the servers.
    pub(crate) async fn open(targets: &[Target], idle: u32, slow: u32) -> io::Result<IdleConnections> {
        let mut opened = Vec::new();
        for target in targets.iter().cycle().take((idle + slow) as usize) {
            opened.push(target.connect().await?);
        }
        let slow = opened.split_off(idle as usize);
        for socket in &mut opened {
            socket.write_all(&SILENT_PREFACE).await?;
            socket.flush().await?;
        }
        Ok(IdleConnections { _idle: opened, slow: tokio::task::spawn_local(drip(slow)) })
    }
}

impl Drop for IdleConnections {
    fn drop(&mut self) {
        self.slow.abort();
    }
}

/// Sends one byte per interval on each connection, spread evenly over the interval.
async fn drip(mut sockets: Vec<Box<dyn Stream>>) {
    let Some(pause) = BYTE_INTERVAL.checked_div(sockets.len() as u32) else { return };
    let mut pace = tokio::time::interval(pause.max(Duration::from_micros(1)));
    for &byte in SILENT_PREFACE.iter().chain(PING_FRAME.iter().cycle()) {
        for socket in &mut sockets {
            pace.tick().await;
            // A server may close a connection that is this slow; that is not an error.
            if socket.write_all(&[byte]).await.is_ok() {
                let _ = socket.flush().await;
            }
        }
    }
}
