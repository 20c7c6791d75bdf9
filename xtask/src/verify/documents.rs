//! Links, paths and commands in documents must exist.
//!
//! In every Markdown file, these are checked: relative links and their anchors; paths in backticks that begin
//! with a folder of this workspace; commands of the binaries and of `cargo xtask`, in backticks and in code
//! blocks. In Rust files, the paths in backticks in comments are checked. `ARCHITECTURE.md` must list every
//! crate, and `docs/README.md` every page.
//!
//! Caveats: the only Markdown syntax that is recognized is fenced blocks, code spans, inline links and `#`
//! headings. Only the first subcommand of a command line is checked, not its flags. The changelog may name
//! paths and commands that are gone.

use crate::COMMANDS;
use crate::finding::Finding;
use crate::scan::Source;
use crate::tree::Tree;

/// A word in backticks is taken for a path if it starts with one of these folders.
const FOLDERS: [&str; 12] = [
    "benches/",
    "protocols/",
    "platform/",
    "services/",
    "store/",
    "proof/",
    "compute/",
    "docs/",
    "xtask/",
    "tools/",
    ".ci/",
    ".cargo/",
];

/// The binaries, and the files that declare their commands.
const BINARIES: [(&str, &[&str]); 3] = [
    ("quorate", &["store/quorate/src/cli.rs", "store/ctl/src/commands.rs"]),
    ("quorate-lab", &["proof/lab/src/cli.rs"]),
    ("quorate-compute", &["compute/cli/src/main.rs", "compute/cluster/src/command.rs"]),
];

/// The changelog, which may name paths and commands that no longer exist.
const HISTORY: &str = "CHANGELOG.md";

const MAP: &str = "ARCHITECTURE.md";

const INDEX: &str = "docs/README.md";

pub fn check(tree: &Tree) -> Vec<Finding> {
    let known = Commands::read(tree);
    let mut findings = Vec::new();
    for (path, text) in tree.ending(".md") {
        for part in parts(text) {
            match part.kind {
                Kind::Prose => findings.extend(links(tree, path, &part)),
                Kind::Span | Kind::Block if path == HISTORY => {}
                Kind::Span => {
                    findings.extend(named_path(tree, path, &part));
                    findings.extend(known.missing(path, &part));
                }
                Kind::Block => findings.extend(known.missing(path, &part)),
            }
        }
    }
    for (path, text) in tree.ending(".rs") {
        let source = Source::new(text);
        let comments = parts(&source.comments);
        let spans = comments.iter().filter(|part| part.kind == Kind::Span);
        findings.extend(spans.filter_map(|part| named_path(tree, path, part)));
    }
    let map = tree.text(MAP).unwrap_or("");
    let absent = tree.packages().into_iter().map(|package| format!("`{}`", package.folder));
    let absent = absent.filter(|name| !map.contains(name));
    findings.extend(absent.map(|name| {
        Finding::new(
            MAP,
            1,
            format!("{name} is not listed"),
            "add it to the table of crates, with its invariants",
        )
    }));
    findings.extend(unlisted_pages(tree));
    findings
}

/// Reports the pages of the manual to which its index has no link.
fn unlisted_pages(tree: &Tree) -> Vec<Finding> {
    let Some(index) = tree.text(INDEX) else { return Vec::new() };
    let pages = tree.ending(".md").filter(|(path, _)| *path != INDEX);
    pages
        .filter_map(|(path, _)| path.strip_prefix("docs/"))
        .filter(|page| !index.contains(&format!("]({page})")))
        .map(|page| Finding::new(INDEX, 1, format!("{page} is not listed"), "add a link to it"))
        .collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Prose,
    Span,
    Block,
}

/// A piece of one line of a document: prose, a code span, or a line of a code block.
#[derive(Debug)]
struct Part<'a> {
    kind: Kind,
    line: usize,
    text: &'a str,
}

/// Splits a Markdown document into prose, code spans and lines of code blocks.
fn parts(text: &str) -> Vec<Part<'_>> {
    let mut parts = Vec::new();
    let mut fenced = false;
    for (at, line) in text.lines().enumerate() {
        let line_number = at + 1;
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if fenced {
            parts.push(Part { kind: Kind::Block, line: line_number, text: line });
        } else {
            // Our code spans never cross a line, so text after an unmatched backtick is prose.
            let pieces: Vec<&str> = line.split('`').collect();
            for (nth, text) in pieces.iter().enumerate() {
                let span = nth % 2 == 1 && nth + 1 < pieces.len();
                parts.push(Part {
                    kind: if span { Kind::Span } else { Kind::Prose },
                    line: line_number,
                    text,
                });
            }
        }
    }
    parts
}

