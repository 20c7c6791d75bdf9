//! Collects the licence texts of all libraries in the binary, because the licences require Quorate's packages
//! to include these texts.
//!
//! The libraries are those that `cargo tree` lists, without build-time dependencies. Their licence texts come
//! from the sources that Cargo has unpacked, and equal texts are listed once. If a library has no licence
//! file, the text of another library from the same repository is used. Failing that, an MIT-licensed library
//! gets the standard MIT terms.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::cargo::output;

/// Substrings by which the names of licence files are recognised.
const NAMES: [&str; 4] = ["licen", "copying", "copyright", "notice"];

const LICENCE_FOLDER: &str = "LICENSES";

/// A library: name and version, licence, and repository.
type Library = [String; 3];

/// Returns one text that lists libraries with their licences. `selection` has the Cargo arguments that select
/// the packages whose libraries are listed.
///
/// # Errors
/// Fails if a library's licence cannot be found.
pub fn collect(selection: &[&str]) -> Result<String, String> {
    let listing = [
        "tree",
        "--locked",
        "--offline",
        "--edges",
        "normal,no-proc-macro",
        "--prefix",
        "none",
        "--no-dedupe",
        "--format",
        "{p}|{l}|{r}",
    ];
    let tree = output(&[&listing, selection].concat())?;
    let libraries = libraries(&tree);
    let sources = sources()?;
    let mut texts: BTreeMap<&Library, Vec<String>> = BTreeMap::new();
    for library in &libraries {
        texts.insert(library, texts_in(&folder(&sources, &library[0])?)?);
    }
    let mut out =
        format!("Quorate contains Rust's standard library and {} other libraries:\n\n", libraries.len());
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (library, own) in &texts {
        let [name, licence, repository] = library;
        out += &format!("  {name}: {licence}\n");
        let related = || texts.iter().find(|(other, texts)| other[2] == *repository && !texts.is_empty());
        let own = if own.is_empty() { related().map(|(_, texts)| texts) } else { Some(own) };
        let own = own.cloned().or_else(|| standard_terms(licence, repository).map(|text| vec![text]));
        let own = own.ok_or_else(|| format!("{name} comes without the text of its licence, {licence}"))?;
        own.into_iter().for_each(|text| groups.entry(text).or_default().push(name));
    }
    for (text, names) in groups {
        out += &format!("\n{}\n{}\n\n{text}\n", "=".repeat(80), names.join(", "));
    }
    Ok(out)
}

/// Returns the standard MIT terms, or `None` if `licence` is not MIT. This is the fallback for a library
/// without a licence file. The copyright line names the authors of `repository`.
fn standard_terms(licence: &str, repository: &str) -> Option<String> {
    let ours = include_str!("../../../LICENSE-MIT");
    let terms = &ours[ours.find("Permission is hereby granted").filter(|_| licence == "MIT")?..];
    Some(format!("Copyright the authors of {repository}\n\n{}", terms.trim_end()))
}

/// Parses the lines of `cargo tree`, and skips our own crates, which it prints with a path.
fn libraries(tree: &str) -> Vec<Library> {
    let lines = tree.lines().filter(|line| !line.contains(" (/"));
    let fields =
        lines.filter_map(|line| line.split('|').map(str::to_owned).collect::<Vec<_>>().try_into().ok());
    let mut libraries: Vec<Library> = fields.collect();
    libraries.sort();
    libraries.dedup();
    libraries
}

/// Returns the folders in which Cargo unpacks sources, one for each registry.
fn sources() -> Result<Vec<PathBuf>, String> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cargo")));
    let folder = home.ok_or("neither CARGO_HOME nor HOME is set")?.join("registry/src");
    let entries =
        fs::read_dir(&folder).map_err(|error| format!("cannot read {}: {error}", folder.display()))?;
    Ok(entries.flatten().map(|entry| entry.path()).collect())
}

/// Returns the folder with a library's sources. `library` has the form `tokio v1.2.3`.
fn folder(sources: &[PathBuf], library: &str) -> Result<PathBuf, String> {
    let name = library.replace(" v", "-");
    let found = sources.iter().map(|registry| registry.join(&name)).find(|path| path.is_dir());
    found.ok_or_else(|| format!("Cargo has no sources of {library}: run `cargo fetch`"))
}

/// Returns the licence texts in a library's folder, and in its subfolder `LICENSES`, where the REUSE
/// specification puts them.
fn texts_in(folder: &Path) -> Result<Vec<String>, String> {
    let failed = |error| format!("cannot read {}: {error}", folder.display());
    let is_licence_folder = folder.ends_with(LICENCE_FOLDER);
    let mut texts = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        if path.is_dir() && path.ends_with(LICENCE_FOLDER) {
            texts.extend(texts_in(&path)?);
        } else if path.is_file() && (is_licence_folder || NAMES.iter().any(|part| name.contains(part))) {
            let text = fs::read(&path).map_err(failed)?;
            let lines = String::from_utf8_lossy(&text).replace("\r\n", "\n");
            texts.push(lines.trim_matches('\n').to_owned());
        }
    }
    texts.sort();
    Ok(texts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tree_names_libraries_once_and_our_crates_not_at_all() {
        let tree = "quorate v0.1.0 (/a/store/quorate)|MIT|\nb v1.0.0|ISC|https://example.org/b\n\
                    a v2.0.0|MIT|\nb v1.0.0|ISC|https://example.org/b\n";
        let found = libraries(tree);
        let names: Vec<&str> = found.iter().map(|[name, ..]| name.as_str()).collect();
        assert_eq!(names, ["a v2.0.0", "b v1.0.0"]);
    }

    #[test]
    fn every_library_of_the_binary_has_a_licence() {
        let text = collect(&["--package", "quorate"]).expect("texts");
        assert!(text.contains("\n  tokio v") && text.contains("Permission is hereby granted"));
    }
}
