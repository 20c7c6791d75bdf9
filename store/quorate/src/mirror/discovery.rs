//! How `quorate mirror status` and `purge` find the mirror of this machine.
//!
//! A mirror writes the address of its first port to a file in its data directory, and locks that file while
//! it runs. An unlocked file is ignored, so a stale address never leads to another program that now has the
//! port.

use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The data directory of the systemd unit and of the DaemonSet.
const SERVICE_DATA_DIR: &str = "/var/cache/quorate-mirror";

const ADDRESS_FILE: &str = "mirror-address";

/// Returns the default of `--data-dir`.
pub(super) fn user_data_dir() -> Option<PathBuf> {
    let named = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(named.or_else(|| Some(std::env::home_dir()?.join(".cache")))?.join("quorate-mirror"))
}

fn usual_data_dirs() -> Vec<PathBuf> {
    user_data_dir().into_iter().chain([SERVICE_DATA_DIR.into()]).collect()
}

/// Writes the mirror's `address` to a locked file in `data_dir`. [`find`] returns that address until the
/// returned file is dropped.
pub(super) fn publish(data_dir: &Path, mut address: SocketAddr) -> io::Result<File> {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    // Replace the file instead of reusing it, because a reader may hold a lock on the old file.
    let path = data_dir.join(ADDRESS_FILE);
    let _ = fs::remove_file(&path);
    let mut file = File::create_new(&path)?;
    file.try_lock()?;
    writeln!(file, "{address}")?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    Ok(file)
}

/// Returns the address of the mirror that runs in this directory.
fn find(data_dir: &Path) -> Option<SocketAddr> {
    let file = File::open(data_dir.join(ADDRESS_FILE)).ok()?;
    let address = io::read_to_string(&file).ok()?.trim().parse().ok()?;
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)).then_some(address)
}

/// Returns the address of the mirror in `data_dir`, or else in one of the usual directories.
pub(super) fn discover(data_dir: Option<PathBuf>) -> Result<String, String> {
    let folders = data_dir.map_or_else(usual_data_dirs, |folder| vec![folder]);
    if let Some(address) = folders.iter().find_map(|folder| find(folder)) {
        return Ok(address.to_string());
    }
    let names: Vec<_> = folders.iter().map(|folder| folder.to_string_lossy()).collect();
    Err(format!("no running mirror was found in {}: name its port or its --data-dir", names.join(" or ")))
}
