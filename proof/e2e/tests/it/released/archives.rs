//! Finds and unpacks the files of earlier releases, which are too large for the repository.
//!
//! They are in folders whose paths begin with `$QUORATE_RELEASED`, or else with `../shared/released` as seen
//! from the repository's root. Each release has its program, `quorate.xz`, and archives of data directories.
//!
//! | suffix of the path | content |
//! |---|---|
//! | none | one subdirectory for each release before 0.3, with data of each protocol |
//! | `-0.3` | release 0.3, with keys and objects |
//! | `-0.4`, `-0.5` | a [`Release`] with data of all services, and a backup of them |

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_harness::skip;

/// Returns the folder with this suffix. If it is absent, or a program that unpacks its files is, reports the
/// test as skipped and returns `None`. A file that the folder lacks fails the test that needs it.
pub fn folder(suffix: &str) -> Option<PathBuf> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository");
    let named = std::env::var_os("QUORATE_RELEASED").filter(|path| !path.is_empty());
    let root = repository.join(named.unwrap_or_else(|| "../shared/released".into()));
    // Taking the components drops a trailing slash.
    let mut path = root.components().as_path().as_os_str().to_owned();
    path.push(suffix);
    let path = PathBuf::from(path);
    if !path.try_exists().unwrap_or_else(|error| panic!("{}: {error}", path.display())) {
        skip("the files of earlier releases are absent: set QUORATE_RELEASED to their folder");
        return None;
    }
    let is_missing = |tool: &&str| Command::new(tool).arg("--version").output().is_err();
    if let Some(tool) = ["tar", "xz", "zstd"].into_iter().find(is_missing) {
        skip(&format!("{tool} is not installed"));
        return None;
    }
    Some(path)
}

/// A release that has left data of all its services, a backup, and `content.json`, which describes both.
pub struct Release {
    pub folder: PathBuf,
    /// Its highest level.
    pub level: u32,
    /// The number of members in its data directory.
    pub members: u16,
}

impl Release {
    pub fn v0_4() -> Option<Release> {
        Some(Release { folder: folder("-0.4")?, level: 6, members: 3 })
    }

    pub fn v0_5() -> Option<Release> {
        Some(Release { folder: folder("-0.5")?, level: 7, members: 5 })
    }

    /// Returns true if it has what 0.5 has added: queues, sharded caches, erasure coding and the trash.
    pub fn has_level_7(&self) -> bool {
        self.level >= 7
    }
}

/// Returns the directories of the releases before 0.3.
pub fn releases() -> Vec<PathBuf> {
    let Some(root) = folder("") else { return Vec::new() };
    let listed = std::fs::read_dir(&root).expect("a directory");
    let mut found: Vec<PathBuf> = listed.map(|entry| entry.expect("an entry").path()).collect();
    found.sort();
    assert!(!found.is_empty(), "{} is empty", root.display());
    found
}

pub fn program_of(release: &Path, directory: &Path) -> PathBuf {
    let program = directory.join("quorate");
    // A child process writes the file. If this process did, children that other tests fork meanwhile would
    // inherit the descriptor, and running the file would fail with ETXTBSY.
    let mut unpack = Command::new("sh");
    unpack
        .args(["-c", r#"xz -dc "$0" >"$1" && chmod +x "$1""#])
        .arg(release.join("quorate.xz"))
        .arg(&program);
    assert!(unpack.status().expect("sh").success(), "{unpack:?}");
    program
}

/// Unpacks the archive `NAME.tar.zst`. One that is named after a protocol has the data directories of three
/// members.
pub fn unpack(release: &Path, name: &str, into: &Path) {
    unpack_files(release, name, &[], into);
}

/// Unpacks these files of an archive, or all if none is given.
pub fn unpack_files(release: &Path, name: &str, files: &[&str], into: &Path) {
    let archive = release.join(format!("{name}.tar.zst"));
    let mut tar = Command::new("tar");
    tar.args(["--zstd", "-xf"]).arg(&archive).arg("-C").arg(into).args(files).stdin(Stdio::null());
    assert!(tar.status().expect("tar").success(), "{archive:?}");
}
