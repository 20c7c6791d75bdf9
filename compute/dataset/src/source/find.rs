//! Finds the files that an input's pattern matches, and their format.

use std::ffi::OsStr;
use std::io::Read;
use std::path::{Path, PathBuf};

use datafusion::error::Result;
use quorate_filesystem::{File, Match, Matches, concurrently, find};
use quorate_reader::{FileEncoding, Format, Options};

use crate::error::unreadable;
use crate::source::inputs::Inputs;
use crate::source::table_log;

/// The files of an input.
#[derive(Clone, Default)]
pub struct Files {
    pub paths: Vec<PathBuf>,
    pub left_out: Vec<PathBuf>,
    /// The leading components of the pattern, before the first one that has a wildcard.
    pub root: PathBuf,
}

/// The kind of a file, according to its name.
#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Format(Format),
    /// A `.tsv` file: a tab-separated table, which queries can also read as lines.
    Tabs,
    Unknown,
}

impl Kind {
    /// Returns the kind of a file by its extension, ignoring a compression suffix.
    fn of(path: &Path) -> Self {
        match path.extension().and_then(OsStr::to_str).unwrap_or_default().to_ascii_lowercase().as_str() {
            "csv" => Kind::Format(Format::Csv),
            "json" | "jsonl" | "ndjson" => Kind::Format(Format::Json),
            "parquet" => Kind::Format(Format::Parquet),
            "tsv" => Kind::Tabs,
            "gz" | "bz2" | "xz" | "zst" | "zstd" => Kind::of(&path.with_extension("")),
            _ => Kind::Unknown,
        }
    }
}

/// Finds the files of a table, and their format. Unless `options` names a format, the least deeply nested
/// files determine it. A deeper file of another format is refused.
pub fn table(inputs: &Inputs, pattern: &str, options: &Options) -> Result<(Files, Kind)> {
    let found = find(pattern).map_err(unreadable)?;
    let kind = |file: &Match| match (Kind::of(&file.path), Kind::of(Path::new(pattern))) {
        (Kind::Unknown, Kind::Format(of_folder)) => Kind::Format(of_folder),
        (kind, _) => kind,
    };
    let has_parquet = found.files.iter().any(|file| kind(file) == Kind::Format(Format::Parquet));
    if has_parquet && !options.ignores_table_log {
        table_log::check(&found).map_err(unreadable)?;
    }
    let top = found.files.iter().map(|file| file.depth).min().unwrap_or_default();
    let mut kinds: Vec<Kind> = options.format.map(Kind::Format).into_iter().collect();
    let is_named = found.files.iter().any(|file| kinds.contains(&kind(file)));
    let is_table = |file: &Match| options.format.is_none() && Kind::of(&file.path) != Kind::Unknown;
    for file in
        found.files.iter().filter(|file| file.depth == 0 || file.depth == top && !is_named || is_table(file))
    {
        if !kinds.contains(&kind(file)) {
            kinds.push(kind(file));
        }
    }
    let kind = match kinds[..] {
        _ if found.files.iter().any(|file| !kinds.contains(&kind(file))) => None,
        _ if let Some(format) = options.format => Some(Kind::Format(format)),
        [kind] => Some(kind),
        [Kind::Tabs, Kind::Unknown] | [Kind::Unknown, Kind::Tabs] => Some(Kind::Unknown),
        _ => None,
    };
    let kind = kind.ok_or_else(|| unreadable(several_formats(pattern, &found)))?;
    let mut files = readable(inputs, found.clone())?;
    if kind == Kind::Unknown && is_parquet(&files.paths[0]) {
        return Ok((files, Kind::Format(Format::Parquet)));
    }
    if matches!(kind, Kind::Unknown | Kind::Format(Format::Text)) {
        files = without_binary(inputs, found)?;
    }
    Ok((files, kind))
}

/// Finds the files that match `pattern`, to be read as lines of text.
pub fn text(inputs: &Inputs, pattern: &str) -> Result<Files> {
    without_binary(inputs, find(pattern).map_err(unreadable)?)
}

/// Skips the pictures that are stored in subfolders with text documents. Refuses other binary files there.
fn without_binary(inputs: &Inputs, mut found: Matches) -> Result<Files> {
    found.skip_pictures();
    let check = |Match { path, depth }: &Match| match *depth > 0 && FileEncoding::is_binary(path) {
        true => Err(format!("{} is not text: remove it, or name the files with a pattern", path.display())),
        false => Ok(()),
    };
    concurrently(&found.files, check).map_err(unreadable)?;
    readable(inputs, found)
}

fn readable(inputs: &Inputs, found: Matches) -> Result<Files> {
    let regular = |Match { path, .. }: &Match| {
        inputs.regular(path).map_err(|error| unreadable(format!("cannot read {}: {error}", path.display())))
    };
    Ok(Files {
        paths: found.files.iter().map(regular).collect::<Result<_>>()?,
        left_out: found.skipped,
        root: found.root,
    })
}

/// Returns true if a file starts with `PAR1` and the first byte of a Parquet page header.
fn is_parquet(path: &Path) -> bool {
    let mut head = [0; 5];
    File::open_range(path, 0..5).and_then(|mut file| file.read_exact(&mut head)).is_ok()
        && head == *b"PAR1\x15"
}

/// Returns the error message for files of several formats, which suggests a pattern that would work.
fn several_formats(pattern: &str, found: &Matches) -> String {
    let known =
        found.files.iter().find(|file| Kind::of(&file.path) != Kind::Unknown).unwrap_or(&found.files[0]);
    let other =
        found.files.iter().find(|file| Kind::of(&file.path) != Kind::of(&known.path)).unwrap_or(known);
    let mut alike = found.files.iter().filter(|file| Kind::of(&file.path) == Kind::of(&known.path));
    let is_flat = alike.all(|file| file.path.parent() == Some(&found.root));
    let names = format!(
        "{}*.{}",
        if is_flat { "" } else { "**/" },
        known.path.extension().unwrap_or_default().display()
    );
    format!(
        "{pattern} has files of several formats, {} and {}: name those of one, such as {}",
        known.path.display(),
        other.path.display(),
        found.root.join(names).display()
    )
}
