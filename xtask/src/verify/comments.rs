//! Checks that no doc comment merely repeats the name of its item.
//!
//! The check reports a one-line comment if all its words, apart from articles and prepositions, occur in the
//! item's name. A comment should say what the name does not, or be left out. The derive macros of `clap`
//! print comments as help texts, so files that use these macros are exempt.

use crate::finding::Finding;
use crate::scan::{Source, words};
use crate::tree::Tree;

/// Words that are ignored when a comment is compared with its item's name.
const FILLERS: [&str; 22] = [
    "a", "an", "the", "of", "for", "in", "on", "at", "to", "by", "from", "with", "its", "this", "that", "is",
    "and", "or", "as", "into", "which", "it",
];

/// Keywords that stand before the name of an item.
const KEYWORDS: [&str; 13] = [
    "pub", "const", "static", "fn", "struct", "enum", "trait", "type", "mod", "async", "unsafe", "extern",
    "mut",
];

pub fn check(tree: &Tree) -> Vec<Finding> {
    tree.ending(".rs").flat_map(|(path, text)| file(path, text)).collect()
}

fn file(path: &str, text: &str) -> Vec<Finding> {
    if words(&Source::new(text).code, "clap").next().is_some() {
        return Vec::new();
    }
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let mut findings = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let Some(comment) = line.strip_prefix("///") else { continue };
        let neighbour =
            |at: Option<usize>| at.and_then(|at| lines.get(at)).is_some_and(|line| line.starts_with("///"));
        if neighbour(at.checked_sub(1)) || neighbour(Some(at + 1)) {
            continue;
        }
        let item = lines[at + 1..].iter().find(|line| !line.starts_with("#["));
        if let Some(name) = item.and_then(|item| name(item)).filter(|name| repeats(comment, name)) {
            let what = format!("this comment only repeats the name `{name}`");
            findings.push(Finding::new(path, at + 1, what, "say what the name does not, or remove it"));
        }
    }
    findings
}

/// Returns the name that an item's first line declares.
fn name(item: &str) -> Option<&str> {
    let item = item.strip_prefix("pub(").and_then(|rest| rest.split_once(')')).map_or(item, |(_, rest)| rest);
    let names = item.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty());
    names.into_iter().find(|word| !KEYWORDS.contains(word))
}

/// Returns true if every word of a comment is in `FILLERS` or is a part of the name.
fn repeats(comment: &str, name: &str) -> bool {
    let parts = parts(name);
    let stem = |word: &str| word.strip_suffix('s').unwrap_or(word).to_owned();
    let says = |word: &str| {
        let word = word.to_lowercase();
        !FILLERS.contains(&word.as_str()) && !parts.iter().any(|part| stem(part) == stem(&word))
    };
    let mut words = comment.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).peekable();
    words.peek().is_some() && !words.any(says)
}

/// Splits a name in snake or camel case into its words, in lower case.
fn parts(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for c in name.chars() {
        if c.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push('_');
        }
        spaced.push(c);
    }
    spaced.to_lowercase().split('_').map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> usize {
        check(&Tree::planted(&[("store/a/src/b.rs", text)])).len()
    }

    #[test]
    fn a_comment_that_repeats_the_name_is_found() {
        for text in [
            "/// The last index.\npub last_index: u64,",
            "/// Election ticks.\n#[must_use]\npub(crate) const fn election_ticks() {}",
            "/// A snapshot\nSnapshot,",
            "/// The peers of the cluster.\nstruct ClusterPeer {",
        ] {
            assert_eq!(found(text), 1, "{text}");
        }
    }

    #[test]
    fn a_comment_that_says_more_is_not() {
        for text in [
            "/// The last index, or 0 if there is none.\npub last_index: u64,",
            "/// The last index.\n/// See Figure 2.\npub last_index: u64,",
            "/// ```\nfn a() {}",
            "use clap::Args;\n/// The last index\nlast_index: u64,",
            "// Last index.\nlast_index: u64,",
        ] {
            assert_eq!(found(text), 0, "{text}");
        }
    }
}
