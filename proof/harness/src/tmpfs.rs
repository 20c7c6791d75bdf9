//! A small disk that can be filled: a tmpfs, which only root can mount.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

const FILLER: &str = "filler";

/// A mounted tmpfs; unmounted when dropped.
#[derive(Debug)]
pub struct Tmpfs {
    at: PathBuf,
}

impl Tmpfs {
    /// Mounts a tmpfs of this size. Returns `None` if this process may not mount.
    pub fn mount(at: &Path, bytes: u64) -> Option<Tmpfs> {
        Self::mount_as("tmpfs", at, &format!("size={bytes},mode=0700"))
    }

    /// Mounts a ramfs, which unlike a tmpfs has no size limit and cannot punch holes.
    pub fn mount_ramfs(at: &Path) -> Option<Tmpfs> {
        Self::mount_as("ramfs", at, "mode=0700")
    }

    fn mount_as(kind: &str, at: &Path, options: &str) -> Option<Tmpfs> {
        fs::create_dir_all(at).expect("a directory");
        let mut command = Command::new("mount");
        command.args(["-t", kind, "-o", options, kind]).arg(at);
        let done = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
        if !done.is_ok_and(|status| status.success()) {
            crate::skip(&format!("this process may not mount a {kind}"));
            return None;
        }
        Some(Tmpfs { at: at.to_owned() })
    }

    pub fn resize(&self, bytes: u64) {
        let done =
            Command::new("mount").args(["-o", &format!("remount,size={bytes}")]).arg(&self.at).status();
        assert!(done.is_ok_and(|status| status.success()), "it cannot be resized");
    }

    /// Fills the disk completely.
    pub fn fill(&self) {
        fill(&self.at, 0);
    }

    /// Frees the space that `fill` has taken.
    pub fn free(&self) {
        free(&self.at);
    }
}

/// Fills the file system that is mounted at this path, except for `left_bytes`.
pub fn fill(at: &Path, left_bytes: u64) {
    let file = fs::File::create(at.join(FILLER)).expect("one more file");
    let mut length = 0;
    // An attempt can fail because other processes write at the same time.
    for _ in 0..1_000 {
        let excess = statvfs(at).map_or(0, |disk| disk.f_bavail * disk.f_frsize).saturating_sub(left_bytes);
        if excess == 0 {
            return;
        }
        match fallocate(&file, FallocateFlags::empty(), length, excess) {
            Ok(()) => length += excess,
            Err(_) => std::thread::yield_now(),
        }
    }
}

/// Frees the space that [`fill`] has taken.
pub fn free(at: &Path) {
    // Truncate the file first. A child process that another thread has forked may still hold the file open,
    // and then removing it would not free its space.
    let _ = fs::File::options().write(true).truncate(true).open(at.join(FILLER));
    let _ = fs::remove_file(at.join(FILLER));
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // Unmount lazily, since a killed process may still have files open.
        let _ = Command::new("umount").arg("-l").arg(&self.at).status();
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_full_disk_takes_no_byte_until_it_is_freed() {
        let home = tempfile::tempdir().expect("a directory");
        let Some(disk) = Tmpfs::mount(&home.path().join("small"), 1 << 20) else {
            return;
        };
        let written = || {
            let mut file = fs::File::create(home.path().join("small/file"))?;
            file.write_all(&[1; 100])?;
            file.sync_all()
        };
        written().expect("there is room");
        disk.fill();
        fs::remove_file(home.path().join("small/file")).expect("it is there");
        disk.fill();
        written().expect_err("the disk is full");
        disk.free();
        written().expect("there is room again");
    }
}
