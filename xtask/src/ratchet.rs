//! The ratchet: a table of items that exceed their size limits today, and may only shrink.
//!
//! The table is `xtask/ratchet.txt`, with one item per line:
//!
//! ```text
//! file 514 proof/golden/src/script.rs
//! function 71 store/bench/src/run.rs run
//! tuples 900
//! ```
//!
//! `tuples` counts, in the whole tree, the statements that bind several values at once, such as
//! `let (a, b) = (x, y);`. Their limit is 0, because each value should have a `let` of its own.
//!
//! `cargo xtask verify` demands that every item above a limit is in the table with its exact size. It reports
//! an unlisted item that is too large, and a listed one that has grown. It also reports an item that has
//! shrunk, until `cargo xtask fix` lowers the item's entry: otherwise the item could grow back unnoticed.
//! `fix` never raises or adds an entry.

use std::collections::BTreeMap;
use std::fmt;

use crate::finding::Finding;
use crate::scan::Source;
use crate::tree::Tree;

pub const TABLE: &str = "xtask/ratchet.txt";

/// The maximum number of lines in a file.
const FILE_LINES: usize = 500;

/// The maximum number of lines in a function: one screen.
const FUNCTION_LINES: usize = 60;

/// Something whose size is limited: a file, a function, or the number of tuple bindings.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// A file, by path.
    File(String),
    /// A function, by path and name. If a file has several functions with that name, the longest counts.
    Function(String, String),
    /// The count of all statements of the form `let (a, b) = (x, y);`.
    Tuples,
}

/// Maps each item to its size and a line number for error reports. The line is where the item begins in its
/// source file, or where `xtask/ratchet.txt` lists it.
type Sizes = BTreeMap<Item, (usize, usize)>;

impl Item {
    fn path(&self) -> &str {
        match self {
            Item::File(path) | Item::Function(path, _) => path,
            Item::Tuples => TABLE,
        }
    }

    fn limit(&self) -> usize {
        match self {
            Item::File(_) => FILE_LINES,
            Item::Function(..) => FUNCTION_LINES,
            Item::Tuples => 0,
        }
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Item::File(_) => write!(f, "this file"),
            Item::Function(_, name) => write!(f, "function {name}"),
            Item::Tuples => write!(f, "the number of tuples"),
        }
    }
}

/// Returns every item in the tree that exceeds its limit.
fn measure(tree: &Tree) -> Sizes {
    let mut sizes = Sizes::new();
    let mut note = |item: Item, lines: usize, line: usize| {
        if lines > item.limit() {
            let size = sizes.entry(item).or_insert((lines, line));
            *size = (*size).max((lines, line));
        }
    };
    let mut tuples = 0;
    for (path, text) in tree.ending(".rs") {
        let source = Source::new(text);
        tuples += source.tuple_bindings();
        note(Item::File(path.into()), text.lines().count(), 1);
        for function in source.functions() {
            note(Item::Function(path.into(), function.name), function.lines, function.line);
        }
    }
    note(Item::Tuples, tuples, 1);
    sizes
}

/// Parses the text of `xtask/ratchet.txt`. Returns each item with its allowed size and its line number in the
/// table.
fn parse(text: &str) -> Result<Sizes, Finding> {
    let mut sizes = Sizes::new();
    for (at, line) in text.lines().enumerate() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let entry = match words.as_slice() {
            [] => continue,
            [first, ..] if first.starts_with('#') => continue,
            ["file", lines, path] => Some((Item::File((*path).into()), lines)),
            ["function", lines, path, name] => Some((Item::Function((*path).into(), (*name).into()), lines)),
            ["tuples", count] => Some((Item::Tuples, count)),
            _ => None,
        };
        let entry = entry.and_then(|(item, lines)| Some((item, lines.parse().ok()?)));
        let Some((item, lines)) = entry else {
            let what = format!("\"{line}\" is not an entry");
            return Err(Finding::new(
                TABLE,
                at + 1,
                what,
                "write `file LINES PATH`, `function LINES PATH NAME` or `tuples COUNT`",
            ));
        };
        sizes.insert(item, (lines, at + 1));
    }
    Ok(sizes)
}

/// Compares the sizes of the files and functions in the source tree with the exceptions in
/// `xtask/ratchet.txt`.
pub fn check(tree: &Tree) -> Vec<Finding> {
    let allowed = match parse(tree.text(TABLE).unwrap_or("")) {
        Ok(allowed) => allowed,
        Err(finding) => return vec![finding],
    };
    let actual = measure(tree);
    let mut findings = Vec::new();
    for (item, &(lines, line)) in &actual {
        let limit = item.limit();
        match allowed.get(item) {
            entry if *item == Item::Tuples => {
                let (ceiling, line) = entry.copied().unwrap_or((limit, line));
                if lines > ceiling {
                    let what = format!(
                        "{lines} statements have the form `let (a, b) = (x, y);`, {ceiling} is the limit"
                    );
                    findings.push(Finding::new(
                        TABLE,
                        line,
                        what,
                        "write one `let` for each value in new code",
                    ));
                }
            }
            None => findings.push(Finding::new(
                item.path(),
                line,
                format!("{item} has {lines} lines, {limit} is the limit"),
                "split it where it changes its subject",
            )),
            Some(&(allowed, _)) if lines > allowed => findings.push(Finding::new(
                item.path(),
                line,
                format!("{item} has grown from {allowed} to {lines} lines, past the limit of {limit}"),
                "split it: what is past a limit may only shrink",
            )),
            _ => {}
        }
    }
    for (item, &(lines, line)) in &allowed {
        if actual.get(item).is_none_or(|&(now, _)| now < lines) {
            let what = match item {
                Item::Tuples => format!("{item} is now below {lines}"),
                _ => format!("{item} of {} is smaller than the {lines} lines it may have", item.path()),
            };
            findings.push(Finding::new(TABLE, line, what, "run `cargo xtask fix`"));
        }
    }
    findings
}

