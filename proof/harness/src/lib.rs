//! Clusters of real processes, for tests and `quorate-lab`. Never part of the product.
//!
//! | module | content |
//! |---|---|
//! | [`process`] | a child process whose output is collected; killed on drop |
//! | [`ports`] | pairs of free loopback ports |
//! | [`cluster`] | members as processes: starting, killing, stopping and restarting them; finding the leader; comparing their hashes; running an operator's commands |
//! | [`etcd`] | a genuine etcd, if this machine has one |
//! | [`raw`] | gRPC calls for requests that a client library cannot express |
//! | [`s3`] | an S3 client that reports whether a failed request may have taken effect |
//! | [`kafka`], [`redis`], [`amqp`] | small clients of these protocols |
//! | [`dial`] | the connections of these four clients |
//! | [`records`] | test data, generated from this machine's files |
//! | [`load`] | concurrent writers that retry and record their answers |
//! | [`follow`] | a watch that resumes whenever its connection is lost, and records its events |
//! | [`chaos`] | runs a load while members are killed, and checks the result |
//! | [`proxy`] | proxies between members: cuts in one or both directions, delay, throttling |
//! | [`tmpfs`] | a small disk that can be filled, if this process may mount one |
//! | [`storm`] | injects all kinds of faults under a mixed load, records the history, and checks it |
//! | [`outage`] | how long writes stall after the loss of the leader |
//! | [`rot`] | flipped bits in the files of a stopped member |
//! | [`upgrade`] | members that change their release under load |
//! | [`wipe`] | a member's whole disk, lost and replaced |
//!
//! A cluster runs the consensus protocol that the test asks for. If the test names none, the environment
//! variable [`PROTOCOL`] decides; if that is not set, the default protocol runs. [`under_each_protocol`]
//! makes one test for each protocol.
//!
//! Invariants: the harness ends only processes that it has started, and identifies them by process id. It
//! ends them even when a test panics. Every wait has a timeout. All traffic stays on this machine.
#![forbid(unsafe_code)]

pub mod amqp;
pub mod chaos;
pub mod cluster;
pub mod dial;
pub mod etcd;
pub mod follow;
pub mod kafka;
pub mod load;
pub mod outage;
pub mod ports;
pub mod process;
pub mod proxy;
pub mod raw;
pub mod records;
pub mod redis;
pub mod rot;
pub mod s3;
mod skip;
pub mod storm;
pub mod tmpfs;
pub mod upgrade;
pub mod wipe;

pub use cluster::{Cluster, Setup};
pub use process::Process;
pub use skip::skip;

use std::time::Duration;

/// The longest wait before a test fails. Generous, since machines that run tests are busy.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The environment variable that sets the consensus protocol for tests that do not choose a protocol
/// themselves.
pub const PROTOCOL: &str = "QUORATE_TEST_PROTOCOL";

/// Returns the `--protocol` flag if [`PROTOCOL`] is set.
pub fn protocol_flag() -> Option<String> {
    let protocol = std::env::var(PROTOCOL).ok().filter(|protocol| !protocol.is_empty())?;
    Some(format!("--protocol={protocol}"))
}

/// Returns the path of the library that changes a process's clock, if it is installed.
pub fn libfaketime() -> Option<String> {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    std::path::Path::new(&library).exists().then_some(library)
}

/// Blocks the thread until a condition holds. After the timeout it panics with the message.
#[macro_export]
macro_rules! wait_until {
    ($condition:expr, $timeout:expr, $($message:tt)+) => {{
        let begun = std::time::Instant::now();
        loop {
            if $condition {
                break;
            }
            assert!(begun.elapsed() < $timeout, $($message)+);
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
    }};
}

/// Runs an asynchronous test as `#[tokio::test(flavor = "multi_thread")]` does. The test itself may block: it
/// has a thread of its own, and its tasks run on others.
pub fn run_async(test: impl Future<Output = ()>) {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(test);
}

/// Defines one test per protocol for each listed function. The function gets the protocol's name as its
/// argument. Use this macro at most once per module. The tests of Paxos and Zab are in modules named `long`,
/// so only `cargo xtask test --long` runs them, unless the list begins with `always`.
#[macro_export]
macro_rules! under_each_protocol {
    (@all $bodies:tt |$test:ident| $run:expr) => {
        mod raft {
            $crate::under_each_protocol!(@one ("raft") (super) $bodies |$test| $run);
        }
        mod paxos {
            mod long {
                $crate::under_each_protocol!(@one ("paxos") (super::super) $bodies |$test| $run);
            }
        }
        mod zab {
            mod long {
                $crate::under_each_protocol!(@one ("zab") (super::super) $bodies |$test| $run);
            }
        }
    };
    (@quick $protocol:ident $bodies:tt) => {
        mod $protocol {
            $crate::under_each_protocol!(@one (stringify!($protocol)) (super) $bodies |test| test);
        }
    };
    (@one ($protocol:expr) $parent:tt ($($body:ident)+) |$test:ident| $run:expr) => {
        $(
            #[test]
            fn $body() {
                let $test = $crate::under_each_protocol!(@path $parent $body)($protocol);
                $run
            }
        )+
    };
    (@path ($($parent:tt)+) $body:ident) => {
        $($parent)+::$body
    };
    (always $($body:ident),+) => {
        $crate::under_each_protocol!(@quick raft ($($body)+));
        $crate::under_each_protocol!(@quick paxos ($($body)+));
        $crate::under_each_protocol!(@quick zab ($($body)+));
    };
    (async $($body:ident),+) => {
        $crate::under_each_protocol!(@all ($($body)+) |test| $crate::run_async(test));
    };
    ($($body:ident),+) => {
        $crate::under_each_protocol!(@all ($($body)+) |test| test);
    };
}
