//! Generates test records from this machine's own files. Their paths give realistic keys of uneven length, in
//! arbitrary order.

use std::fs;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use quorate_checker::digest;

/// The prefix of every test record's key.
pub const PREFIX: &[u8] = b"file:";

/// Maximum number of bytes hashed per file. The limit keeps tests from spending their time on reading large
/// files.
const HASHED_BYTES: u64 = 1 << 20;

/// A key and its value.
pub type Record = (Vec<u8>, Vec<u8>);

/// Returns up to `wanted` records, one for each path below `root`. The key contains the path, and the value
/// describes what is there: a file's size and hash, a link's target, or just `directory`.
pub fn below(root: &Path, wanted: usize) -> Vec<Record> {
    let mut records = Vec::with_capacity(wanted);
    let mut directories = vec![root.to_path_buf()];
    while let Some(directory) = directories.pop() {
        let Ok(listing) = fs::read_dir(&directory) else { continue };
        for entry in listing.flatten() {
            if records.len() == wanted {
                return records;
            }
            let Ok(kind) = entry.file_type() else { continue };
            if kind.is_dir() {
                directories.push(entry.path());
            }
            records.push(record(&entry.path(), kind));
        }
    }
    records
}

fn record(path: &PathBuf, kind: fs::FileType) -> Record {
    let key = [PREFIX, path.as_os_str().as_bytes()].concat();
    let value = if kind.is_file() {
        let size = fs::metadata(path).map_or(0, |metadata| metadata.len());
        format!("file {size} {:016x}", digest(&head(path)))
    } else if kind.is_symlink() {
        let target = fs::read_link(path).unwrap_or_default();
        format!("link {}", target.display())
    } else {
        "directory".to_owned()
    };
    (key, value.into_bytes())
}

fn head(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Ok(file) = fs::File::open(path) {
        // An unreadable file counts as empty; its path is still unique.
        let _ = file.take(HASHED_BYTES).read_to_end(&mut bytes);
    }
    bytes
}