/// Reports the broken relative links in a piece of prose.
fn links(tree: &Tree, path: &str, part: &Part<'_>) -> Vec<Finding> {
    let targets = part.text.match_indices("](").map(|(at, _)| &part.text[at + 2..]);
    let targets = targets.filter_map(|rest| rest.split_once(')').map(|(target, _)| target));
    let broken = targets.filter(|target| !target.contains(':') && !leads_somewhere(tree, path, target));
    broken
        .map(|target| {
            Finding::new(path, part.line, format!("the link to {target} leads nowhere"), "fix or remove it")
        })
        .collect()
}

fn leads_somewhere(tree: &Tree, path: &str, target: &str) -> bool {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let file = if file.is_empty() { Some(path.to_owned()) } else { resolve(path, file) };
    let Some(file) = file.filter(|file| file.is_empty() || tree.has(file)) else { return false };
    let has_anchor = |text: &str| text.lines().any(|line| line.starts_with('#') && slug(line) == anchor);
    anchor.is_empty() || tree.text(&file).is_some_and(has_anchor)
}

/// Resolves a link relative to a document into a path from the root. Returns `None` if it leaves the tree.
fn resolve(document: &str, target: &str) -> Option<String> {
    let mut at: Vec<&str> = document.split('/').collect();
    at.pop();
    for step in target.split('/') {
        match step {
            "" | "." => {}
            ".." => drop(at.pop()?),
            step => at.push(step),
        }
    }
    Some(at.join("/"))
}

/// Returns the anchor by which links refer to a heading.
fn slug(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = words.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// Reports a code span that looks like a path in this workspace, if that path does not exist.
fn named_path(tree: &Tree, path: &str, part: &Part<'_>) -> Option<Finding> {
    let named = part.text;
    if !FOLDERS.iter().any(|folder| named.starts_with(folder)) || named.contains([' ', '*', '<', '{', '…'])
    {
        return None;
    }
    let (file, line) = named.split_once(':').unwrap_or((named, ""));
    let numbered = line.bytes().all(|byte| byte.is_ascii_digit());
    (!numbered || !tree.has(file))
        .then(|| Finding::new(path, part.line, format!("there is no `{named}`"), "name what is there now"))
}

/// The subcommands that our binaries declare. Commands in documents are checked against them.
struct Commands {
    /// The subcommands of each binary, in the order of [`BINARIES`]. Empty if none of its files was found.
    verbs: [Vec<String>; 3],
}

impl Commands {
    fn read(tree: &Tree) -> Commands {
        let read = |files: &[&str]| files.iter().filter_map(|file| tree.text(file)).flat_map(verbs).collect();
        Commands { verbs: BINARIES.map(|(_, files)| read(files)) }
    }

    /// Reports each nonexistent subcommand that `part`, a code snippet of the document at `path`, mentions.
    fn missing(&self, path: &str, part: &Part<'_>) -> Vec<Finding> {
        let words: Vec<&str> = part.text.split_whitespace().collect();
        let used = (0..words.len()).filter_map(|at| self.unknown(&words[at..]));
        let what = |word| format!("there is no command \"{word}\"");
        used.map(|word| Finding::new(path, part.line, what(word), "name an existing one")).collect()
    }

    /// Returns the subcommand in `words` if it does not exist. Returns `None` if it exists, or if `words` do
    /// not begin with a call of one of our binaries, directly or through `cargo`.
    fn unknown<'a>(&self, words: &[&'a str]) -> Option<&'a str> {
        let (first, rest) = words.split_first()?;
        let [quorate, lab, compute] = &self.verbs;
        let is_verb =
            |verbs: &[String], word: &str| verbs.is_empty() || verbs.iter().any(|verb| verb == word);
        let name = first.rsplit('/').next()?;
        let (command, exists) = match (name, rest.first().copied()) {
            ("cargo", Some("xtask")) => (*rest.get(1)?, COMMANDS.contains(rest.get(1)?)),
            ("cargo", Some("lab")) => (*rest.get(1)?, is_verb(lab, rest.get(1)?)),
            ("cargo", Some("run")) => {
                let other = ["--example", "-p", "--package", "--manifest-path"];
                let flags = rest.iter().position(|word| *word == "--")?;
                let command = *rest.get(flags + 1)?;
                (command, rest[..flags].iter().any(|word| other.contains(word)) || is_verb(quorate, command))
            }
            ("quorate", Some(command)) => (command, is_verb(quorate, command)),
            ("quorate-lab", Some(command)) => (command, is_verb(lab, command)),
            ("quorate-compute", Some(command)) => (command, is_verb(compute, command)),
            _ => return None,
        };
        let bare = command.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
        (bare && !command.starts_with('-') && !exists).then_some(command)
    }
}

