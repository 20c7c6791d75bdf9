//! Resolves each path in a crate's code to the file that defines the named item.
//!
//! Source: the Rust reference, chapters "Paths" and "Use declarations".
//!
//! Caveat: `super` in an inline module other than `tests` is resolved as if it stood at the file's top level.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Imports;
use crate::scan::{Source, block, line_of, words};
use crate::tree::Tree;

/// A path from the crate's root, without `crate`.
type Path = Vec<String>;

/// The maximum number of re-exports that are followed in a row, since they could form a cycle.
const MOST_REEXPORTS: usize = 8;

/// A file of a crate.
struct Module<'a> {
    file: &'a str,
    code: String,
    /// Names that the file re-exports, and where they come from.
    reexports: BTreeMap<String, Path>,
}

/// The files of a crate, keyed by module path.
pub struct Modules<'a>(BTreeMap<Path, Module<'a>>);

/// A path in the code, with its byte offset.
struct Use {
    at: usize,
    path: Path,
    /// The name under which a `use` declaration imports the item; `None` if the path is not in a `use`.
    name: Option<String>,
}

impl<'a> Modules<'a> {
    /// Reads the files below `source`, without tests.
    pub fn read(tree: &'a Tree, source: &str) -> Modules<'a> {
        let mut modules = BTreeMap::new();
        for (file, text) in tree.ending(".rs") {
            let Some(name) = file.strip_prefix(source).and_then(|name| name.strip_suffix(".rs")) else {
                continue;
            };
            let mut path: Path = name.split('/').map(str::to_owned).collect();
            if path.iter().any(|name| name == "tests") {
                continue;
            }
            path.pop_if(|last| ["lib", "main", "mod"].contains(&last.as_str()));
            let code = without_tests(Source::new(text).code);
            let public = |used: &Use| {
                let before = code[..used.at].trim_end();
                before.ends_with("pub") || before.ends_with(')') && before.contains("pub(")
            };
            let reexports = uses(&code, &path).into_iter().filter(public);
            let reexports = reexports.filter_map(|used| Some((used.name?, used.path))).collect();
            modules.insert(path, Module { file, code, reexports });
        }
        Modules(modules)
    }

    pub fn imports(&self) -> Imports<'a> {
        let mut imports = Imports::new();
        for (own, module) in &self.0 {
            let to = imports.entry(module.file).or_default();
            let paths = uses(&module.code, own).into_iter().chain(inline(&module.code, own));
            for used in paths.filter(|used| !is_child(&used.path, own)) {
                if let Some(file) =
                    self.resolve(&used.path, MOST_REEXPORTS).filter(|file| *file != module.file)
                {
                    to.entry(file).or_insert(line_of(&module.code, used.at));
                }
            }
        }
        imports
    }

    /// Returns the file that defines the item at `path`. Follows at most `reexports` re-exports.
    fn resolve(&self, path: &[String], reexports: usize) -> Option<&'a str> {
        let (length, module) =
            (0..=path.len()).rev().find_map(|length| Some((length, self.0.get(&path[..length])?)))?;
        let original = path.get(length).and_then(|name| module.reexports.get(name));
        let followed = original.filter(|_| reexports > 0).and_then(|original| {
            let whole: Path = original.iter().chain(&path[length + 1..]).cloned().collect();
            self.resolve(&whole, reexports - 1)
        });
        followed.or(Some(module.file))
    }
}

/// Returns true if `path` names something inside the module `own`. For the crate's root, every path does.
fn is_child(path: &[String], own: &[String]) -> bool {
    path.len() > own.len() && path.starts_with(own)
}

/// Returns the code with its inline module `tests` blanked out.
fn without_tests(mut code: String) -> String {
    let tests = words(&code, "mod tests").next();
    if let Some(at) = tests
        && let Some(body) = block(code.as_bytes(), at)
    {
        blank(&mut code, at..body.end);
    }
    code
}

fn blank(code: &mut String, range: Range<usize>) {
    let blank = |byte| if byte == b'\n' { '\n' } else { ' ' };
    let blanks: String = code[range.clone()].bytes().map(blank).collect();
    code.replace_range(range, &blanks);
}

/// Returns the paths that a module's `use` declarations import through `crate` or `super`.
fn uses(code: &str, own: &[String]) -> Vec<Use> {
    let mut found = Vec::new();
    for at in words(code, "use") {
        let Some(end) = code[at..].find(';') else { continue };
        let tree: String = code[at + 3..at + end].split_whitespace().collect::<Vec<_>>().join(" ");
        expand(&tree, &mut Vec::new(), &mut |path, name| {
            found.extend(absolute(path, own).map(|path| Use { at, path, name: Some(name.to_owned()) }));
        });
    }
    found
}

/// Calls `each` for every path in a `use` tree, with the name under which that path is imported.
fn expand(tree: &str, prefix: &mut Vec<String>, each: &mut impl FnMut(&[String], &str)) {
    let tree = tree.trim();
    let length = prefix.len();
    if let Some((before, group)) = tree.split_once('{') {
        prefix.extend(before.split("::").map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned));
        let (mut depth, mut from) = (0, 0);
        let group = group.strip_suffix('}').unwrap_or(group);
        for (at, c) in group.char_indices().chain([(group.len(), ',')]) {
            match c {
                '{' => depth += 1,
                '}' => depth -= 1,
                ',' if depth == 0 => {
                    expand(&group[from..at], prefix, each);
                    from = at + 1;
                }
                _ => {}
            }
        }
    } else if !tree.is_empty() {
        let (path, name) = tree.split_once(" as ").unwrap_or((tree, ""));
        prefix.extend(path.split("::").map(|name| name.trim().to_owned()).filter(|name| name != "self"));
        let last = prefix.last().cloned().unwrap_or_default();
        each(prefix, if name.is_empty() { &last } else { name.trim() });
    }
    prefix.truncate(length);
}

/// Returns the paths in the code that begin with `crate` or `super`, outside `use` declarations.
fn inline(code: &str, own: &[String]) -> Vec<Use> {
    let mut code = code.to_owned();
    let declarations: Vec<usize> = words(&code, "use").collect();
    for at in declarations {
        let end = code[at..].find(';').map_or(at, |end| at + end);
        blank(&mut code, at..end);
    }
    let mut found = Vec::new();
    for at in words(&code, "crate").chain(words(&code, "super")) {
        let (before, path) = (&code[..at], &code[at..]);
        if before.ends_with(['$', ':']) || !path[5..].starts_with("::") {
            continue; // `$crate`, the middle of a path, or `pub(crate)`.
        }
        let end = path.find(|c: char| !c.is_alphanumeric() && c != '_' && c != ':').unwrap_or(path.len());
        let names = path[..end].split("::").filter(|name| !name.is_empty());
        let path: Path = names.map(str::to_owned).collect();
        found.extend(absolute(&path, own).map(|path| Use { at, path, name: None }));
    }
    found
}

/// Converts a path in the module `own` to one from the crate's root. Returns `None` if it begins with neither
/// `crate` nor `super`.
fn absolute(path: &[String], own: &[String]) -> Option<Path> {
    let supers = path.iter().take_while(|name| *name == "super").count();
    match path.first()?.as_str() {
        "crate" => Some(path[1..].to_vec()),
        "super" => {
            let parent = &own[..own.len().checked_sub(supers)?];
            Some(parent.iter().chain(&path[supers..]).cloned().collect())
        }
        _ => None,
    }
}
