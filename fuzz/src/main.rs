//! The fuzzer's binary. It uses libFuzzer, which calls one decoder again and again and prefers inputs that
//! reach new code.
//!
//! `cargo xtask fuzz` builds this binary with instrumentation and runs it; see `docs/develop/checking.md`.
//! The variable `FUZZ_TARGET` names the decoder, and `FUZZ_SEEDS` names a directory for the seed inputs.
#![no_main]

mod amqp;
mod memory;
mod mirror_messages;
mod options;

use std::path::Path;
use std::sync::OnceLock;

use quorate::flags;
use quorate_server::fuzzing::{TARGETS, Target};

#[path = "../../store/quorate/src"]
mod quorate {
    // The `quorate` binary uses all of this module; the fuzzer uses only a part.
    #[allow(dead_code, unused_imports)]
    pub mod flags;
}

const AMQP: Target = Target { name: "amqp", run: amqp::run, seeds: amqp::seeds };
const OPTIONS: Target = Target { name: "options", run: options::run, seeds: options::seeds };
const MIRROR: Target =
    Target { name: "mirror", run: quorate_proxy::fuzzing::run, seeds: quorate_proxy::fuzzing::seeds };
const MIRROR_MESSAGES: Target =
    Target { name: "mirror_messages", run: mirror_messages::run, seeds: mirror_messages::seeds };
const CACHE_TRANSFER: Target = Target {
    name: "cache_transfer",
    run: quorate_transfer::fuzzing::run,
    seeds: quorate_transfer::fuzzing::seeds,
};
const TOPIC_FOLLOW: Target = Target {
    name: "topic_follow",
    run: quorate_kafka_transfer::fuzzing::run,
    seeds: quorate_kafka_transfer::fuzzing::seeds,
};

static TARGET: OnceLock<&Target> = OnceLock::new();

libfuzzer_sys::fuzz_target!(init: select(), |data: &[u8]| {
    if let Some(target) = TARGET.get() {
        memory::bounded(data.len(), || (target.run)(data));
    }
});

fn select() {
    let name = std::env::var("FUZZ_TARGET").unwrap_or_default();
    let Some(target) = TARGETS
        .iter()
        .chain([&AMQP, &OPTIONS, &MIRROR, &MIRROR_MESSAGES, &CACHE_TRANSFER, &TOPIC_FOLLOW])
        .find(|target| target.name == name)
    else {
        eprintln!("FUZZ_TARGET=\"{name}\": there is no such target");
        std::process::exit(2);
    };
    if let Some(directory) = std::env::var_os("FUZZ_SEEDS") {
        for (number, seed) in (target.seeds)().iter().enumerate() {
            let path = Path::new(&directory).join(format!("seed-{number}"));
            std::fs::write(&path, seed).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        }
    }
    let _ = TARGET.set(target);
}
