//! The scenes of the lab (`web/lab/scenes`). Each is a small host of the product's code that shows one idea.
//!
//! A request is the name of a scene and all the user's actions (*acts*) in it so far, separated by commas:
//! `cap,write 1,split 2,read 1`. The answer is the resulting state, as one line of JSON. Nothing is kept
//! between requests and nothing is random, so the page undoes an act by sending the request without it.
//!
//! | scene | what runs | acts |
//! |---|---|---|
//! | `synod` | single-decree Paxos | `begin A`, `deliver FROM TO`, `deliver ID`, `lose FROM TO`, `lose ID`, `toggle 2`, `quorum 1` |
//! | `cap` | Raft and the mirror's store | `write NODE`, `read NODE`, `split NODES`, `heal` |
//! | `hashing` | the ring | `add`, `remove NODE`, `virtual COUNT`, `bound PERCENT` |
//! | `detection` | Raft | `timeout MS`, `delay MS` |
//! | `erasure` | the erasure code | `data K`, `parity M`, `write`, `read`, `lose DISK`, `corrupt DISK`, `rebuild DISK` |
//!
//! An invalid request is answered with a line of the kind `error`. The tests are in `web/tests`.

#![deny(unsafe_code)]

mod cap;
mod detection;
mod erasure;
#[expect(unsafe_code, reason = "JavaScript finds functions by their names, which `no_mangle` keeps")]
pub mod exports;
mod hashing;
mod mirror;
mod raft;
mod synod;

use std::ops::RangeInclusive;

use serde_json::{Value, json};

/// The maximum number of user actions in a request. A request can come from a URL, so its work must be
/// bounded.
const MAX_ACTS: usize = 300;

trait Scene {
    /// Carries out a user action, given as words such as `["toggle", "1"]`. Returns `None` if it is
    /// impossible.
    fn act(&mut self, words: &[&str]) -> Option<()>;

    fn state(&self) -> Value;
}

pub fn answer(request: &str) -> String {
    play(request).unwrap_or_else(|text| json!({ "kind": "error", "text": text })).to_string()
}

fn play(request: &str) -> Result<Value, String> {
    let mut acts = request.split(',');
    let mut scene: Box<dyn Scene> = match acts.next().unwrap_or_default() {
        "synod" => Box::new(synod::Synod::new()),
        "cap" => Box::new(cap::Cap::new()),
        "hashing" => Box::new(hashing::Hashing::new()),
        "detection" => Box::new(detection::Detection::new()),
        "erasure" => Box::new(erasure::Erasure::new()),
        name => return Err(format!("there is no scene {name:?}")),
    };
    if acts.clone().count() > MAX_ACTS {
        return Err(format!("a scene takes at most {MAX_ACTS} acts"));
    }
    for act in acts {
        let words: Vec<&str> = act.split_ascii_whitespace().collect();
        scene.act(&words).ok_or_else(|| format!("{act:?} is impossible"))?;
    }
    Ok(scene.state())
}

fn number(word: &str, range: RangeInclusive<usize>) -> Option<usize> {
    word.parse().ok().filter(|number| range.contains(number))
}
