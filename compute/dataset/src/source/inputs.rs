//! The state that a dataset context keeps about its input files, from one query plan to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use parking_lot::RwLock;
use quorate_filesystem::is_in_bucket;
use quorate_reader::{Depth, Format, Layout, Options, infer};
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
}

impl FileLayouts {
    pub fn layout(&self) -> Arc<Layout> {
        self.layout.read().clone()
    }

    pub fn guesses_header(&self) -> bool {
        self.options.has_header.is_none()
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

/// The state that a context keeps about its input files. It is stored as an extension of DataFusion's session
/// configuration.
pub struct Inputs {
    scratch: PathBuf,
    /// For each pipe, the path and the folder of a temporary copy, because a pipe can be read only once.
    pipes: Mutex<BTreeMap<PathBuf, (PathBuf, TempDir)>>,
    /// The files for which a sample was not enough to infer the column types.
    mismatched: Mutex<BTreeSet<PathBuf>>,
    tables: Mutex<Vec<Weak<FileLayouts>>>,
    pub warnings: Arc<Warnings>,
}

impl Inputs {
    pub fn new(scratch: PathBuf, warnings: Arc<Warnings>) -> Self {
        Inputs {
            scratch,
            pipes: Mutex::default(),
            mismatched: Mutex::default(),
            tables: Mutex::default(),
            warnings,
        }
    }

    pub fn of(context: &TaskContext) -> Arc<Self> {
        let inputs = context.session_config().get_extension::<Inputs>();
        inputs.unwrap_or_else(|| Arc::new(Inputs::new(std::env::temp_dir(), Arc::default())))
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

    /// Infers the layout of a table's files, and registers the table so that `refresh` can infer it again.
    pub async fn table(&self, files: Files, format: Format, options: Options) -> Result<Arc<FileLayouts>> {
        let layout = self.infer(&files, format, &options).await?;
        let table = Arc::new(FileLayouts { files, format, options, layout: RwLock::new(Arc::new(layout)) });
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

    /// For each table in which a value did not fit its inferred type, infers the
    /// layout again from all values.
    pub async fn refresh(&self) -> Result<()> {
        for table in self.tables() {
            if self.has_mismatch(&table.files.paths) {
                table.complete().await?;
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
        let folder = tempfile::Builder::new().prefix("quorate-pipe-").tempdir_in(&self.scratch)?;
        let file = folder.path().join(path.file_name().unwrap_or_default());
        io::copy(&mut File::open(path)?, &mut File::create(&file)?)?;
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
