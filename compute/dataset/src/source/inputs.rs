//! The state that a dataset context keeps about its inputs, from one query plan to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use parking_lot::RwLock;
use quorate_filesystem::{Temporary, TemporaryFolder, concurrently, is_in_bucket, size_and_version};
use quorate_reader::{Depth, FileLayout, Format, Layout, Options, infer};
use quorate_topics::{Cut, Cuts};
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use crate::error::{SchemaMismatch, unreadable};
use crate::source::find::Files;
use crate::warnings::Warnings;

/// The files of a table and their inferred layout. The method `complete` can replace the layout with one that
/// is inferred from all values.
pub struct FileLayouts {
    files: Files,
    format: Format,
    options: Options,
    layout: RwLock<Arc<Layout>>,
    was_queried: AtomicBool,
}

impl FileLayouts {
    pub fn layout(&self) -> Arc<Layout> {
        self.layout.read().clone()
    }

    pub fn guesses_header(&self) -> bool {
        self.options.has_header.is_none()
    }

    /// Infers the layout again if a file has changed since an earlier query.
    pub async fn renew(&self) -> Result<()> {
        if !self.was_queried.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        let layout = self.layout();
        let check = |file: &FileLayout| match size_and_version(&file.path) {
            Ok((_, version)) if version != file.version => Err(()),
            _ => Ok(()),
        };
        let depth = if layout.is_complete { Depth::All } else { Depth::Sample };
        if blocking(move || Ok(concurrently(&layout.files, check).is_err())).await? {
            let layout = infer_files(&self.files, self.format, &self.options, depth).await?;
            *self.layout.write() = Arc::new(layout);
        }
        Ok(())
    }

    /// Infers the layout from all values instead of a sample, unless that has been done already.
    pub async fn complete(&self) -> Result<()> {
        if !self.layout().is_complete {
            let layout = infer_files(&self.files, self.format, &self.options, Depth::All).await?;
            *self.layout.write() = Arc::new(layout);
        }
        Ok(())
    }
}

/// A table that gains records, as a topic does, and whose columns are inferred from a sample of them.
pub trait GrowingTable: Send + Sync {
    /// Returns what stands for the table among the files whose values did not fit their types.
    fn path(&self) -> PathBuf;

    /// Returns the name and the id of the topic.
    fn name(&self) -> (String, u128);

    /// Forgets where the table ended for the last action.
    fn begin_action(&self);

    /// Infers the columns from all records that the running action reads. It blocks.
    fn complete(&self) -> Result<()>;
}

/// The state that a context keeps about its inputs. It is stored as an extension of DataFusion's session
/// configuration.
pub struct Inputs {
    folder: Arc<TemporaryFolder>,
    /// For each pipe, the path and the folder of a temporary copy, because a pipe can be read only once.
    pipes: Mutex<BTreeMap<PathBuf, (PathBuf, Temporary<TempDir>)>>,
    /// The files and topics for which a sample was not enough to infer the column types.
    mismatched: Mutex<BTreeSet<PathBuf>>,
    tables: Mutex<Vec<Weak<FileLayouts>>>,
    topics: Mutex<Vec<Weak<dyn GrowingTable>>>,
    cuts: RwLock<Arc<Cuts>>,
    /// The number of [`SampledRead`]s that have begun in this action and have not succeeded.
    sampled_reads: AtomicUsize,
    pub warnings: Arc<Warnings>,
}

/// The reading of a partition whose types were inferred from a sample.
pub struct SampledRead(Arc<Inputs>);

impl SampledRead {
    pub fn succeed(self) {
        let _ = self.0.sampled_reads.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| it.checked_sub(1));
    }
}

impl Inputs {
    pub fn new(folder: Arc<TemporaryFolder>, warnings: Arc<Warnings>) -> Self {
        Inputs {
            folder,
            pipes: Mutex::default(),
            mismatched: Mutex::default(),
            tables: Mutex::default(),
            topics: Mutex::default(),
            cuts: RwLock::default(),
            sampled_reads: AtomicUsize::new(0),
            warnings,
        }
    }

    pub fn of(context: &TaskContext) -> Arc<Self> {
        let inputs = context.session_config().get_extension::<Inputs>();
        inputs.unwrap_or_else(|| {
            Arc::new(Inputs::new(TemporaryFolder::new(std::env::temp_dir()), Arc::default()))
        })
    }

    /// Infers the layout of files from a sample. If sampling has already led to a wrong type for one of these
    /// files, all values are read instead.
    pub async fn infer(&self, files: &Files, format: Format, options: &Options) -> Result<Layout> {
        let depth = if self.has_mismatch(&files.paths) { Depth::All } else { Depth::Sample };
        infer_files(files, format, options, depth).await
    }

    fn has_mismatch(&self, paths: &[PathBuf]) -> bool {
        let mismatched = self.mismatched.lock().unwrap_or_else(PoisonError::into_inner);
        paths.iter().any(|path| mismatched.contains(path))
    }

