//! Outputs that a library writes in place, as DataFusion does for `COPY` and `INSERT`. The library is given a
//! path in a hidden folder instead, so that a failure leaves nothing.
//!
//! A file or a new folder appears as [`publish`] says. Files for an existing folder are moved one by one
//! after all are complete, and are removed again if a move fails.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::s3::{self, Location};
use crate::{
    create_private_folder, disk, hidden_beside, is_in_bucket, publish, publish_file, remove_folder,
    unique_name,
};

/// The hidden folder for an output. Dropping this value removes it.
pub struct Staged {
    partial: PathBuf,
    /// The output's name, which the library also uses within `partial`: its extension may tell the format.
    name: String,
    output: PathBuf,
    is_existing_folder: bool,
    is_kept: bool,
}

impl Staged {
    pub fn new(output: &Path) -> io::Result<Self> {
        let is_existing_folder = match Location::of(output)? {
            Some(location) => location.is_root() || location.is_folder()?,
            None => output.is_dir(),
        };
        let name = output.file_name().unwrap_or_default().to_string_lossy().into_owned();
        // An existing folder may be a mount point, or have a parent that cannot be written.
        let place = if is_existing_folder { output.join("new") } else { output.to_owned() };
        let partial = hidden_beside(&place, &format!("partial-{:.16}", unique_name()))?;
        create_private_folder(&partial)?;
        // The prefix keeps the name apart from those that `publish` uses.
        let name = format!("new-{name}");
        Ok(Staged { partial, name, output: output.to_owned(), is_existing_folder, is_kept: false })
    }

    /// Returns the path at which the library is to write a file or a folder.
    pub fn path(&self) -> PathBuf {
        self.partial.join(&self.name)
    }

    /// Moves what was written to the output. A file replaces another one only if `may_replace` is true.
    pub fn publish(mut self, may_replace: bool) -> io::Result<()> {
        let published = self.move_files(may_replace);
        // In a bucket, a rename may still take effect after its request has failed.
        self.is_kept = is_in_bucket(&self.output)
            && published.as_ref().is_err_and(|error| error.kind() != ErrorKind::AlreadyExists);
        published
    }

    fn move_files(&self, may_replace: bool) -> io::Result<()> {
        let path = self.path();
        let is_file = Location::of(&path)?.map_or(Ok(path.is_file()), |location| location.is_object())?;
        if is_file {
            sync(&path)?;
            return match may_replace {
                true => replace(&path, &self.output),
                false => publish_file(&self.partial, &self.name, &self.output),
            };
        }
        let names = files_below(&path)?;
        names.iter().try_for_each(|name| sync(&path.join(name)))?;
        if !self.is_existing_folder {
            let names = Vec::from_iter(names.into_iter().map(|name| (format!("{}/{name}", self.name), name)));
            return publish(&self.partial, &names, &self.output);
        }
        // DataFusion gives each file a random name.
        for (at, name) in names.iter().enumerate() {
            if let Err(error) = replace(&path.join(name), &self.output.join(name)) {
                names[..=at].iter().for_each(|name| _ = remove_file(&self.output.join(name)));
                return Err(error);
            }
        }
        Ok(())
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if !self.is_kept {
            // If this fails, only a hidden folder is left behind.
            let _ = remove_folder(&self.partial);
        }
    }
}

fn sync(path: &Path) -> io::Result<()> {
    if is_in_bucket(path) { Ok(()) } else { fs::File::open(path)?.sync_all() }
}

fn replace(from: &Path, to: &Path) -> io::Result<()> {
    if let Some((from, to)) = Location::of(from)?.zip(Location::of(to)?) {
        return s3::copy(&from, &to);
    }
    fs::create_dir_all(disk::parent(to))?;
    fs::rename(from, to)?;
    sync(disk::parent(to))
}

fn remove_file(path: &Path) -> io::Result<()> {
    Location::of(path)?.map_or_else(|| fs::remove_file(path), |location| location.remove())
}

/// Returns the relative paths of all files below a folder, which need not exist.
fn files_below(folder: &Path) -> io::Result<Vec<String>> {
    let (files, folders): (Vec<PathBuf>, Vec<PathBuf>) = match Location::of(folder)? {
        Some(location) => {
            let listing = location.list()?;
            let paths = |all: &[Location]| all.iter().map(Location::path).collect();
            (paths(&listing.files), paths(&listing.folders))
        }
        None if !folder.try_exists()? => return Ok(vec![]),
        None => {
            let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
            paths.collect::<io::Result<Vec<_>>>()?.into_iter().partition(|path| !path.is_dir())
        }
    };
    let name = |path: &PathBuf| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut names = Vec::from_iter(files.iter().map(name));
    for folder in &folders {
        names.extend(files_below(folder)?.iter().map(|below| format!("{}/{below}", name(folder))));
    }
    Ok(names)
}
