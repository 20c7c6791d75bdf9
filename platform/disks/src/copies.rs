//! The copies of the folders' labels, which the data directory keeps.
//!
//! The first folder's copy is the file `files-label`, and that of any other is `files-label-ID`. A copy also
//! has the path at which its folder was last used. That tells a disk that is not mounted from a new one. The
//! copy of a folder that is left out stays, so that the folder can come back.

use std::io;
use std::path::Path;

use quorate_volumes::folder::Label;
use quorate_wal::{Disk, RealDisk};

pub const FIRST: &str = "files-label";

#[derive(Clone, Debug)]
pub struct LabelCopy {
    pub file: String,
    pub label: Label,
    /// `None` in a copy that release 0.4 has written.
    pub path: Option<String>,
}

/// Returns a folder's path in the form in which a copy has it.
pub fn spelling(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
    path.components().as_path().to_string_lossy().replace('\n', " ")
}

/// Reads the copies that belong to `member`, ordered by the names of their files.
pub fn read(data_dir: &Path, member: u64) -> io::Result<Vec<LabelCopy>> {
    let data = match RealDisk::unlocked(data_dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        data => data?,
    };
    let mut files = data.list()?;
    // A name with a dot is that of a temporary file.
    files.retain(|file| file.starts_with(FIRST) && !file.contains('.'));
    files.sort_unstable();
    let mut copies = Vec::new();
    for file in files {
        let Some(text) = data.read_whole(&file)? else { continue };
        // A damaged copy still shows that this member has had a folder.
        let label = Label::parse(&text).unwrap_or(Label { member, ..Label::default() });
        let path =
            String::from_utf8_lossy(&text).lines().find_map(|it| it.strip_prefix("path ")).map(String::from);
        copies.extend((label.member == member).then_some(LabelCopy { file, label, path }));
    }
    Ok(copies)
}

pub fn write(data_dir: &Path, file: &str, label: &Label, path: &Path) -> io::Result<()> {
    let text = format!("{}path {}\n", label.to_text(), spelling(path));
    RealDisk::unlocked(data_dir)?.replace_whole(file, text.as_bytes())
}

/// Saves the copy in `file` under another name and without its path, before a new folder takes that path.
/// The old folder may only be unmounted, and can then still come back.
pub fn retire(data_dir: &Path, member: u64, file: &str, nonce: u64) -> io::Result<()> {
    let Some(copy) = read(data_dir, member)?.into_iter().find(|copy| copy.file == file) else {
        return Ok(());
    };
    let name = format!("{FIRST}-{nonce:x}-replaced");
    RealDisk::unlocked(data_dir)?.replace_whole(&name, copy.label.to_text().as_bytes())
}

pub fn remove(data_dir: &Path, file: &str) -> io::Result<()> {
    if !data_dir.join(file).try_exists()? {
        return Ok(());
    }
    let data = RealDisk::unlocked(data_dir)?;
    data.remove(file).and_then(|()| data.sync_dir())
}

/// Returns the copy of the folder that has this label, or else that of the folder which was last at `path`.
pub fn find<'a>(copies: &'a [LabelCopy], label: Option<Label>, path: &Path) -> Option<&'a LabelCopy> {
    let path = Some(spelling(path));
    let by_id = label.and_then(|label| copies.iter().find(|copy| copy.label.folder == label.folder));
    by_id.or_else(|| copies.iter().find(|copy| copy.path == path))
}
