//! Comments and the prose of documents must keep to the code's line width. rustfmt does not check them.
//!
//! Table rows and code blocks cannot be wrapped, and are exempt. A line with a single word or link is also
//! exempt.

use crate::finding::Finding;
use crate::scan::Source;
use crate::tree::Tree;

/// The same as `max_width` in `rustfmt.toml`.
const MAX_COLUMNS: usize = 110;

pub fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in tree.ending(".md").filter(|(path, _)| *path != crate::flags::PAGE) {
        findings.extend(wide_lines(path, text, text));
    }
    for (path, text) in tree.ending(".rs") {
        findings.extend(wide_lines(path, text, &Source::new(text).comments));
    }
    findings
}

/// Reports the lines of prose that are too wide. `prose` has the same lines as `text`, with everything but
/// the prose blanked out.
fn wide_lines(path: &str, text: &str, prose: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut is_in_code_block = false;
    for (at, (line, prose)) in text.lines().zip(prose.lines()).enumerate() {
        let prose = prose.trim().trim_start_matches(['/', '!']).trim_start();
        is_in_code_block ^= prose.starts_with("```");
        let can_wrap = !is_in_code_block && !prose.starts_with('|') && prose.contains(' ');
        let columns = line.chars().count();
        if can_wrap && columns > MAX_COLUMNS {
            let remedy = format!("wrap it at {MAX_COLUMNS}");
            findings.push(Finding::new(path, at + 1, format!("this line has {columns} columns"), remedy));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<usize> {
        check(&Tree::planted(&[(path, text)])).iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn wide_prose_is_found() {
        let full = "é ".repeat(54) + "ab";
        assert_eq!(found("docs/a.md", &format!("{full}\n{full}c\n")), [2]);
        assert_eq!(found("store/a/src/b.rs", &format!("//! {full}\nlet a = 1; // {full}\n")), [1, 2]);
    }

    #[test]
    fn what_cannot_be_wrapped_is_exempt() {
        let (long, word) = ("a ".repeat(60), "a".repeat(120));
        assert_eq!(found("docs/a.md", &format!("| {long} |\n```sh\n{long}\n```\n{word}\n{long}\n")), [6]);
        let code = format!("//! | {long} |\n/// ```\n/// {long}\n/// ```\nlet a = \"// {long}\";\n");
        assert_eq!(found("store/a/src/b.rs", &code), [0; 0]);
    }
}
