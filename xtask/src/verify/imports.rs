//! Checks that the imports inside a crate form layers, not cycles.
//!
//! There are three rules. An import cycle has at most [`LARGEST_CYCLE`] files. The folders of a crate's `src`
//! form no cycle at all. In the largest crates, the folders are ordered in [`LAYERS`], and no folder may
//! import from a folder of a higher layer.
//!
//! An import is a path that begins with `crate` or `super`, in a `use` declaration or in the code. It counts
//! as an import of the file that defines the item, so re-exports are followed. Paths into a module's own
//! children, and paths in tests, do not count as imports.
//!
//! Caveats: a glob import counts only as an import of the module that it names, and macros are read as
//! ordinary code.

mod paths;

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::Finding;
use crate::tree::Tree;
use paths::Modules;

/// The maximum number of files in an import cycle.
const LARGEST_CYCLE: usize = 4;

/// The layers of a crate: its folders, from the highest to the lowest. A folder may not import a higher one.
const LAYERS: [(&str, &[&str]); 2] = [
    ("node", &["readings", "volumes", "cluster", "ports", "replica", "node"]),
    ("etcd-host", &["service", "edge", "grpc", "keyspace", "metrics"]),
];

/// Maps each file to the files that it imports, each with the line of the first import.
type Imports<'a> = BTreeMap<&'a str, BTreeMap<&'a str, usize>>;

pub fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for package in tree.all_packages() {
        let source = format!("{}/src/", package.folder);
        let modules = Modules::read(tree, &source);
        let imports = modules.imports();
        findings.extend(file_cycles(&imports));
        findings.extend(folder_cycles(&imports, &source));
        if let Some((_, layers)) = LAYERS.iter().find(|(name, _)| *name == package.name) {
            findings.extend(upward(&imports, &source, layers));
        }
    }
    findings
}

fn file_cycles(imports: &Imports<'_>) -> Vec<Finding> {
    let edges = imports.iter().map(|(from, to)| (*from, to.keys().copied().collect())).collect();
    let found = cycles(&edges).into_iter().filter(|files| files.len() > LARGEST_CYCLE);
    found
        .map(|files| {
            let first = files.first().copied().unwrap_or_default();
            let what = format!("{} files import each other in a circle: {}", files.len(), files.join(", "));
            Finding::new(
                first,
                1,
                what,
                "move what several of them need into a file that imports none of them",
            )
        })
        .collect()
}

fn folder_cycles(imports: &Imports<'_>, source: &str) -> Vec<Finding> {
    let mut edges: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut examples = BTreeMap::new();
    for (from, to, line) in between_folders(imports, source) {
        let pair = (folder(from, source).unwrap_or_default(), folder(to, source).unwrap_or_default());
        edges.entry(pair.0).or_default().insert(pair.1);
        examples.entry(pair).or_insert((from, to, line));
    }
    let mut findings = Vec::new();
    for folders in cycles(&edges).into_iter().filter(|folders| folders.len() > 1) {
        let inside = |(from, to): &(&str, &str)| folders.contains(from) && folders.contains(to);
        for ((from, to), (file, imported, line)) in examples.iter().filter(|(pair, _)| inside(pair)) {
            let what =
                format!("the folders {} import each other: {from} imports {imported}", folders.join(", "));
            findings.push(Finding::new(
                file,
                *line,
                what,
                format!("remove the imports of {from} or of {to}"),
            ));
        }
    }
    findings
}

/// Reports imports from a folder into one in a higher layer.
fn upward(imports: &Imports<'_>, source: &str, layers: &[&str]) -> Vec<Finding> {
    let layer = |path| {
        let folder = folder(path, source)?;
        layers.iter().position(|name| *name == folder)
    };
    let wrong = between_folders(imports, source).filter(|(from, to, _)| match (layer(from), layer(to)) {
        (Some(from), Some(to)) => to < from,
        _ => false,
    });
    wrong
        .map(|(from, to, line)| {
            let remedy = "imports point down LAYERS of xtask/src/verify/imports.rs: register a handle below, or move it";
            Finding::new(from, line, format!("{to} is in a higher layer"), remedy)
        })
        .collect()
}

