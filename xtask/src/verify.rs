//! `cargo xtask verify`: checks the project's rules that the compiler cannot enforce.
//!
//! | rule | module |
//! |---|---|
//! | crates depend on each other in one direction; pure crates are pure; only listed files use the crates of Raft, Paxos and Zab | [`dependencies`] |
//! | the platform knows no service, and no service knows another | [`layers`] |
//! | crates stay small | [`crate_size`] |
//! | files and folders inside a crate import each other in layers, not in circles | [`imports`] |
//! | files and functions stay small; the allowances for oversized ones, and the number of statements that bind a tuple, may only shrink | [`ratchet`] |
//! | every module opens with a doc comment; no unfinished code | [`style`] |
//! | no manifest turns off tests that exist | [`hidden_tests`] |
//! | no doc comment only repeats a name | [`comments`] |
//! | comments and documents are at most 110 columns wide | [`width`] |
//! | the code and the documents use standard technical terms | [`vocabulary`] |
//! | no file mentions a machine-specific path, or an internet host that is not on the allowed list | [`words`] |
//! | links, paths and commands named in documents exist; the index lists every page | [`documents`] |
//! | committed generated code matches the generator's output | [`codegen`] |
//!
//! The command writes nothing. Each finding gives its location, the problem and the remedy. Every check has a
//! test that feeds it a violation.

mod comments;
mod crate_size;
mod dependencies;
mod documents;
mod hidden_tests;
mod imports;
mod layers;
mod style;
mod vocabulary;
mod width;
mod words;

use crate::finding::Finding;
use crate::tree::Tree;
use crate::{codegen, ratchet};

/// The check of one rule: a function that returns the rule's violations in the source tree.
type Check = fn(&Tree) -> Vec<Finding>;

const CHECKS: [Check; 12] = [
    dependencies::check,
    layers::check,
    crate_size::check,
    imports::check,
    ratchet::check,
    style::check,
    hidden_tests::check,
    comments::check,
    vocabulary::check,
    width::check,
    words::check,
    documents::check,
];

/// Runs all checks, and prints their findings.
///
/// # Errors
/// Fails if there are findings, with a message that gives their number. Also fails if the source tree cannot
/// be read, or if the check of the generated code fails.
pub fn run() -> Result<(), String> {
    let tree = Tree::read()?;
    let mut findings: Vec<Finding> = CHECKS.iter().flat_map(|check| check(&tree)).collect();
    findings.sort();
    for finding in &findings {
        println!("{finding}");
    }
    let generated = codegen::check();
    match (findings.len(), generated) {
        (0, generated) => generated,
        (1, Ok(())) => Err("1 finding".into()),
        (count, Ok(())) => Err(format!("{count} findings")),
        (count, Err(stale)) => Err(format!("{count} findings, and {stale}")),
    }
}
