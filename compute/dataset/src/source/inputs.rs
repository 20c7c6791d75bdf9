//! What a context remembers of its inputs, from one plan to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use parking_lot::RwLock;
use quorate_filesystem::{is_in_bucket, matching};
use quorate_reader::{ColumnLayout, Depth, Format, Layout, Options, look};
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use crate::error::{SchemaMismatch, unreadable};

/// What is known of a table of files.
pub struct FileLayouts {
    format: Format,
    options: Options,
    layout: RwLock<Arc<Layout>>,
}

impl FileLayouts {
    pub fn layout(&self) -> Arc<Layout> {
        self.layout.read().clone()
    }
}

/// An extension of the session's configuration.
pub struct Inputs {
    scratch: PathBuf,
    /// Pipes can be read once only, so their content is kept in files.
    pipes: Mutex<BTreeMap<PathBuf, (PathBuf, TempDir)>>,
    /// Files in which a sample was not enough to find the types.
    mismatched: Mutex<BTreeSet<PathBuf>>,
    tables: Mutex<Vec<Weak<FileLayouts>>>,
}

impl Inputs {
    pub fn new(scratch: PathBuf) -> Self {
        Inputs { scratch, pipes: Mutex::default(), mismatched: Mutex::default(), tables: Mutex::default() }
    }

    pub fn of(context: &TaskContext) -> Arc<Self> {
        let inputs = context.session_config().get_extension::<Inputs>();
        inputs.unwrap_or_else(|| Arc::new(Inputs::new(std::env::temp_dir())))
    }

    /// The files of a pattern, as they can be read.
    pub async fn files(self: &Arc<Self>, pattern: &str) -> Result<Vec<PathBuf>> {
        let (inputs, pattern) = (self.clone(), pattern.to_owned());
        blocking(move || {
            let files = matching(&pattern).map_err(unreadable)?.into_iter().map(|path| {
                let failed = |error| unreadable(format!("cannot read {}: {error}", path.display()));
                inputs.regular(&path).map_err(failed)
            });
            files.collect()
        })
        .await
    }

    /// Looks at files, at all of their values if a sample did not do before.
    pub async fn look(&self, paths: Vec<PathBuf>, format: Format, options: Options) -> Result<Layout> {
        let depth = if self.has_mismatch(&paths) { Depth::All } else { Depth::Sample };
        blocking(move || look(&paths, format, &options, depth).map_err(unreadable)).await
    }

    fn has_mismatch(&self, paths: &[PathBuf]) -> bool {
        let mismatched = self.mismatched.lock().unwrap_or_else(PoisonError::into_inner);
        paths.iter().any(|path| mismatched.contains(path))
    }

    /// How many files had values that did not fit.
    pub fn mismatches(&self) -> usize {
        self.mismatched.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    pub fn add_mismatch(&self, mismatch: &SchemaMismatch) {
        self.mismatched.lock().unwrap_or_else(PoisonError::into_inner).insert(mismatch.path.clone());
    }

    /// Looks at the files of a table, which are looked at again when a value of them does not fit.
    pub async fn table(
        &self,
        paths: Vec<PathBuf>,
        format: Format,
        options: Options,
    ) -> Result<Arc<FileLayouts>> {
        let layout = self.look(paths, format, options.clone()).await?;
        let table = Arc::new(FileLayouts { format, options, layout: RwLock::new(Arc::new(layout)) });
        let mut tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        tables.retain(|table| table.strong_count() > 0);
        tables.push(Arc::downgrade(&table));
        Ok(table)
    }

    fn tables(&self) -> Vec<Arc<FileLayouts>> {
        let tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        tables.iter().filter_map(Weak::upgrade).collect()
    }

    /// The names of all columns.
    pub fn names(&self) -> Vec<String> {
        let names = |table: &Arc<FileLayouts>| {
            table.layout().columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>()
        };
        self.tables().iter().flat_map(names).collect()
    }

    /// Columns that are text, although they may be meant to have numbers.
    pub fn text_columns(&self) -> Vec<ColumnLayout> {
        let columns = |table: &Arc<FileLayouts>| table.layout().columns.clone();
        self.tables().iter().flat_map(columns).filter(|column| column.seen.data_type().is_string()).collect()
    }

    /// Looks once more at tables with files whose values did not fit.
    pub async fn refresh(&self) -> Result<()> {
        for table in self.tables() {
            let layout = table.layout();
            let paths: Vec<PathBuf> = layout.files.iter().map(|file| file.path.clone()).collect();
            if !layout.is_complete && self.has_mismatch(&paths) {
                let layout = self.look(paths, table.format, table.options.clone()).await?;
                *table.layout.write() = Arc::new(layout);
            }
        }
        Ok(())
    }

    /// A file with the content of a pipe, and otherwise the file itself.
    fn regular(&self, path: &Path) -> io::Result<PathBuf> {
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

/// Runs what waits for a disk or a pipe beside asynchronous work.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    spawn_blocking(work).await.map_err(|error| DataFusionError::External(error.into()))?
}