    /// Returns the number of files that had a value which did not fit its inferred type.
    pub fn mismatches(&self) -> usize {
        self.mismatched.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    pub fn add_mismatch(&self, mismatch: &SchemaMismatch) {
        self.mismatched.lock().unwrap_or_else(PoisonError::into_inner).insert(mismatch.path.clone());
    }

    /// Notes that a value of a file or a topic does not fit its inferred type, and returns the error for it.
    pub fn mismatch(&self, path: &Path, cause: &dyn Display) -> DataFusionError {
        let mismatch = SchemaMismatch { path: path.to_owned(), cause: cause.to_string() };
        self.add_mismatch(&mismatch);
        DataFusionError::External(mismatch.into())
    }

    pub fn begin_sampled_read(self: &Arc<Self>) -> SampledRead {
        self.sampled_reads.fetch_add(1, Ordering::Relaxed);
        SampledRead(self.clone())
    }

    /// Returns true if the running action may yet meet a value that does not fit its inferred type.
    pub fn may_mismatch(&self) -> bool {
        self.sampled_reads.load(Ordering::Relaxed) > 0
    }

    /// Prepares for another action, which sees the records that topics have gained.
    pub fn begin_action(&self) {
        self.sampled_reads.store(0, Ordering::Relaxed);
        *self.cuts.write() = Arc::default();
        for topic in self.topics() {
            topic.begin_action();
            self.mismatched.lock().unwrap_or_else(PoisonError::into_inner).remove(&topic.path());
        }
    }

    /// Registers a topic, so that `refresh` can infer its columns again.
    pub fn add_topic(&self, topic: Weak<dyn GrowingTable>) {
        let mut topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        topics.retain(|topic| topic.strong_count() > 0);
        topics.push(topic);
    }

    /// Returns the records that the running action reads of a topic.
    pub async fn cut(&self, name: (String, u128)) -> Result<Cut> {
        let cuts = self.cuts.read().clone();
        let all = self.topics().iter().map(|topic| topic.name()).collect();
        let failed = |cause: String| unreadable(format!("cannot read the topic {cause}"));
        blocking(move || cuts.of(name, all).map_err(failed)).await
    }

    fn topics(&self) -> Vec<Arc<dyn GrowingTable>> {
        self.topics.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade).collect()
    }

    /// Infers the layout of a table's files, and registers the table so that `refresh` can infer it again.
    pub async fn table(&self, files: Files, format: Format, options: Options) -> Result<Arc<FileLayouts>> {
        let layout = self.infer(&files, format, &options).await?;
        let layout = RwLock::new(Arc::new(layout));
        let table =
            Arc::new(FileLayouts { files, format, options, layout, was_queried: AtomicBool::new(false) });
        let mut tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        tables.retain(|table| table.strong_count() > 0);
        tables.push(Arc::downgrade(&table));
        Ok(table)
    }

    fn tables(&self) -> Vec<Arc<FileLayouts>> {
        let tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        tables.iter().filter_map(Weak::upgrade).collect()
    }

    /// Returns the column names of all file-backed tables that are still in use.
    pub fn names(&self) -> Vec<String> {
        let names = |table: &Arc<FileLayouts>| {
            table.layout().columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>()
        };
        self.tables().iter().flat_map(names).collect()
    }

    /// For each table in which a value did not fit its inferred type, infers the types again from all values.
    pub async fn refresh(&self) -> Result<()> {
        self.complete_if(|paths| self.has_mismatch(paths)).await
    }

    /// Infers the types of all tables from all their values.
    pub async fn complete(&self) -> Result<()> {
        self.complete_if(|_| true).await
    }

    async fn complete_if(&self, is_due: impl Fn(&[PathBuf]) -> bool) -> Result<()> {
        for table in self.tables() {
            if is_due(&table.files.paths) {
                table.complete().await?;
            }
        }
        for topic in self.topics() {
            if is_due(&[topic.path()]) {
                blocking(move || topic.complete()).await?;
            }
        }
        Ok(())
    }

    /// Returns the path of a file that can be read more than once: a temporary copy if `path` is a pipe, a
    /// socket or a character device, and otherwise `path` itself.
    pub fn regular(&self, path: &Path) -> io::Result<PathBuf> {
        if is_in_bucket(path) {
            return Ok(path.to_owned());
        }
        let kind = fs::metadata(path)?.file_type();
        if !kind.is_fifo() && !kind.is_char_device() && !kind.is_socket() {
            return Ok(path.to_owned());
        }
        let mut pipes = self.pipes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((file, _)) = pipes.get(path) {
            return Ok(file.clone());
        }
        // The copy keeps the pipe's name, whose extension may tell its format, so it needs a subfolder.
        let name = path.file_name().unwrap_or_default();
        let folder = self.folder.create(|parent| {
            let folder = TempDir::with_prefix_in("pipe-", parent)?;
            File::create(folder.path().join(name))?;
            Ok(folder)
        })?;
        let file = folder.as_ref().join(name);
        io::copy(&mut File::open(path)?, &mut File::options().write(true).open(&file)?)?;
        pipes.insert(path.to_owned(), (file.clone(), folder));
        Ok(file)
    }
}

async fn infer_files(files: &Files, format: Format, options: &Options, depth: Depth) -> Result<Layout> {
    let Files { paths, left_out, root } = files.clone();
    let options = Options { root: Some(root), ..options.clone() };
    blocking(move || Ok(Layout { left_out, ..infer(&paths, format, &options, depth).map_err(unreadable)? }))
        .await
}

/// Runs work that blocks on a disk or a pipe, without blocking asynchronous tasks.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    spawn_blocking(work).await.map_err(|error| DataFusionError::External(error.into()))?
}
