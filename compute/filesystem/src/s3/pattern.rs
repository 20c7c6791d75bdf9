//! Matches a pattern against S3 objects, as if they were files on a disk.
//!
//! Only the folders that could contain a match are listed, each with a request of its own.

use std::io::{self, ErrorKind};

use glob::Pattern;
use object_store::path::Path as Key;

use crate::blocking::concurrently;
use crate::matches::{Match, Matches};
use crate::names::{has_no_data, has_wildcard, is_visible, match_options};
use crate::s3::list::Listing;
use crate::s3::location::Location;
use crate::s3::publish::{STARTED, SUCCESS};

/// The wildcard for any number of folders.
const RECURSIVE: &str = "**";

/// Returns the objects that match a pattern. If the pattern itself names an existing object or folder, it is
/// taken literally. `is_folder` means that the pattern ends with a slash, so that it can match only folders.
pub fn matching(pattern: &Location, is_folder: bool) -> io::Result<Matches> {
    let mut found = Matches::default();
    // List first, because a failed HEAD request has no body to explain the error. A denied listing is
    // tolerated if the pattern names an object: reading an object needs no permission to list.
    let listing = match pattern.list() {
        Err(error) if error.kind() != ErrorKind::PermissionDenied || pattern.head().is_err() => {
            return Err(error);
        }
        listing => listing,
    };
    if !is_folder && !pattern.is_root() && pattern.is_object()? {
        found.files.push(Match { path: pattern.path(), depth: 0 });
        return Ok(found);
    }
    let listing = listing?;
    if !listing.folders.is_empty() || !listing.files.is_empty() || !has_wildcard(pattern.key.as_ref()) {
        add_folder(&mut found, pattern, listing, 0)?;
        return Ok(found);
    }
    Pattern::new(pattern.key.as_ref()).map_err(io::Error::other)?;
    let mut parts: Vec<&str> = pattern.key.as_ref().split('/').collect();
    let is_folder = is_folder || parts.last() == Some(&RECURSIVE);
    if parts.last() == Some(&RECURSIVE) {
        // At the end of a pattern, `**` means all folders below.
        parts.push("*");
    }
    let mut open = vec![(pattern.with_key(Key::ROOT), &parts[..])];
    while let Some((folder, parts)) = open.pop() {
        match parts {
            [] => add_folder(&mut found, &folder, folder.list()?, 0)?,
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
                let is_match = |other: &str| name.matches_with(other, match_options());
                if rest.is_empty() && !is_folder {
                    add_files(&mut found, &folder, &listing, 0, is_match)?;
                }
                let can_match = |other: &str| other.ends_with('/') || rest.is_empty() && !is_folder;
                check_usable(&folder, &listing, |other| {
                    can_match(other) && is_match(other.trim_end_matches('/'))
                })?;
                let below = listing.folders.into_iter().filter(|below| is_match(below.name()));
                open.extend(below.map(|below| (below, rest)));
            }
        }
    }
    Ok(found)
}

/// Fails if a wanted key cannot be read, because it is not a valid path.
fn check_usable(folder: &Location, listing: &Listing, is_wanted: impl Fn(&str) -> bool) -> io::Result<()> {
    let Some(name) = listing.unusable.iter().find(|name| is_wanted(name)) else { return Ok(()) };
    Err(io::Error::other(format!(
        "{}/{} is not a valid path: rename it, or leave it out with a pattern such as a*.csv",
        folder.path().display(),
        name.escape_debug()
    )))
}

/// Adds the files of a folder and of all its subfolders, except hidden ones.
fn add_folder(found: &mut Matches, folder: &Location, listing: Listing, depth: usize) -> io::Result<()> {
    add_files(found, folder, &listing, depth, |name| is_visible(name, false))?;
    check_usable(folder, &listing, |name| !has_no_data(name.trim_end_matches('/')))?;
    let Listing { files, mut folders, .. } = listing;
    found.hidden.extend(files.iter().filter(|file| !is_visible(file.name(), false)).map(Location::path));
    found.hidden.extend(folders.extract_if(.., |below| !is_visible(below.name(), true)).map(|it| it.path()));
    let listings = concurrently(&folders, Location::list)?;
    folders.iter().zip(listings).try_for_each(|(below, listing)| add_folder(found, below, listing, depth + 1))
}

/// Adds each file of a folder if `is_wanted` accepts its name. Fails if any file is wanted but the folder
/// holds a job's output that is not yet completely published.
fn add_files(
    found: &mut Matches,
    folder: &Location,
    listing: &Listing,
    depth: usize,
    is_wanted: impl Fn(&str) -> bool,
) -> io::Result<()> {
    let has = |name: &str| listing.files.iter().any(|file| file.name() == name);
    let wanted: Vec<_> = listing
        .files
        .iter()
        .filter(|file| is_wanted(file.name()))
        .map(|file| Match { path: file.path(), depth })
        .collect();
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