fn between_folders<'a>(
    imports: &'a Imports<'a>,
    source: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str, usize)> {
    let all = imports.iter().flat_map(|(from, to)| to.iter().map(|(to, line)| (*from, *to, *line)));
    all.filter(move |(from, to, _)| match (folder(from, source), folder(to, source)) {
        (Some(from), Some(to)) => from != to,
        _ => false,
    })
}

/// Returns the top-level folder of `source` that contains the file `path`.
fn folder<'a>(path: &'a str, source: &str) -> Option<&'a str> {
    path.strip_prefix(source)?.split_once('/').map(|(folder, _)| folder)
}

/// Returns the strongly connected components of a graph that contain a cycle.
fn cycles<'a>(edges: &BTreeMap<&'a str, BTreeSet<&'a str>>) -> Vec<Vec<&'a str>> {
    let reached = |from: &'a str| {
        let (mut reached, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(at) = next.pop() {
            next.extend(edges.get(at).into_iter().flatten().filter(|to| reached.insert(**to)));
        }
        reached
    };
    let reached: BTreeMap<&str, BTreeSet<&str>> = edges.keys().map(|from| (*from, reached(from))).collect();
    let reaches = |from: &str, to: &str| reached.get(from).is_some_and(|all| all.contains(to));
    let mut cycles: BTreeSet<Vec<&str>> = BTreeSet::new();
    for from in reached.keys().filter(|from| reaches(from, from)) {
        cycles.insert(reached.keys().copied().filter(|to| reaches(from, to) && reaches(to, from)).collect());
    }
    cycles.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        let files: Vec<(String, &str)> =
            files.iter().map(|(path, text)| (format!("platform/node/{path}"), *text)).collect();
        let mut files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), *text)).collect();
        files.push(("platform/node/Cargo.toml", "[package]\nname = \"quorate-node\"\n"));
        check(&Tree::planted(&files)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_circle_of_five_files_is_found_and_one_of_four_is_not() {
        let five = [
            ("src/lib.rs", "mod a; mod b; mod c; mod d; mod e;"),
            ("src/a.rs", "use crate::{b::B, c::C};"),
            ("src/b.rs", "use super::c;"),
            ("src/c.rs", "fn f() { crate::d::f() }"),
            ("src/d.rs", "pub(crate) use crate::e::*;"),
            ("src/e.rs", "use crate::a::A;"),
        ];
        let five_found = found(&five);
        assert!(five_found.len() == 1 && five_found[0].contains("5 files"), "{five_found:?}");
        let mut four = five;
        four[1].1 = "use crate::c::C;";
        assert_eq!(found(&four), [""; 0]);
    }

    #[test]
    fn folders_that_import_each_other_are_found() {
        let files =
            [("src/a/x.rs", "use crate::b::y;"), ("src/b/y.rs", "use crate::a::z;"), ("src/a/z.rs", "")];
        let both = found(&files);
        assert_eq!(both.len(), 2, "{both:?}");
        assert!(both[0].starts_with("platform/node/src/a/x.rs:1: the folders a, b"), "{both:?}");
        assert_eq!(found(&files[..2]).len(), 0);
    }

    #[test]
    fn an_import_of_a_higher_layer_is_found() {
        let mut files = vec![
            ("src/cluster/levels.rs", "use crate::replica::apply;"),
            ("src/replica/apply.rs", ""),
            ("src/ports/bind.rs", ""),
            ("src/node/log.rs", "\nuse crate::ports::bind;"),
        ];
        let upward = found(&files);
        assert!(
            upward.len() == 1 && upward[0].starts_with("platform/node/src/node/log.rs:2: "),
            "{upward:?}"
        );
        files.pop();
        assert_eq!(found(&files), [""; 0]);
    }
}
