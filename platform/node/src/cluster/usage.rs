//! Measures what this member's replicas and volumes use. It neither locks nor wakes a replica.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_group::cluster::report::Usage;
use quorate_kv::levels;

use super::Cluster;

impl Cluster {
    pub(super) fn measure_usage(&self) -> Usage {
        if self.node.level.get() < levels::BALANCING {
            return Usage::default();
        }
        let config = &self.node.config;
        let mut usage = Usage {
            data_disk_id: disk_id(&config.data_dir).unwrap_or(0),
            files_disk_id: self.files_disks().iter().filter_map(|it| disk_id(it)).fold(0, u64::wrapping_add),
            bytes: self.volumes().map(|access| access.volumes.bytes_by_volume()).unwrap_or_default(),
            ..Usage::default()
        };
        for replica in self.replicas() {
            usage.bytes.insert(replica.id, allocated_bytes(&replica.files.directory));
            usage.load.extend(Some((replica.id, replica.meter.load())).filter(|(_, load)| *load > 0));
        }
        usage
    }
}

fn allocated_bytes(folder: &Path) -> u64 {
    let files = fs::read_dir(folder).into_iter().flatten().filter_map(|file| file.ok()?.metadata().ok());
    files.map(|file| file.blocks() * 512).sum()
}

/// Identifies the file system of `path`, or of its nearest ancestor that exists, among those of all machines.
/// The file system's own id would not do: machines that are made from one image have the same.
fn disk_id(path: &Path) -> Option<u64> {
    let device = quorate_disks::device(path)?;
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(u128::from_str_radix(&boot_id.trim().replace('-', ""), 16).ok()? as u64 ^ device)
}
