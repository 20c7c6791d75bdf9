//! Which objects a pattern means: those that it would mean if they were files on a disk.
//!
//! Only the folders that a pattern can lead through are listed, each with a request of its own.

use std::io;

use glob::Pattern;
use object_store::path::Path as Key;

use crate::names::{Found, is_hidden, match_options};
use crate::s3::location::{Listing, Location};
use crate::s3::publish::{STARTED, SUCCESS};

/// Any number of folders.
const RECURSIVE: &str = "**";

/// What exists under the very name of a pattern is meant, whatever characters it has. `is_folder` says that the pattern ends with a
/// slash, and so matches no file itself.
pub fn matching(pattern: &Location, is_folder: bool) -> io::Result<Found> {
    let listing = pattern.list()?;
    if !is_folder && !pattern.is_root() && pattern.is_object()? {
        return Ok(Found { files: vec![pattern.path()], has_folders: false });
    }
    let mut found = Found { files: vec![], has_folders: !listing.folders.is_empty() };
    if found.has_folders || !listing.files.is_empty() || !has_wildcard(pattern.key.as_ref()) {
        add(&mut found, pattern, &listing, is_visible)?;
        return Ok(found);
    }
    Pattern::new(pattern.key.as_ref()).map_err(io::Error::other)?;
    let mut parts: Vec<&str> = pattern.key.as_ref().split('/').collect();
    let is_folder = is_folder || parts.last() == Some(&RECURSIVE);
    if parts.last() == Some(&RECURSIVE) {
        // At the end it means all folders below.
        parts.push("*");
    }
    let mut open = vec![(pattern.with_key(Key::ROOT), &parts[..])];
    while let Some((folder, parts)) = open.pop() {
        match parts {
            [] => add(&mut found, &folder, &folder.list()?, is_visible)?,
            [name, rest @ ..] if !has_wildcard(name) && !rest.is_empty() => {
                open.push((folder.join(name)?, rest))
            }
            [RECURSIVE, rest @ ..] => {
                let below = folder.list()?.folders.into_iter().filter(|below| !below.name().starts_with('.'));
                open.extend(below.map(|below| (below, parts)));
                open.push((folder, rest));
            }
            [name, rest @ ..] => {
                let (name, listing) = (Pattern::new(name).map_err(io::Error::other)?, folder.list()?);
                let is_match = |other: &str| other != SUCCESS && name.matches_with(other, match_options());
                if rest.is_empty() && !is_folder {
                    add(&mut found, &folder, &listing, is_match)?;
                }
                let below = listing.folders.into_iter().filter(|below| is_match(below.name()));
                open.extend(below.map(|below| (below, rest)));
            }
        }
    }
    Ok(found)
}

fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

fn is_visible(name: &str) -> bool {
    !is_hidden(name.as_bytes())
}

/// Adds some files of a folder, unless it is an output that is still being copied.
fn add(
    found: &mut Found,
    folder: &Location,
    listing: &Listing,
    is_wanted: impl Fn(&str) -> bool,
) -> io::Result<()> {
    let has = |name: &str| listing.files.iter().any(|file| file.name() == name);
    let wanted: Vec<_> =
        listing.files.iter().filter(|file| is_wanted(file.name())).map(Location::path).collect();
    if !wanted.is_empty() && has(STARTED) && !has(SUCCESS) {
        let folder = folder.path();
        return Err(io::Error::other(format!(
            "{} is an output that is not complete: it has {STARTED} and no {SUCCESS}",
            folder.display()
        )));
    }
    found.files.extend(wanted);
    Ok(())
}
