//! How `quorate mirror status` finds the mirror of this machine.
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

pub(super) fn usual_data_dirs() -> Vec<PathBuf> {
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
pub(super) fn find(data_dir: &Path) -> Option<SocketAddr> {
    let file = File::open(data_dir.join(ADDRESS_FILE)).ok()?;
    let address = io::read_to_string(&file).ok()?.trim().parse().ok()?;
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)).then_some(address)
}
