//! Draws commands of sessions, channels and scripts from templates, and compares all that clients receive.

use std::collections::BTreeMap;

use quorate_protocol::Random;
use quorate_resp::Frame;

use super::draw::STEPS;
use super::frames::{blank, field, is_error, items_mut};
use super::request::Request;
use super::search::Options;
use super::servers::{Process, Quorate, Server};
use super::values::{one_of, pick};
use crate::common::show;

/// Templates for random requests. `|` separates the choices for a word, an empty choice leaves it out, and
/// `·` stands for a space.
const TEMPLATES: &[&str] = &[
    "SUBSCRIBE|SSUBSCRIBE|PSUBSCRIBE a|ab|a*|?| ||a|b",
    "UNSUBSCRIBE|SUNSUBSCRIBE|PUNSUBSCRIBE a|ab|a*|?|| ||a|b",
    "PUBLISH|SPUBLISH a|b|ab|a* x|y|z|",
    "PUBSUB CHANNELS|SHARDCHANNELS|NUMSUB|SHARDNUMSUB|NUMPAT ||a|a*|? |||b",
    "HELLO 2|3|3|3|4|x|",
    "HELLO 2|3 SETNAME|AUTH default|a·b ||x",
    "AUTH default|nobody| x| |||x",
    "RESET|RESET|PING |||x",
    "CLIENT SETNAME|GETNAME|NO-TOUCH|GETREDIR|TRACKINGINFO |||ON|off|a·b",
    "CLIENT SETINFO LIB-NAME|lib-ver|x a|a·b|",
    "EVAL|EVAL_RO return·1|return·{KEYS,ARGV}|return·redis.call('publish','a','x')|+ 0|0|1|2|-1|x |a |b",
    "EVALSHA|EVALSHA_RO e0e1f9fabfc9d4800c877a703b823ac0578ff8db|x 0|0|1|-1 |a",
    "SCRIPT LOAD|EXISTS return·1|e0e1f9fabfc9d4800c877a703b823ac0578ff8db| |||x",
    "SCRIPT|FUNCTION FLUSH|KILL ||SYNC|ASYNC|x",
    "FUNCTION LOAD ||REPLACE|x #!lua·name=l\nredis.register_function('f',function(k,a)return{k,a}end)",
    "FUNCTION DELETE|LIST |l|WITHCODE|LIBRARYNAME ||l*",
    "FCALL|FCALL_RO f|F|g 0|0|1|2|-1|x |a |b",
];

fn draw(random: &mut Random) -> Request {
    let words = pick(random, TEMPLATES).split(' ').map(|choices| one_of(random, choices).replace('·', " "));
    Request(words.filter(|word| !word.is_empty()).collect())
}

/// Sends `request` from client `actor`, and returns what it and the other client receive. The order of
/// channels and the server details in `HELLO` are normalized away.
fn play(server: &mut dyn Server, actor: usize, request: &Request) -> [Vec<String>; 2] {
    server.send(actor, request);
    let name = request.name();
    let leaves_all = name.ends_with("unsubscribe") && request.0.len() == 1;
    [actor, 1 - actor].map(|client| {
        let mut texts = Vec::new();
        for mut frame in server.receive(client) {
            match &mut frame {
                Frame::Array(words) | Frame::Push(words) if leaves_all => {
                    texts.push(show(&words[1]));
                    blank(&mut words[1]);
                }
                reply if name == "hello" && !is_error(reply) => *reply = field(reply, "proto").clone(),
                reply if request.word(1).ends_with("CHANNELS") => items_mut(reply).sort(),
                _ => {}
            }
            texts.push(show(&frame));
        }
        if leaves_all || !name.ends_with("subscribe") {
            texts.sort();
        }
        texts
    })
}

#[test]
fn conversations_are_those_of_redis() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let options = Options::from_environment();
    let random = &mut Random::new(options.seed);
    let mut findings = BTreeMap::new();
    let rounds = (options.steps as usize / 10).div_ceil(STEPS);
    for _ in 0..rounds {
        let mut subject = Quorate::new();
        oracle.reset(0);
        oracle.call(0, &Request::new("SCRIPT FLUSH"));
        oracle.call(0, &Request::new("FUNCTION FLUSH"));
        let mut history = String::new();
        for _ in 0..STEPS {
            let actor = usize::from(random.percent(50));
            let request = draw(random);
            history += &format!("  {actor}>{request}\n");
            let ours = play(&mut subject, actor, &request);
            let theirs = play(&mut oracle, actor, &request);
            if ours != theirs {
                let finding = format!("\n{history}    ours:   {ours:?}\n    theirs: {theirs:?}\n");
                findings.entry(request.name()).or_insert(finding);
                break;
            }
        }
    }
    assert!(findings.is_empty(), "{}", findings.into_values().collect::<String>());
    println!("seed {}: {} requests in conversations", options.seed, rounds * STEPS);
}
