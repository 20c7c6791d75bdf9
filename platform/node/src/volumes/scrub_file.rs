//! Stores the position of the background scrub in the file `scrub` of the data directory.
//!
//! The file is overwritten in place and never synced: if it is lost or torn, the only harm is that some
//! blocks are scrubbed earlier or later than planned.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use quorate_protocol::codec::{Reader, Writer};
use quorate_volumes::ScrubPosition;
use tokio::task::spawn_blocking;

const NAME: &str = "scrub";

pub async fn load(data_dir: &Path) -> Option<ScrubPosition> {
    let path = data_dir.join(NAME);
    let bytes = spawn_blocking(|| std::fs::read(path)).await.ok()?.ok()?;
    Reader::whole(bytes.into()).ok()
}

pub async fn save(data_dir: &Path, position: ScrubPosition) {
    let path = data_dir.join(NAME);
    let write = move || {
        // Every encoded scrub position has the same length, so the file need not be truncated.
        let mut file =
            std::fs::File::options().create(true).write(true).truncate(false).mode(0o600).open(path)?;
        file.write_all(&Writer::whole(&position))
    };
    if let Ok(Err(error)) = spawn_blocking(write).await {
        tracing::debug!("the position of the scrub is not saved: {error}");
    }
}

#[cfg(test)]
mod tests {
    use quorate_volumes::BlockId;

    use super::*;

    #[tokio::test]
    async fn the_last_position_is_read_again() {
        let folder = tempfile::tempdir().expect("a folder");
        assert_eq!(load(folder.path()).await, None);
        for turn in [u64::MAX, 1] {
            let position = ScrubPosition { turn, next: BlockId::first_of(3) };
            save(folder.path(), position).await;
            assert_eq!(load(folder.path()).await, Some(position));
        }
    }
}
