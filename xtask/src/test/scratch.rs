//! The directory for the tests' data. It is in memory if the machine has room there, and otherwise on the
//! disk. If `TMPDIR` is set, the directory is always created in `TMPDIR`.
//!
//! Memory is preferred because an fsync on a shared disk can take longer than an election timeout. No cluster
//! could then meet the tests' expectations, for example that no request fails.

use std::path::{Path, PathBuf};
use std::process::Command;

const MEMORY: &str = "/dev/shm";

/// The free space that `/dev/shm` must have for the tests' data to be placed there.
const NEEDED_BYTES: u64 = 8 << 30;

/// A new directory, which is removed on drop.
pub struct Scratch(PathBuf);

impl Scratch {
    /// Creates a directory for the tests' data.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn create() -> Result<Scratch, String> {
        let is_in_memory = std::env::var_os("TMPDIR").is_none() && is_suitable(&describe_mount(MEMORY));
        let parent = if is_in_memory { PathBuf::from(MEMORY) } else { std::env::temp_dir() };
        // Take the first name that is free. An existing directory belongs to another run, so it must not be
        // reused: this run would remove it at the end.
        for number in 0..10_000 {
            let path = parent.join(format!("quorate-tests-{number}"));
            match std::fs::create_dir(&path) {
                Ok(()) => return Ok(Scratch(path)),
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(format!("cannot create {}: {error}", path.display())),
            }
        }
        Err(format!("{} is full of directories quorate-tests-N: remove them", parent.display()))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            eprintln!("xtask: cannot remove {}: {error}", self.0.display());
        }
    }
}

/// Returns the type, the options and the free bytes of a mount point; an empty text if they are unknown.
fn describe_mount(path: &str) -> String {
    let flags = ["--noheadings", "--bytes", "--output", "FSTYPE,OPTIONS,AVAIL", path];
    let output = Command::new("findmnt").args(flags).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}

/// Returns true if `description` shows a tmpfs that has enough free space and is not mounted `noexec`. If
/// several file systems are mounted at the same path, only the last one counts.
fn is_suitable(description: &str) -> bool {
    let words: Vec<&str> = description.lines().last().unwrap_or_default().split_whitespace().collect();
    let ["tmpfs", options, free] = words[..] else { return false };
    !options.contains("noexec") && free.parse().is_ok_and(|free: u64| free >= NEEDED_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_needs_room_and_must_run_programs() {
        assert!(is_suitable("tmpfs  rw,nosuid 12884901888\n"));
        for mount in ["", "tmpfs rw 67108864", "tmpfs rw,noexec 12884901888", "ext4 rw 12884901888"] {
            assert!(!is_suitable(mount), "{mount}");
        }
    }

    #[test]
    fn each_run_has_a_directory_of_its_own_until_it_ends() {
        let first = Scratch::create().expect("a directory");
        let second = Scratch::create().expect("another directory");
        let path = first.path().to_owned();
        std::fs::write(path.join("data"), "x").expect("a file");
        drop(first);
        assert!(!path.join("data").exists() && second.path().is_dir());
    }
}
