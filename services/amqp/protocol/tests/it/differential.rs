//! Compares the answers to scripts of frames with those of RabbitMQ 4.2.
//!
//! Normally they are compared with digests of RabbitMQ's answers, which are recorded in `tests/rabbitmq/`. If
//! `RABBITMQ_PORT` names the port of a broker on this machine, they are compared with that broker, and with
//! `UPDATE_GOLDENFILES=1` its answers are recorded. The part `queues` of the long tier starts such a broker.
//!
//! The scripts avoid the known differences, and the features that are refused (streams):
//!
//! | case | RabbitMQ | here |
//! |---|---|---|
//! | a body above the limit | 406 when it has arrived | 406 at its header |
//! | an unknown method | drops the socket | 501 |
//! | a routing key that is not UTF-8 | passes it on | 501 |
//! | `channel_max` | limits how many channels are open | limits their numbers |
//! | a `frame_max` of 4,096 | 530 | accepted |
//! | a client that never reads its returns | buffers them | stops reading it after 1 MiB |
//! | no prefetch | no limit | 65,535 deliveries for each channel |
//! | `basic.nack` requeues for several consumers | dispatches after each consumer's part | dispatches once |
//! | a channel error | requeues what `basic.get` has taken at `close-ok` | requeues it at once |
//! | the order of headers, the digits of `expiration` | normalizes them | passes them on |
//! | an error within a transaction | 404 or 406 at once | at the commit, of which nothing takes effect |
//! | a full queue within a transaction | applies the rest, and sends 406 | applies nothing, and sends 406 |
//! | `reject-publish` within a transaction | consumers make room meanwhile | all of it must fit at once |
//! | `basic.recover` within a transaction | spares what is settled there | requeues it, so the commit fails |
//! | arguments and flags of the other type of queue | refuses or ignores them | they take effect |
//! | a queue of the type `quorum` | has its own priorities, limits and consumers | behaves as a classic one |
//! | a priority makes a message the head | watches its TTL from the next delivery | watches it at once |
//! | `x-consumer-timeout` | once a minute, and only of a queue | at once, and also of a consumer |
//! | a dead letter whose target is full or absent | drops it | keeps it, except with `at-most-once` |
//! | a dead letter that no binding matches, or that can only circle | drops it | keeps it in the same way |
//! | `x-death` with 100 entries | lets it grow | drops the oldest, or takes it for a cycle |

mod broker;
mod cases;
mod features;
mod random;
mod script;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use script::Script;

/// RabbitMQ's channels and queues run concurrently, so a few answers depend on timing.
const ATTEMPTS: usize = 3;

/// Scripts use the same names, so only one test at a time can use the broker.
static BROKER: Mutex<()> = Mutex::new(());

fn digest(transcript: &[String]) -> String {
    format!("{:08x}", quorate_kv::crc32c(transcript.join("\n").as_bytes()))
}

fn compare(recording: &str, scripts: impl Iterator<Item = (String, Script)>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/rabbitmq").join(recording);
    let Ok(port) = std::env::var("RABBITMQ_PORT") else {
        let recorded = std::fs::read_to_string(path).unwrap();
        let recorded: BTreeMap<_, _> =
            recorded.lines().filter_map(|line| line.split_once(' ')).map(|(a, b)| (b, a)).collect();
        for (name, script) in scripts {
            let ours = digest(&script.transcript());
            assert_eq!(
                Some(&&*ours),
                recorded.get(&*name),
                "{name}: run with RABBITMQ_PORT to see the difference"
            );
        }
        return;
    };
    let _turn = BROKER.lock().unwrap_or_else(PoisonError::into_inner);
    let mut lines = String::new();
    let mut differences = Vec::new();
    for (name, script) in scripts {
        let ours = script.transcript();
        let mut theirs = Vec::new();
        for _ in 0..ATTEMPTS {
            theirs = broker::replay(port.parse().unwrap(), &script);
            if theirs == ours {
                break;
            }
        }
        lines += &format!("{} {name}\n", digest(&theirs));
        differences.extend(difference(&ours, &theirs).map(|text| format!("{name}:\n{text}")));
        if differences.len() >= 40 {
            break;
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(path, lines).unwrap();
    }
}

fn difference(ours: &[String], theirs: &[String]) -> Option<String> {
    let at = (0..ours.len().max(theirs.len())).find(|at| ours.get(*at) != theirs.get(*at))?;
    let requests: Vec<_> =
        ours[..at].iter().filter(|line| line.starts_with('>')).map(String::as_str).collect();
    let requests = requests[requests.len().saturating_sub(40)..].join("\n");
    Some(format!("{requests}\nours:     {:?}\nRabbitMQ: {:?}", ours.get(at), theirs.get(at)))
}

fn random_scripts(seeds: Range<u64>) -> impl Iterator<Item = (String, Script)> {
    seeds.map(|seed| (format!("seed {seed}"), random::script(seed)))
}

#[test]
fn scripts_get_the_answers_of_rabbitmq() {
    compare("cases.txt", cases::all());
    compare("random.txt", random_scripts(0..200));
}

#[test]
fn the_features_of_queues_get_the_answers_of_rabbitmq() {
    compare("features.txt", features::all());
}

#[test]
fn a_different_answer_is_found() {
    let ours = random::script(0).transcript();
    let mut theirs = ours.clone();
    assert_eq!(difference(&ours, &theirs), None);
    theirs.last_mut().unwrap().push('!');
    assert!(difference(&ours, &theirs).is_some() && digest(&ours) != digest(&theirs));
    assert!(difference(&ours, &ours[..ours.len() - 1]).is_some());
}

mod long {
    #[test]
    fn many_scripts_get_the_answers_of_rabbitmq() {
        super::compare("random-long.txt", super::random_scripts(200..1_000));
    }
}
