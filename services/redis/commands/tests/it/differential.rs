//! Sends random commands to the engine and to an *oracle*, a genuine server, and compares replies and data.
//!
//! The grammar comes from the oracle's `COMMAND DOCS`, so a new command is covered as soon as it is served.
//!
//! | variable | meaning |
//! |---|---|
//! | `REDIS_SERVER`, `VALKEY_SERVER` | the programs of Redis 7.2 and Valkey 9.1 |
//! | `DIFFERENTIAL_STEPS` | the number of commands or transactions to draw |
//! | `DIFFERENTIAL_SEED` | the seed |
//! | `DIFFERENTIAL_GROUPS` | the groups or commands to draw, such as `sorted-set,list,sort` |

mod acl;
mod canonical;
mod compare;
mod conversations;
mod draw;
mod exceptions;
mod excuse_limits;
mod frames;
mod grammar;
mod hyperloglogs;
mod libraries;
mod measured;
mod memory;
mod payloads;
mod pushes;
mod request;
mod scripts;
mod search;
mod servers;
mod settings;
mod values;

use quorate_resp::Frame;

use self::exceptions::{Excuse, not_drawn, valkey_has_changed};
use self::grammar::Grammar;
use self::request::Request;
use self::search::{Options, search};
use self::servers::{Process, Quorate, Server};

fn assert_agrees(subject: &mut dyn Server, oracle: &mut Process, excuse: Option<Excuse>) {
    let findings = search(subject, oracle, &Options { excuse, ..Options::from_environment() });
    assert!(findings.is_empty(), "{} findings:\n\n{}", findings.len(), findings.join("\n\n"));
}

#[test]
fn replies_and_data_are_those_of_redis() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    assert_agrees(&mut Quorate::new(), &mut oracle, None);
}

#[test]
fn arities_keys_and_flags_are_those_of_redis() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let mut subject = Quorate::new();
    let mut findings = Vec::new();
    for Grammar { name, .. } in Grammar::read_all(&mut oracle) {
        if subject.serves(&name) {
            let ours = grammar::summary(&mut subject, &name);
            let theirs = grammar::summary(&mut oracle, &name);
            findings.extend((ours != theirs).then(|| format!("{name}: ours {ours}; theirs {theirs}")));
        }
    }
    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

#[test]
fn the_newer_commands_on_data_have_the_arities_keys_and_flags_of_valkey() {
    let [Some(mut redis), Some(mut valkey)] = ["REDIS_SERVER", "VALKEY_SERVER"].map(Process::start) else {
        return;
    };
    let mut subject = Quorate::new();
    let older = Grammar::read_all(&mut redis);
    for Grammar { name, .. } in Grammar::read_all(&mut valkey) {
        if older.iter().all(|it| it.name != name) {
            assert_eq!(grammar::summary(&mut subject, &name), grammar::summary(&mut valkey, &name), "{name}");
        }
    }
}

#[test]
fn every_command_of_redis_is_served_or_refused_by_name() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let listed = oracle.call(0, &Request::new("COMMAND LIST"));
    let mut names: Vec<_> = frames::items(&listed).iter().map(frames::text).collect();
    assert!(names.len() > 300);
    for command in quorate_commands::commands() {
        let refuses_all = command.refusal().is_some() || command.name == "cluster";
        names.retain(|name| match name.split_once('|') {
            Some((container, _)) if refuses_all => container != command.name,
            _ => command.subcommands().iter().chain([command]).all(|known| known.name != name),
        });
    }
    assert!(names.is_empty(), "unknown: {names:?}");
}

#[test]
fn every_served_command_is_drawn_or_listed_with_a_reason() {
    let Some(mut oracle) = Process::start("VALKEY_SERVER") else { return };
    let grammars = Grammar::read_all(&mut oracle);
    let mut served: Vec<_> = quorate_commands::commands()
        .flat_map(|command| command.subcommands().iter().chain([command]))
        .filter(|command| command.subcommands().is_empty() && command.refusal().is_none())
        .map(|command| command.name)
        .collect();
    println!("{} commands and subcommands are served", served.len());
    served.retain(|name| !grammars.iter().any(|it| it.name == *name && exceptions::is_drawn(it)));
    for listed in not_drawn() {
        let before = served.len();
        served.retain(|name| *name != listed && name.split('|').next() != Some(listed));
        assert!(served.len() < before, "{listed} is listed, but not served");
    }
    assert!(served.is_empty(), "neither drawn nor listed: {served:?}");
}

/// An engine with one wrong reply, and one wrong effect that no reply shows.
struct Planted(Quorate);

impl Server for Planted {
    fn serves(&self, name: &str) -> bool {
        ["mset", "strlen", "setex"].contains(&name)
    }

    fn reset(&mut self, now_ms: u64) {
        self.0.reset(now_ms);
    }

    fn send(&mut self, client: usize, request: &Request) {
        self.0.send(client, request);
    }

    fn receive(&mut self, client: usize) -> Vec<Frame> {
        let mut frames = self.0.receive(client);
        frames.retain(|frame| !crate::common::show(frame).contains(":persist"));
        frames
    }

    fn call(&mut self, client: usize, request: &Request) -> Frame {
        match (request.name().as_str(), self.0.call(client, request)) {
            ("strlen", Frame::Integer(len @ 1..)) => Frame::Integer(len + 1),
            ("setex", Frame::Status(status)) if status == b"OK" => {
                self.0.call(client, &Request::on("PERSIST _", request.word(1)));
                Frame::Status(status)
            }
            (_, reply) => reply,
        }
    }
}

#[test]
fn planted_differences_are_all_found_and_shrunk() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let options = Options { steps: 500, ..Options::default() };
    let findings = search(&mut Planted(Quorate::new()), &mut oracle, &options);
    let found: Vec<_> =
        findings.iter().map(|it| (it.split(' ').next().unwrap(), it.matches("> ").count())).collect();
    assert_eq!(found, [("setex", 1), ("strlen", 2)], "{findings:#?}");
}

mod long {
    use super::*;

    #[test]
    fn replies_and_data_are_those_of_valkey() {
        let Some(mut oracle) = Process::start("VALKEY_SERVER") else { return };
        assert_agrees(&mut Quorate::new(), &mut oracle, Some(valkey_has_changed));
    }
}
