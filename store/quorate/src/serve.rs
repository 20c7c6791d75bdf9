//! `quorate serve`: one member of a cluster.
//!
//! Log messages go to standard error. The line with `ready to serve client requests` appears once clients are
//! served; if `NOTIFY_SOCKET` is set, systemd is notified at the same time. The exit code is 0 after SIGINT
//! or SIGTERM, and also if the member was removed from its cluster (as in etcd). It is 1 if the member
//! refuses to start or cannot continue, and 2 for an invalid command line.

use std::ffi::OsString;
use std::io::{self, Write};
use std::time::Duration;

use quorate_server::Node;

use crate::ending::{End, ExitReasons};
use crate::flags::{self, FlagError, Parsed, Serve};
use crate::logging;

/// Interval between checks whether the member is ready.
const READY_POLL: Duration = Duration::from_millis(100);

/// Runs `quorate serve` with these arguments. Returns the exit code.
pub(crate) fn main(words: &[String]) -> u8 {
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.to_string_lossy().into_owned())));
    let serve = match flags::parse(words, environment) {
        Ok(Parsed::Help) => return print(&flags::help()),
        Ok(Parsed::Version) => return print(&crate::cli::version()),
        Ok(Parsed::Values(values)) => values.resolve(),
        Err(error) => Err(error),
    };
    match serve {
        Ok(serve) => run(serve),
        Err(error) => refuse(&error),
    }
}

/// Runs a member with a configuration file, and these flags in place of the file's. Returns the exit code.
pub(crate) fn from_file(path: &str, overrides: &[(String, String)]) -> u8 {
    flags::from_file(path, overrides)
        .and_then(flags::Values::resolve)
        .map_or_else(|error| refuse(&error), run)
}

fn print(text: &str) -> u8 {
    u8::from(io::stdout().lock().write_all(text.as_bytes()).is_err())
}

/// Prints why the member does not start, with the usage if the command line cannot be parsed. Returns the
/// exit code.
fn refuse(error: &FlagError) -> u8 {
    eprintln!("quorate serve: {error}");
    if error.exit_code() == 2 {
        eprintln!("Usage: quorate serve [flags]\nRun quorate serve --help for the flags.");
    }
    error.exit_code()
}

fn run(serve: Serve) -> u8 {
    if let Err(why) = logging::start(serve.config.log.level, serve.config.log.format, &serve.log) {
        eprintln!("quorate serve: {why}");
        return 1;
    }
    crate::panics::end_process();
    crate::allocator::start_trimming(serve.config.memory_limit().0);
    for warning in &serve.warnings {
        tracing::warn!("{warning}");
    }
    let name = serve.config.name.clone();
    let started = ExitReasons::listen().and_then(|endings| {
        let node = Node::start(serve.config).map_err(io::Error::other)?;
        endings.watch(&name, &node)?;
        Ok((endings, node))
    });
    let (endings, node) = match started {
        Ok(started) => started,
        Err(error) => {
            tracing::error!("member {name} does not start: {error}");
            logging::last_words(&format!("quorate serve: member {name} does not start: {error}"));
            return 1;
        }
    };
    let end = until_ready(&node, &endings).unwrap_or_else(|| {
        notify("READY=1");
        endings.wait()
    });
    match end {
        End::Signal(name) => {
            tracing::info!("received {name}: stopping");
            notify("STOPPING=1");
            node.shutdown();
            logging::flush();
            0
        }
        // As in etcd, exit with 0, so that no supervisor restarts the removed member.
        End::Removed { why, .. } => {
            tracing::warn!("{why}");
            notify("STOPPING=1");
            node.shutdown();
            logging::last_words(&format!("quorate serve: {why}"));
            0
        }
        End::Fatal(why) => {
            tracing::error!("{why}");
            logging::last_words(&format!("quorate serve: {why}"));
            // Exit without `shutdown`: nothing more may be written.
            std::process::exit(1);
        }
    }
}

/// Waits until the member is ready to serve clients. If a reason to exit arrives first, returns that reason.
fn until_ready(node: &Node, endings: &ExitReasons) -> Option<End> {
    loop {
        if node.wait_ready(READY_POLL) {
            return None;
        }
        if let Some(end) = endings.within(Duration::ZERO) {
            return Some(end);
        }
    }
}

/// Notifies systemd if `NOTIFY_SOCKET` is set (sd_notify(3)), by sending one datagram to that socket. The
/// variable holds a path or, if it begins with `@`, a name in Linux's abstract socket namespace.
pub(crate) fn notify(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    if let Err(error) = send_to(&socket, state) {
        tracing::warn!("cannot tell systemd {state}: {error}");
    }
}

fn send_to(socket: &OsString, state: &str) -> io::Result<()> {
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    let sender = UnixDatagram::unbound()?;
    #[cfg(target_os = "linux")]
    if let [b'@', name @ ..] = socket.as_encoded_bytes() {
        use std::os::linux::net::SocketAddrExt;
        sender.send_to_addr(state.as_bytes(), &SocketAddr::from_abstract_name(name)?)?;
        return Ok(());
    }
    sender.send_to_addr(state.as_bytes(), &SocketAddr::from_pathname(socket)?)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemd_is_told_at_its_socket() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("notify");
        let socket = std::os::unix::net::UnixDatagram::bind(&path).expect("socket");
        send_to(&path.into_os_string(), "READY=1").expect("sent");
        let mut buffer = [0; 16];
        let len = socket.recv(&mut buffer).expect("received");
        assert_eq!(&buffer[..len], b"READY=1");
        assert!(send_to(&"/nonexistent/socket".into(), "READY=1").is_err());
    }
}
