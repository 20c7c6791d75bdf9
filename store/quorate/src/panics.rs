//! A panic ends the process, unless it is contained in a request or a replica.
//!
//! Otherwise a member would keep running without the part that has failed, and answer as if it were healthy.
//! After a panic, the process ends as it does after a disk failure: at once, and without writing more data.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::{panic, process, thread};

use crate::logging;

/// Makes a panic end the process, except in the storage engine, in a request or in a state machine,
/// where it is caught. Call this in a process that runs members, once logging is set up.
pub(crate) fn end_process() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        // The storage engine may panic on a damaged file. The store catches that panic and reports the
        // damage, with the remedy.
        if quorate_server::is_panic_expected() {
            return quorate_server::before_unwinding();
        }
        if quorate_server::is_reading_request() {
            return tracing::error!(
                "a request to the S3 port is refused because of a bug, please report it: {panic}"
            );
        }
        if quorate_server::is_running_cache() {
            return tracing::error!("a cache is loaded anew because of a bug, please report it: {panic}");
        }
        if quorate_server::panics::is_contained() {
            return tracing::error!(
                "a request or a replica ends because of a bug, please report it: {panic}"
            );
        }
        let thread = thread::current();
        let name = thread.name().unwrap_or("without a name");
        if name == logging::THREAD_NAME {
            print(panic);
        } else {
            let trace = Some(Backtrace::capture()).filter(|it| it.status() == BacktraceStatus::Captured);
            let trace = trace.map_or(String::new(), |trace| format!("\n{trace}"));
            let why =
                format!("the process ends because of a bug, please report it: thread {name} {panic}{trace}");
            tracing::error!("{why}");
            logging::last_words(&format!("quorate: {why}"));
        }
        process::exit(1);
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The environment variable that tells the test's child process where to panic: in a thread or a task.
    const PLACE: &str = "QUORATE_TEST_PANIC_IN";

    #[test]
    fn a_panic_in_a_thread_or_a_task_ends_the_process() {
        if let Ok(place) = std::env::var(PLACE) {
            end_process();
            let runtime = tokio::runtime::Runtime::new().expect("a runtime");
            assert!(quorate_server::panics::contain(|| panic!("contained")).is_err());
            match place.as_str() {
                "thread" => drop(thread::spawn(|| panic!("planted")).join()),
                _ => drop(runtime.block_on(runtime.spawn(async { panic!("planted") }))),
            }
            return;
        }
        for place in ["thread", "task"] {
            let mut again = process::Command::new(std::env::current_exe().expect("a path"));
            let output =
                again.arg("a_panic_in_a_thread_or_a_task").env(PLACE, place).output().expect("it runs");
            assert_eq!(output.status.code(), Some(1), "{output:?}");
            assert!(String::from_utf8_lossy(&output.stderr).contains("planted"), "{output:?}");
        }
    }
}
