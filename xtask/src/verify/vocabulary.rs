//! Checks that comments and documents use plain English and standard technical terms, not the project's own
//! jargon.
//!
//! The check searches for unwanted phrases that tend to recur. Text in backticks is code, and is exempt.

use crate::finding::Finding;
use crate::scan::{Source, words};
use crate::tree::Tree;

/// Pairs of a forbidden phrase, in lower case, and its suggested replacement.
const PHRASES: [(&str, &str); 9] = [
    ("whoever", "the noun: the client, member or thread that"),
    ("is no", "is not a"),
    ("mend", "fix or repair"),
    ("mends", "fixes or repairs"),
    ("mended", "fixed or repaired"),
    ("is level with", "has caught up with"),
    ("stops in order", "stops gracefully"),
    ("stopped in order", "stopped gracefully"),
    ("answers whether", "returns true if"),
];

/// Exceptions: correct English expressions that contain one of the forbidden `PHRASES`.
const IDIOMS: [&str; 5] = ["there is no", "is no longer", "is no more", "is no better", "is no wider"];

/// The files that are not checked, because they quote the forbidden phrases as examples.
const EXEMPT: [&str; 2] = ["STYLE.md", "xtask/src/verify/vocabulary.rs"];

pub fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in tree.texts().filter(|(path, _)| !EXEMPT.contains(path)) {
        if path.ends_with(".md") {
            findings.extend(phrases(path, text));
        } else if path.ends_with(".rs") {
            findings.extend(phrases(path, &Source::new(text).comments));
        }
    }
    findings
}

fn phrases(path: &str, text: &str) -> Vec<Finding> {
    let prose = Prose::new(text);
    let mut findings = Vec::new();
    for (phrase, better) in PHRASES {
        for at in words(&prose.text, phrase) {
            let what = format!("\"{phrase}\" is not plain English");
            findings.push(Finding::new(path, prose.line_of(at), what, format!("write {better}")));
        }
    }
    findings
}

/// A file's prose, joined into one line in lower case, so that a phrase is found across a line break. Text in
/// backticks and the `IDIOMS` are left out.
struct Prose {
    text: String,
    /// The offset in `text` at which each line begins.
    starts: Vec<usize>,
}

impl Prose {
    fn new(original: &str) -> Prose {
        let mut prose = Prose { text: String::new(), starts: Vec::new() };
        let mut is_in_code_block = false;
        for line in original.lines() {
            prose.starts.push(prose.text.len());
            let line = line.trim().trim_start_matches(['/', '!']).trim_start();
            is_in_code_block ^= line.starts_with("```");
            if !is_in_code_block {
                prose.text += &line.split('`').step_by(2).collect::<Vec<_>>().join("`").to_lowercase();
                prose.text.push(' ');
            }
        }
        for idiom in IDIOMS {
            prose.text = prose.text.replace(idiom, &"-".repeat(idiom.len()));
        }
        prose
    }

    fn line_of(&self, at: usize) -> usize {
        self.starts.partition_point(|start| *start <= at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<usize> {
        check(&Tree::planted(&[(path, text)])).iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn every_phrase_is_found() {
        for (phrase, _) in PHRASES {
            for path in ["docs/a.md", "store/a/src/b.rs"] {
                assert_eq!(found(path, &format!("// First.\n// See {phrase}.\n")), [2], "{phrase}");
            }
        }
        assert_eq!(found("store/a/src/b.rs", "/// This Is\n/// no URL.\n"), [1]);
    }

    #[test]
    fn idioms_and_code_are_exempt() {
        let text = "There\nis no leader, and it is no\nlonger `mend`.\n```\nmend\n```\nIt is not amended.";
        assert_eq!(found("docs/a.md", text), [0; 0]);
        assert_eq!(found("store/a/src/b.rs", "fn mend() {}"), [0; 0]);
    }
}
