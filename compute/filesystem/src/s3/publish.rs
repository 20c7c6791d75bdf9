//! Publishes a job's output: makes its finished files visible in a bucket, under their final names.
//!
//! | the server | steps | the output is complete |
//! |---|---|---|
//! | can rename folders, as Quorate can | the files are renamed into one folder, which is then renamed to the output with `If-None-Match: *` | as soon as any of it is visible |
//! | cannot rename folders | [`STARTED`] is created with `If-None-Match: *`, the files are copied, [`SUCCESS`] is written | when it has [`SUCCESS`] |
//!
//! Every step may be repeated, even by two processes at once, because a scheduler that has lost its
//! leadership may not know it yet and may publish alongside its successor. For the same reason a failed copy
//! is not undone: the other process might be about to declare the output complete.
//!
//! A server that does not know RenameObject may mistake the request for a PUT of an empty object, and
//! answer 200. So the status proves nothing, and support is probed by renaming a throwaway folder. A server
//! may ignore `If-None-Match` in the same way, and is then refused.

use std::io::{self, ErrorKind, Read};

use http::{Method, StatusCode};
use object_store::{ObjectStore, ObjectStoreExt, PutMode};

use crate::blocking::concurrently;
use crate::names::{COMPLETE, exists_already, unique_name};
use crate::s3::download::Download;
use crate::s3::location::Location;
use crate::s3::request::run;
use crate::s3::upload::Upload;

/// The object that reserves an output's name for one attempt at a job. It contains the name of the folder in
/// which that attempt has written its unpublished files.
pub const STARTED: &str = ".started";

/// The name of the object that marks an output folder as complete, as in Hadoop.
pub const SUCCESS: &str = "_SUCCESS";

/// The maximum number of objects that one rename of a folder moves. A larger output is copied instead.
const RENAMED_OBJECTS: usize = 10_000;

/// The size of the largest object that the server is asked to copy. A larger object is downloaded and
/// uploaded again, because the server would not answer the copy request in time, and S3 copies at most 5 GiB.
const SERVER_COPY_BYTES: u64 = 1 << 30;

/// The current name of a file, and its final name in the output.
type Names = (String, String);

pub fn publish(partial: &Location, names: &[Names], output: &Location) -> io::Result<()> {
    if (1..=RENAMED_OBJECTS).contains(&names.len()) && can_rename_folders(partial)? {
        by_renaming(partial, names, output)
    } else {
        by_copying(partial, names, output)
    }
}

/// Publishes one file as the output. If the server cannot rename, the file is copied after a check that the
/// name is free. A hidden reservation keeps other jobs from doing the same between these two steps.
pub fn publish_file(partial: &Location, name: &str, output: &Location) -> io::Result<()> {
    let file = partial.join(name)?;
    let done_before = || match file.head() {
        Err(gone) if gone.kind() == ErrorKind::NotFound => output.head().map(drop),
        Ok(file) if output.head().is_ok_and(|copy| copy.e_tag.is_some() && copy.e_tag == file.e_tag) => {
            Ok(())
        }
        Ok(_) => Err(exists_already()),
        Err(error) => Err(error),
    };
    if output.exists()? {
        return done_before();
    }
    if !can_rename_folders(partial)? {
        check_conditions(partial)?;
        let reservation = Location::of(&crate::hidden_beside(&output.path(), "partial-reserved")?)?;
        let reservation = reservation.ok_or_else(|| io::Error::other("it is not in a bucket"))?;
        reserve(&reservation, partial.name()).map_err(|error| {
            let holder = reservation.path();
            io::Error::new(
                error.kind(),
                format!("{error}, or a job has reserved it with {}", holder.display()),
            )
        })?;
        let copied =
            output.exists().and_then(|exists| if exists { done_before() } else { copy(&file, output) });
        let _ = reservation.remove_all();
        return copied;
    }
    match rename(&file, output, "")? {
        (status, _) if status.is_success() => Ok(()),
        (StatusCode::PRECONDITION_FAILED | StatusCode::NOT_FOUND, _) => done_before(),
        (status, text) => Err(output.server.refusal(status, &text)),
    }
}

fn can_rename_folders(partial: &Location) -> io::Result<bool> {
    let probe = partial.join(&format!("probe-{}", unique_name()))?;
    let (from, to) = (probe.join("from")?, probe.join("to")?);
    from.join("file")?.put(vec![])?;
    let (status, _) = rename(&from, &to, "/")?;
    let has_moved = to.join("file")?.is_object()?;
    if status.is_success() && !has_moved {
        // The server took the rename for a PUT, and created an object whose key ends with a slash.
        // `object_store` cannot name such a key, so delete the object with a request of our own.
        let (server, target) = (to.server, to.target() + "/");
        run(async move { server.send(Method::DELETE, &target, &[]).await })?;
    }
    Ok(has_moved)
}

