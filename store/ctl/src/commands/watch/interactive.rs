//! `quorate watch --interactive`: several watches, requested on standard input. As in etcdctl, the command
//! exits at the end of the input.

use std::ffi::OsString;
use std::io::BufRead;
use std::sync::Arc;

use clap::Parser;
use quorate_client::ClientError;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

use super::Watch;
use crate::commands::Context;
use crate::commands::txn::script;

/// The maximum number of input lines that are read but not yet handled.
const LINES: usize = 16;

#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
struct Line {
    #[command(subcommand)]
    request: Request,
}

#[derive(Debug, clap::Subcommand)]
enum Request {
    Watch(Box<Watch>),
    Progress,
}

pub(super) async fn run(context: &Context) -> Result<(), ClientError> {
    let (mut lines, progress) = (lines(), Arc::new(Notify::new()));
    let mut watches = JoinSet::new();
    loop {
        let line = tokio::select! {
            line = lines.recv() => line,
            Some(ended) = watches.join_next() => {
                // If a watch has failed, only print its error: the other watches continue.
                if let Err(error) = ended.unwrap_or_else(|error| Err(ClientError::Input(error.to_string()))) {
                    eprintln!("quorate: {error}");
                }
                continue;
            }
        };
        let Some(line) = line else { return Ok(()) };
        match parse(&line) {
            Ok(None) => {}
            Ok(Some(Request::Progress)) => progress.notify_waiters(),
            Ok(Some(Request::Watch(watch))) => {
                let (context, progress) = (context.clone(), Arc::clone(&progress));
                watches.spawn(async move { watch.follow(&context, progress).await });
            }
            Err(why) => eprintln!("quorate: `{line}`: {why}"),
        }
    }
}

fn lines() -> mpsc::Receiver<String> {
    let (lines, receiver) = mpsc::channel(LINES);
    // Use a plain thread: at shutdown the runtime would wait for a blocking task, and reading standard input
    // may never end.
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if lines.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

fn parse(line: &str) -> Result<Option<Request>, String> {
    let words: Vec<OsString> = script::words(line)?;
    if words.is_empty() {
        return Ok(None);
    }
    match Line::try_parse_from(words) {
        Ok(Line { request: Request::Watch(watch) }) if watch.interactive => Err("name a key".into()),
        Ok(line) => Ok(Some(line.request)),
        Err(_) => Err("write `watch KEY`, with the flags of that command, or `progress`".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_ask_for_watches_and_progress() {
        assert!(
            matches!(parse("watch \"a b\" --prefix --rev 3"), Ok(Some(Request::Watch(watch))) if watch.prefix)
        );
        assert!(matches!(parse("progress"), Ok(Some(Request::Progress))));
        assert!(matches!(parse(" "), Ok(None)));
        for line in ["get a", "watch", "watch -i", "watch \"a"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
