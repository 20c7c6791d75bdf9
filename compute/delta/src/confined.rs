//! Keeps the kernel within a table's folder. A log names data files, deletion vectors and sidecars by URL, so
//! its writer could otherwise make a query read any file, or request any URL.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use delta_kernel::schema::SchemaRef;
use delta_kernel::{
    Engine, EngineData, EvaluationHandler, FileDataReadResultIterator, FileMeta, FileSize, FileSlice,
    JsonHandler, KernelError, KernelResult, KernelResultIteratorStatic, ParquetFooter, ParquetHandler,
    PredicateRef, StorageHandler,
};
use object_store::path::Path as Key;
use url::Url;

/// An engine that reads only below `root`.
#[derive(Clone)]
pub struct Confined {
    pub engine: Arc<dyn Engine>,
    /// Ends with a slash, and has no symbolic links.
    pub root: Url,
}

impl Confined {
    fn check(&self, file: &Url) -> KernelResult<()> {
        self.key_of(file).map(drop)
    }

    /// Returns a file's key in the store. Fails for a file outside the root, also if a symbolic link leads
    /// there.
    pub fn key_of(&self, file: &Url) -> KernelResult<Key> {
        // The store opens this key, which lacks a final slash. Parsing refuses a `..` that escapes hide.
        let key = Key::from_url_path(file.path())?;
        let is_named_inside = file.as_str().starts_with(self.root.as_str());
        let is_inside = match self.root.to_file_path() {
            Ok(root) if self.root.scheme() == "file" && file.scheme() == "file" && !file.has_host() => {
                match Path::new("/").join(key.as_ref()).canonicalize() {
                    Ok(path) => path.starts_with(root),
                    Err(error) if error.kind() == ErrorKind::NotFound => is_named_inside,
                    Err(error) => return Err(KernelError::generic(format!("{file}: {error}"))),
                }
            }
            _ => is_named_inside,
        };
        if is_inside {
            return Ok(key);
        }
        Err(KernelError::unsupported(format!(
            "{file} is outside the table's folder. Such files, as a shallow clone has, are not read"
        )))
    }
}

fn read_only<T>() -> KernelResult<T> {
    Err(KernelError::unsupported("tables are not written"))
}

impl Engine for Confined {
    fn evaluation_handler(&self) -> Arc<dyn EvaluationHandler> {
        self.engine.evaluation_handler()
    }

    fn storage_handler(&self) -> Arc<dyn StorageHandler> {
        Arc::new(self.clone())
    }

    /// The kernel finds all JSON files by listing the log's folder.
    fn json_handler(&self) -> Arc<dyn JsonHandler> {
        self.engine.json_handler()
    }

    fn parquet_handler(&self) -> Arc<dyn ParquetHandler> {
        Arc::new(self.clone())
    }
}

impl StorageHandler for Confined {
    fn list_from(&self, path: &Url) -> KernelResult<KernelResultIteratorStatic<FileMeta>> {
        self.check(path)?;
        let confined = self.clone();
        let checked =
            move |file: KernelResult<FileMeta>| file.and_then(|it| confined.check(&it.location).map(|()| it));
        Ok(Box::new(self.engine.storage_handler().list_from(path)?.map(checked)))
    }

    fn read_files(&self, files: Vec<FileSlice>) -> KernelResult<KernelResultIteratorStatic<Bytes>> {
        files.iter().try_for_each(|(file, _)| self.check(file))?;
        self.engine.storage_handler().read_files(files)
    }

    fn head(&self, path: &Url) -> KernelResult<FileMeta> {
        self.check(path)?;
        self.engine.storage_handler().head(path)
    }

    fn copy_atomic(&self, _: &Url, _: &Url) -> KernelResult<()> {
        read_only()
    }

    fn put(&self, _: &Url, _: Bytes, _: bool) -> KernelResult<()> {
        read_only()
    }

    fn delete(&self, _: &Url) -> KernelResult<()> {
        read_only()
    }
}

impl ParquetHandler for Confined {
    fn read_parquet_files(
        &self,
        files: &[FileMeta],
        schema: SchemaRef,
        predicate: Option<PredicateRef>,
    ) -> KernelResult<FileDataReadResultIterator> {
        files.iter().try_for_each(|file| self.check(&file.location))?;
        self.engine.parquet_handler().read_parquet_files(files, schema, predicate)
    }

    fn read_parquet_footer(&self, file: &FileMeta) -> KernelResult<ParquetFooter> {
        self.check(&file.location)?;
        self.engine.parquet_handler().read_parquet_footer(file)
    }

    fn write_parquet_file(
        &self,
        _: Url,
        _: KernelResultIteratorStatic<Box<dyn EngineData>>,
    ) -> KernelResult<FileSize> {
        read_only()
    }
}