/// Extracts a binary's subcommands from the source of the enum that declares them.
fn verbs(cli: &str) -> Vec<String> {
    let code = Source::new(cli).code;
    let body = ["enum Verb {", "enum Command {"].iter().find_map(|head| code.split_once(head));
    let Some((_, body)) = body else { return Vec::new() };
    let mut depth = 0_i32;
    let mut verbs = Vec::new();
    for line in body.lines() {
        let word: String = line.trim_start().chars().take_while(char::is_ascii_alphanumeric).collect();
        if depth == 0 && word.starts_with(|c: char| c.is_ascii_uppercase()) {
            verbs.push(kebab(&word));
        }
        let count = |these: [char; 3]| line.matches(these).count() as i32;
        depth += count(['{', '(', '[']) - count(['}', ')', ']']);
        if depth < 0 {
            break;
        }
    }
    verbs
}

/// Converts a name such as `MoveLeader` to `move-leader`.
fn kebab(name: &str) -> String {
    let mut word = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !word.is_empty() {
            word.push('-');
        }
        word.push(c.to_ascii_lowercase());
    }
    word
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERBS: &str = "enum Verb {\n    /// Doc\n    #[command(x = true)]\n    Serve {\n        Flags: u8,\n    },\n    Dev(dev::Dev),\n    MoveLeader,\n}\nenum Other { Lost }\n";

    fn found(path: &str, text: &str) -> Vec<String> {
        let tree = [
            (path, text),
            (BINARIES[0].1[0], VERBS),
            (BINARIES[1].1[0], "enum Verb {\n    Sim(SimArgs),\n}\n"),
            ("store/quorate/Cargo.toml", ""),
            ("docs/raft.md", "# Raft\n\n## What it's for\n"),
            (MAP, "`store/quorate`"),
        ];
        check(&Tree::planted(&tree)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn the_index_lists_every_page() {
        let tree = Tree::planted(&[(INDEX, "[a](s3/a.md)"), ("docs/s3/a.md", ""), ("docs/s3/b.md", "")]);
        let found: Vec<String> = check(&tree).into_iter().map(|finding| finding.what).collect();
        assert_eq!(found, ["s3/b.md is not listed"]);
    }

    #[test]
    fn verbs_are_read_from_the_enum() {
        assert_eq!(verbs(VERBS), ["serve", "dev", "move-leader"]);
    }

    #[test]
    fn links_that_lead_somewhere_are_fine() {
        let text = "[a](docs/raft.md) [b](docs/raft.md#what-its-for) [c](docs/) [d](#top) [e](https://docs.rs)\n# Top\n";
        assert_eq!(found("README.md", text), [""; 0]);
        assert_eq!(found("docs/other.md", "[a](raft.md) [b](../README.md)").len(), 1);
    }

    #[test]
    fn links_that_lead_nowhere_are_found() {
        for text in ["[a](docs/none.md)", "[a](docs/raft.md#none)", "[a](#none)", "[a](../../x)"] {
            assert_eq!(found("README.md", text).len(), 1, "{text}");
        }
        assert!(found("README.md", "x\n\n[a](b.md)")[0].starts_with("README.md:3: "));
    }

    #[test]
    fn paths_that_do_not_exist_are_found() {
        assert_eq!(
            found("README.md", "`store/quorate/src/cli.rs`, `docs/`, `docs/raft.md:2`, `a/b`").len(),
            0
        );
        assert_eq!(found("README.md", "`store/none/`, `docs/raft.md:x`").len(), 2);
        assert_eq!(found("README.md", "`platform/none`, `services/s3/none.rs`").len(), 2);
        assert_eq!(
            found("store/quorate/src/a.rs", "// see `docs/none.md`\nlet a = \"`docs/none.md`\";").len(),
            1
        );
    }

    #[test]
    fn commands_that_do_not_exist_are_found() {
        let fine = "`quorate dev --nodes 3`, `quorate`, `quorate --version`, `cargo xtask verify`, `quorate-lab sim`, `cargo lab sim`\n\
                    ```sh\ncargo run --release -- dev\n./target/release/quorate serve\ncargo run -p x -- fly\n```\n";
        assert_eq!(found("README.md", fine), [""; 0]);
        for text in [
            "`quorate fly`",
            "`quorate sim`",
            "`quorate-lab dev`",
            "`cargo lab dev`",
            "`cargo xtask fly`",
            "```\ncargo run --release -- fly\n```",
            "```\nbin/quorate fly\n```",
        ] {
            assert_eq!(found("README.md", text).len(), 1, "{text}");
        }
    }

    #[test]
    fn a_crate_that_is_not_listed_is_found() {
        assert_eq!(found("store/attic/Cargo.toml", "").len(), 1);
        assert_eq!(found("platform/attic/Cargo.toml", "").len(), 1);
        assert_eq!(found("services/s3/attic/Cargo.toml", "").len(), 1);
    }
}