/// Returns a new text for `xtask/ratchet.txt`, in which every allowed size is lowered to the item's current
/// size. Returns `None` if nothing changes.
pub fn lowered(tree: &Tree) -> Result<Option<String>, String> {
    let Some(text) = tree.text(TABLE) else { return Ok(None) };
    let allowed = parse(text).map_err(|finding| finding.to_string())?;
    let actual = measure(tree);
    let mut out: String =
        text.lines().filter(|line| line.starts_with('#')).map(|line| format!("{line}\n")).collect();
    for (item, &(allowed, _)) in &allowed {
        let Some(&(now, _)) = actual.get(item) else { continue };
        let lines = now.min(allowed);
        out += &match item {
            Item::File(path) => format!("file {lines} {path}\n"),
            Item::Function(path, name) => format!("function {lines} {path} {name}\n"),
            Item::Tuples => format!("tuples {lines}\n"),
        };
    }
    Ok((out != text).then_some(out))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(lines: usize) -> String {
        "//\n".repeat(lines)
    }

    fn function(lines: usize) -> String {
        format!("fn long() {{\n{}}}\n", "    step();\n".repeat(lines - 2))
    }

    fn whats(files: &[(&str, &str)]) -> Vec<String> {
        check(&Tree::planted(files)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn sizes_at_the_limit_are_fine() {
        assert!(whats(&[("a.rs", &file(500)), ("b.rs", &function(60))]).is_empty());
    }

    #[test]
    fn a_long_file_and_a_long_function_are_found() {
        let found = whats(&[("a.rs", &file(501)), ("b.rs", &function(61))]);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with("a.rs:1: this file has 501 lines"), "{found:?}");
        assert!(found[1].starts_with("b.rs:1: function long has 61 lines"), "{found:?}");
    }

    #[test]
    fn an_exception_holds_for_its_size_only() {
        let table = "# why\nfile 510 a.rs\nfunction 70 b.rs long\n";
        assert!(whats(&[("a.rs", &file(510)), ("b.rs", &function(70)), (TABLE, table)]).is_empty());
        let grown = whats(&[("a.rs", &file(511)), ("b.rs", &function(71)), (TABLE, table)]);
        assert!(grown.len() == 2 && grown.iter().all(|what| what.contains("grown")), "{grown:?}");
        let shrunk = whats(&[("a.rs", &file(505)), ("b.rs", &function(20)), (TABLE, table)]);
        assert!(shrunk.len() == 2 && shrunk.iter().all(|what| what.contains("xtask fix")), "{shrunk:?}");
        let broken = whats(&[(TABLE, "file many a.rs\n")]);
        assert!(broken.len() == 1 && broken[0].starts_with("xtask/ratchet.txt:1: "), "{broken:?}");
    }

    #[test]
    fn the_number_of_tuples_may_only_shrink() {
        let tuple = "let (a, b) = (x, y);\n";
        let files = |table| [("a.rs", tuple), ("b.rs", tuple), (TABLE, table)];
        assert!(whats(&files("tuples 2\n")).is_empty());
        for table in ["", "tuples 1\n"] {
            let found = whats(&files(table));
            assert!(found.len() == 1 && found[0].contains("2 statements"), "{found:?}");
            assert_eq!(lowered(&Tree::planted(&files(table))), Ok(None));
        }
        assert!(whats(&files("tuples 3\n"))[0].contains("xtask fix"));
        assert_eq!(lowered(&Tree::planted(&files("tuples 3\n"))), Ok(Some("tuples 2\n".into())));
    }

    #[test]
    fn fixing_lowers_and_never_raises_or_adds() {
        let table = "# why\nfile 510 a.rs\nfile 520 c.rs\nfunction 70 b.rs long\n";
        let tree = |a: usize, b: usize| {
            Tree::planted(&[("a.rs", &file(a)), ("b.rs", &function(b)), ("d.rs", &file(900)), (TABLE, table)])
        };
        let out = lowered(&tree(505, 71)).expect("a table").expect("changed");
        assert_eq!(out, "# why\nfile 505 a.rs\nfunction 70 b.rs long\n");
        let again = Tree::planted(&[("a.rs", &file(505)), ("b.rs", &function(71)), (TABLE, &out)]);
        assert_eq!(lowered(&again), Ok(None));
    }
}
