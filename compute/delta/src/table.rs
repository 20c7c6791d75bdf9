//! One version of a table.

use std::collections::BTreeSet;
use std::error::Error;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arrow::array::{BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::Schema;
use delta_kernel::engine::arrow_conversion::TryIntoArrow;
use delta_kernel::engine::arrow_data::EngineDataArrowExt;
use delta_kernel::engine::arrow_utils::{RowIndexBuilder, fixup_parquet_read, parquet_read_plan};
use delta_kernel::scan::Scan;
use delta_kernel::scan::state::{ScanFile, transform_to_logical};
use delta_kernel::schema::MetadataColumnSpec;
use delta_kernel::table_features::ColumnMappingMode;
use delta_kernel::{Snapshot, SnapshotRef};
use delta_kernel_default_engine::DefaultEngineBuilder;
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use parquet::arrow::ProjectionMask;
use quorate_filesystem::{is_in_bucket, names_in};
use quorate_reader::ParquetFile;
use url::Url;

use crate::condition::Condition;
use crate::confined::Confined;
use crate::structs::unreadable_column;

/// The name of a column that is read from every file, and that no table is expected to have.
const ROW_INDEX: &str = "__quorate_row_index";

/// Errors do not name the table.
type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Returns true if a folder has the log of a Delta Lake table. A folder that cannot be listed has none.
pub fn is_table(folder: &Path) -> bool {
    names_in(&folder.join("_delta_log")).is_ok_and(|names| !names.is_empty())
}

/// A file with rows of the table.
pub struct DataFile {
    /// The file's URL, as the log has it.
    pub path: String,
    pub bytes: u64,
}

pub struct Table {
    engine: Arc<Confined>,
    snapshot: SnapshotRef,
}

impl Table {
    /// Opens a version of the table in `folder`, by default the latest.
    ///
    /// # Errors
    /// Fails if the log cannot be read, lacks the version, or demands a feature that the kernel lacks.
    pub fn open(folder: &Path, version: Option<u64>) -> Result<Self> {
        let (root, store): (Url, Arc<dyn ObjectStore>) = if is_in_bucket(folder) {
            let root = Url::parse(&format!("{}/", quorate_filesystem::url(folder)?.trim_end_matches('/')))?;
            let store = quorate_filesystem::store(root.host_str().unwrap_or_default())?;
            (root, store)
        } else {
            let root =
                Url::from_directory_path(folder.canonicalize()?).map_err(|()| "its name makes no URL")?;
            (root, Arc::new(LocalFileSystem::new()))
        };
        let engine = Arc::new(DefaultEngineBuilder::new(store).build());
        let engine = Arc::new(Confined { engine, root: root.clone() });
        let builder = version.into_iter().fold(Snapshot::builder_for(&root), |it, at| it.at_version(at));
        let snapshot = builder.build(&*engine).map_err(|error| match error.to_string() {
            cause if cause.contains("with_max_catalog_version") => {
                "it has the feature catalogManaged, so only its catalog knows its latest version".into()
            }
            cause => format!("_delta_log: {cause}"),
        })?;
        check_settings(&snapshot)?;
        // The features for reading are checked when a scan is built.
        snapshot.clone().scan_builder().build()?;
        Ok(Table { engine, snapshot })
    }

    pub fn version(&self) -> u64 {
        self.snapshot.version()
    }

    pub fn schema(&self) -> Result<Schema> {
        Ok(self.snapshot.schema().as_ref().try_into_arrow()?)
    }

    /// Returns the files that may have rows which meet a condition.
    pub fn files(&self, condition: &Condition) -> Result<Vec<DataFile>> {
        let scan =
            self.snapshot.clone().scan_builder().with_predicate(Arc::new(condition.predicate())).build()?;
        let file = |file: ScanFile| DataFile { path: file.path, bytes: file.size.unsigned_abs() };
        Ok(self.scan_files(&scan, |_| true)?.into_iter().map(file).collect())
    }

    fn scan_files(&self, scan: &Scan, is_wanted: impl Fn(&ScanFile) -> bool) -> Result<Vec<ScanFile>> {
        let mut files = vec![];
        for metadata in scan.scan_metadata(&*self.engine)? {
            let found = metadata?.visit_scan_files(vec![], |found: &mut Vec<_>, file| found.push(file))?;
            files.extend(found.into_iter().filter(&is_wanted));
        }
        Ok(files)
    }

    /// Passes the rows of some [files](Self::files) to `out`, until that breaks.
    pub fn read(
        &self,
        paths: &BTreeSet<&str>,
        columns: &[&str],
        out: &mut dyn FnMut(RecordBatch) -> ControlFlow<()>,
    ) -> Result<()> {
        // The kernel panics if it has no column to read from a file, as when all are partition columns.
        let schema = self.snapshot.schema().project(columns)?;
        let schema = schema.add_metadata_column(ROW_INDEX, MetadataColumnSpec::RowIndex)?;
        let scan = self.snapshot.clone().scan_builder().with_schema(Arc::new(schema)).build()?;
        let files = self.scan_files(&scan, |file| paths.contains(file.path.as_str()))?;
        if files.len() != paths.len() {
            return Err("it has been replaced since the query began".into());
        }
        for file in &files {
            if self.read_file(&scan, file, out).map_err(|error| format!("{}: {error}", file.path))?.is_break()
            {
                break;
            }
        }
        Ok(())
    }

    /// Returns the path of a file, unless that is outside the table's folder.
    fn path_of(&self, file: &Url) -> Result<PathBuf> {
        let key = self.engine.key_of(file)?;
        Ok(file
            .host_str()
            .map_or(format!("/{key}"), |bucket| format!("{}://{bucket}/{key}", file.scheme()))
            .into())
    }

    fn read_file(
        &self,
        scan: &Scan,
        file: &ScanFile,
        out: &mut dyn FnMut(RecordBatch) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>> {
        let engine = &*self.engine;
        let root = self.snapshot.table_root();
        let path = self.path_of(&root.join(&file.path)?)?;
        // A deletion vector ends with the last deleted row.
        let mut are_kept = file.dv_info.get_selection_vector(engine, root)?.map(Vec::into_iter);
        let bytes = if file.size == 0 { quorate_filesystem::size(&path)? } else { file.size.try_into()? };
        // The kernel's own reader takes INT96 for nanoseconds, in which years after 2261 wrap around.
        let stored = ParquetFile::open(&path, bytes).map_err(|error| error.cause)?;
        let physical = scan.physical_schema();
        let wanted: Schema = physical.as_ref().try_into_arrow()?;
        if let Some(at) = unreadable_column(wanted.fields(), stored.footer().schema().fields()) {
            // With a column mapping, only the logical schema has the name that the user knows.
            let physical_name = wanted.field(at).name();
            let mode = self.snapshot.table_configuration().column_mapping_mode();
            let column = scan.logical_schema().fields().find(|it| it.physical_name(mode) == physical_name);
            return Err(format!(
                "all fields of a struct in the column {} are newer than this file, which cannot be read: \
                 rewrite the file, or leave the column out",
                column.map_or(physical_name, |it| it.name())
            )
            .into());
        }
        let (order, mask) = parquet_read_plan(physical, stored.footer())?;
        let mut indexes = RowIndexBuilder::new(stored.footer().metadata().row_groups()).build()?;
        for rows in stored.batches(mask.unwrap_or_else(ProjectionMask::all)) {
            let rows = rows.map_err(|error| error.cause)?;
            let data = Box::new(fixup_parquet_read(rows, &order, Some(&mut indexes), None, Some(physical))?);
            let data =
                transform_to_logical(engine, data, physical, scan.logical_schema(), file.transform.clone())?;
            let mut rows = data.try_into_record_batch()?;
            rows.remove_column(rows.schema().index_of(ROW_INDEX)?);
            if let Some(are_kept) = &mut are_kept {
                let mask = Vec::from_iter((0..rows.num_rows()).map(|_| are_kept.next().unwrap_or(true)));
                rows = filter_record_batch(&rows, &BooleanArray::from(mask))?;
            }
            if out(rows).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// Refuses settings that the kernel would ignore, so that it would find none of the columns.
fn check_settings(snapshot: &Snapshot) -> Result<()> {
    const MODE: &str = "delta.columnMapping.mode";
    let settings = snapshot.table_configuration();
    let format = settings.metadata().format_provider();
    if !format.eq_ignore_ascii_case("parquet") {
        return Err(format!("its files have the format {format}, and only Parquet is read").into());
    }
    match settings.metadata().configuration().get(MODE) {
        Some(mode)
            if !mode.eq_ignore_ascii_case("none")
                && settings.column_mapping_mode() == ColumnMappingMode::None =>
        {
            Err(format!("its {MODE} is {mode}, which is unknown, or which its protocol does not allow")
                .into())
        }
        _ => Ok(()),
    }
}
