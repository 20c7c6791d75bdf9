//! `quorate backup verify DIR`: reads every byte of the backups, and lists the objects and groups that a
//! restore would fail to recover.
//!
//! When all runs are verified, the whole pool is read first, so that a file which many runs share is read
//! once. With `--run`, only the files to which that run refers are read.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_api::proto::quorate as pb;
use quorate_cli::{bytes, counted};
use quorate_client::ClientError;
use serde_json::json;

use super::folder::Folder;
use super::pool::{Name, Pool};
use super::session::{Session, in_parallel, locked};
use super::{Group, Location, Result, damaged};

struct Check<'a> {
    session: &'a Session,
    folder: &'a Folder,
    pool: Pool,
    /// The pool's damaged files, once the whole pool has been read.
    damaged: Option<HashSet<Name>>,
    faults: AtomicU64,
    read: AtomicU64,
}

pub fn run(session: &Session, path: &Path, only: Option<&str>) -> Result<()> {
    let folder = &Folder::open(session, path)?;
    let chosen = folder.find(only.unwrap_or("latest"))?;
    // List the runs before reading the pool. That way, every file of a listed run is already in the pool when
    // the pool is read.
    let runs = if only.is_some() { vec![chosen] } else { folder.runs()? };
    let mut check =
        Check { session, folder, pool: Pool::of(folder), damaged: None, faults: 0.into(), read: 0.into() };
    if only.is_none() {
        check.damaged = Some(check.whole_pool()?);
    }
    for run in &runs {
        if let Err(error) = check.run(run) {
            check.fault(format_args!("run {run}: {error}"));
        }
    }
    session.clear();
    if let faults @ 1.. = check.faults.into_inner() {
        return Err(ClientError::Input(format!(
            "{} in {}; the next run replaces a damaged file in blobs if the cluster still has its data",
            counted(faults, "fault"),
            path.display()
        )));
    }
    let read = check.read.into_inner();
    let text =
        format!("Verified {}, {}: nothing is damaged\n", counted(runs.len() as u64, "run"), bytes(read));
    session.output.show(&json!({ "runs": runs, "bytes": read }), text)
}

impl Check<'_> {
    fn fault(&self, text: impl std::fmt::Display) {
        self.faults.fetch_add(1, Ordering::Relaxed);
        self.session.warn(text);
    }

    fn count(&self, size: u64) {
        self.read.fetch_add(size, Ordering::Relaxed);
        self.session.advance(size);
    }

    fn read_file(&self, name: Name, size: u64) -> Result<()> {
        self.pool.verify(name, size, |read| self.count(read))
    }

    /// Reads the pool, and returns its damaged files. A damaged file is a fault even if no run refers to it,
    /// because it shows that the disk or the store fails.
    fn whole_pool(&self) -> Result<HashSet<Name>> {
        self.session.begin("reading the objects".into(), None);
        let damaged = Mutex::new(HashSet::new());
        let read = |name| {
            if let Err(error) = self.pool.size(name).and_then(|size| self.read_file(name, size)) {
                self.fault(error);
                locked(&damaged).insert(name);
            }
            Ok(())
        };
        in_parallel(|submit| self.pool.for_each(0..=u8::MAX, submit), read)?;
        Ok(std::mem::take(&mut *locked(&damaged)))
    }

    fn run(&self, run: &str) -> Result<()> {
        for entry in self.folder.manifest(run)?.entries {
            let group = self.session.group(entry.group.as_ref())?;
            let subject = format!("run {run}, {group}");
            self.session.begin(format!("verifying {subject}"), None);
            if !entry.failure.is_empty() {
                self.session.warn(format_args!("{subject} was not saved whole: {}", entry.failure));
            }
            if entry.sha256.is_empty() {
                continue;
            }
            let file = group.file(&self.folder.run_dir(run));
            let checked = group.kind.verify(&file, &entry, &mut |size| self.count(size));
            let checked = checked.and_then(|()| self.contents(group, &subject, &file));
            if let Err(error) = checked {
                self.fault(format_args!("{subject}: {error}"));
            }
        }
        Ok(())
    }

    fn contents(&self, group: Group<'_>, subject: &str, file: &Location) -> Result<()> {
        let check = |(part, content): (String, pb::SavedContent)| {
            if let Err(error) = self.content(&content) {
                self.fault(format_args!("{subject}, {part}: {error}"));
            }
            Ok(())
        };
        let list = |submit: &mut dyn FnMut(_) -> Result<()>| {
            group.kind.for_each_content(file, &mut |part, content| submit((part.to_owned(), content)))
        };
        in_parallel(list, check)
    }

    fn content(&self, content: &pb::SavedContent) -> Result<()> {
        let name = Name::of(content)?;
        match &self.damaged {
            None => self.read_file(name, content.size),
            Some(known) if known.contains(&name) || self.pool.size(name)? != content.size => {
                Err(damaged(&self.pool.path(name)))
            }
            Some(_) => Ok(()),
        }
    }
}