/// Sends RenameObject, on condition that the new name is free. `suffix` is a slash for folders, and otherwise
/// empty.
fn rename(from: &Location, to: &Location, suffix: &str) -> io::Result<(StatusCode, String)> {
    let (server, source) = (from.server, from.target() + suffix);
    let target = format!("{}{suffix}?renameObject", to.target());
    run(async move {
        server.send(Method::PUT, &target, &[("x-amz-rename-source", &source), ("if-none-match", "*")]).await
    })
}

fn by_renaming(partial: &Location, names: &[Names], output: &Location) -> io::Result<()> {
    let complete = partial.join(COMPLETE)?;
    let renamed = concurrently(names, |(from, to)| {
        let to = complete.join(to)?;
        let (status, text) = rename(&partial.join(from)?, &to, "")?;
        // An earlier or concurrent attempt may have renamed the file already.
        if status.is_success() || to.is_object()? { Ok(()) } else { Err(to.server.refusal(status, &text)) }
    })
    .and_then(|_| match rename(&complete, output, "/")? {
        (status, _) if status.is_success() => Ok(()),
        (StatusCode::PRECONDITION_FAILED, _) => Err(exists_already()),
        (status, text) => Err(output.server.refusal(status, &text)),
    });
    match renamed {
        Err(_) if was_renamed(partial, names, output)? => Ok(()),
        renamed => renamed,
    }
}

/// Returns true if the rename to `output` has already happened. The rename may have happened despite an
/// error, if the answer was lost or another process was faster. Files move from `partial` to its subfolder
/// [`COMPLETE`] and then to `output`. The three folders are checked in that order, so that a concurrent move
/// cannot hide a file.
fn was_renamed(partial: &Location, names: &[Names], output: &Location) -> io::Result<bool> {
    let is_left = |it: &Location| names.iter().any(|(name, _)| name.split('/').next() == Some(it.name()));
    let listing = partial.list()?;
    let has_files = listing.files.iter().chain(&listing.folders).any(is_left);
    Ok(!has_files && !partial.join(COMPLETE)?.exists()? && output.exists()?)
}

fn by_copying(partial: &Location, names: &[Names], output: &Location) -> io::Result<()> {
    check_conditions(partial)?;
    reserve(output, partial.name())?;
    let success = output.join(SUCCESS)?;
    match concurrently(names, |(from, to)| copy(&partial.join(from)?, &output.join(to)?)) {
        Ok(_) => success.put(vec![]),
        // The copy failed because another process has completed the output and removed the source files.
        Err(_) if success.is_object()? => Ok(()),
        Err(error) => Err(io::Error::other(format!("{error}. It has no {SUCCESS}: remove what is there"))),
    }
}

/// Fails if the server ignores `If-None-Match`. Two jobs could then both get the reservation of an output.
fn check_conditions(partial: &Location) -> io::Result<()> {
    let probe = partial.join(&format!("probe-{}", unique_name()))?;
    probe.put(vec![])?;
    if create(&probe, "")? {
        return Err(io::Error::other(
            "the server ignores If-None-Match, so two jobs could mix their outputs",
        ));
    }
    Ok(())
}

/// Creates an object. Returns false if it exists already.
fn create(object: &Location, content: &str) -> io::Result<bool> {
    let content = content.to_owned().into();
    match object
        .request(|store, key| async move { store.put_opts(&key, content, PutMode::Create.into()).await })
    {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
        created => created.map(|_| true),
    }
}

/// Reserves an output for one `attempt` at a job. Only one attempt can get the reservation. If that attempt
/// calls this again, the call succeeds again.
fn reserve(output: &Location, attempt: &str) -> io::Result<()> {
    let started = output.join(STARTED)?;
    if !output.exists()? {
        create(&started, attempt)?;
    }
    let mut owner = vec![];
    match Download::open(started, 0..attempt.len() as u64 + 1, None)
        .and_then(|mut file| file.read_to_end(&mut owner))
    {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ if owner == attempt.as_bytes() => Ok(()),
        _ => Err(exists_already()),
    }
}

pub fn copy(from: &Location, to: &Location) -> io::Result<()> {
    let bytes = from.head()?.size;
    if bytes <= SERVER_COPY_BYTES {
        let target = to.key.clone();
        from.request(|store, key| async move { store.copy(&key, &target).await })?;
        // Check that the copy exists. A server can report a failure in the body of a 200 answer, and
        // `object_store` recognizes only some of these failures.
        return match to.head() {
            Ok(copy) if copy.size == bytes => Ok(()),
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Err(io::Error::other(format!("the server has not made the copy {}", to.path().display()))),
        };
    }
    let mut upload = Upload::new(to.clone());
    io::copy(&mut Download::open(from.clone(), 0..u64::MAX, None)?, &mut upload)?;
    upload.finish().map(drop)
}
