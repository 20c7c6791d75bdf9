//! Runs the SQL statements that write files: `COPY … TO` and `INSERT`. By itself, DataFusion would silently
//! replace an existing file, add files to a folder that is not empty, write NaN into JSON as null, and leave
//! a part of the rows when it fails.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::dataframe::DataFrame;
use datafusion::datasource::listing::{ListingTable, ListingTableConfig, ListingTableUrl};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::dml::{CopyTo, DmlStatement};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::prelude::SessionContext;
use datafusion::sql::parser::Statement;
use quorate_filesystem::{Staged, is_in_bucket, names_in, size};

use crate::checked::Checked;
use crate::error::{Error, unreadable};
use crate::source::external::Declared;
use crate::source::inputs::blocking;

/// Whether the options of a `COPY` statement allow it to replace a file, or to add files to a folder.
#[derive(Clone, Copy, Default)]
pub struct Allowed {
    overwrite: bool,
    append: bool,
}

/// Removes the options `overwrite` and `append` from a `COPY` statement, because DataFusion does not know
/// them, and returns their values.
pub fn take_options(statement: &mut Statement) -> Result<Allowed> {
    let copy = match statement {
        Statement::CopyTo(copy) => copy,
        Statement::Explain(explain) => return take_options(&mut explain.statement),
        _ => return Ok(Allowed::default()),
    };
    let mut take = |wanted: &str| {
        let given = copy.options.extract_if(.., |(name, _)| name.eq_ignore_ascii_case(wanted)).last();
        match given
            .map(|(_, value)| value.to_string().trim_matches(['\'', '"']).to_ascii_lowercase())
            .as_deref()
        {
            Some("true" | "yes") => Ok(true),
            Some("false" | "no") | None => Ok(false),
            Some(value) => Err(unreadable(format!("{wanted}={value}: write true or false"))),
        }
    };
    Ok(Allowed { overwrite: take("overwrite")?, append: take("append")? })
}

/// Runs a statement that writes files, and returns its answer. The files appear only if it succeeds. Any
/// other plan is left to DataFusion.
pub async fn execute(session: &SessionContext, plan: LogicalPlan, allowed: Allowed) -> Result<DataFrame> {
    let statement = if let LogicalPlan::Analyze(analyze) = &plan { &*analyze.input } else { &plan };
    let redirected = match statement.clone() {
        LogicalPlan::Copy(copy) => Some(redirect_copy(copy, allowed).await?),
        LogicalPlan::Dml(insert) => redirect_insert(session, insert).await?,
        _ => None,
    };
    let Some((statement, output)) = redirected else { return session.execute_logical_plan(plan).await };
    let plan = match plan {
        LogicalPlan::Analyze(mut analyze) => {
            analyze.input = Arc::new(statement);
            LogicalPlan::Analyze(analyze)
        }
        _ => statement,
    };
    let answer = session.execute_logical_plan(plan).await?.collect().await?;
    let Output { path, staged, .. } = output;
    blocking(move || staged.publish(allowed.overwrite).map_err(|error| failed(&path, error))).await?;
    session.read_batches(answer)
}

struct Output {
    path: PathBuf,
    staged: Staged,
    /// Where DataFusion is to write.
    url: String,
}

impl Output {
    /// Checks the target, unless it is a table's folder, and creates the hidden folder for it.
    async fn stage(target: &ListingTableUrl, allowed: Option<Allowed>) -> Result<Self> {
        let root = if target.scheme() == "file" { "/".to_owned() } else { target.object_store().to_string() };
        let path = Path::new(&root).join(target.prefix().as_ref());
        if target.get_glob().is_some() {
            return Err(failed(
                &path,
                io::Error::other("COPY cannot write a name with *, ? or [; --output can"),
            ));
        }
        let slash = if target.is_collection() { "/" } else { "" };
        let stage = move |path: &Path| {
            allowed.map_or(Ok(()), |allowed| check(path, allowed))?;
            let staged = Staged::new(path)?;
            let url = quorate_filesystem::url(&staged.path())? + slash;
            Ok(Output { path: path.to_owned(), staged, url })
        };
        blocking(move || stage(&path).map_err(|error| failed(&path, error))).await
    }
}

fn failed(path: &Path, cause: io::Error) -> DataFusionError {
    Error::Output { path: path.to_owned(), cause: cause.to_string() }.into()
}

async fn redirect_copy(copy: CopyTo, allowed: Allowed) -> Result<(LogicalPlan, Output)> {
    // Parse the target as a URL, as DataFusion does, to check the path that it would really write to.
    let output = Output::stage(&ListingTableUrl::parse(&copy.output_url)?, Some(allowed)).await?;
    let copy = CopyTo { output_url: output.url.clone(), ..with_finite_numbers(copy)? };
    Ok((LogicalPlan::Copy(copy), output))
}

/// Returns `None` if the table is not a folder of files.
async fn redirect_insert(
    session: &SessionContext,
    insert: DmlStatement,
) -> Result<Option<(LogicalPlan, Output)>> {
    let mut table = source_as_provider(&insert.target)?;
    if let Some(declared) = table.downcast_ref::<Declared>() {
        table = declared.for_writing(&session.state()).await?;
    }
    let Some(files) = table.downcast_ref::<ListingTable>() else { return Ok(None) };
    let Some(folder) = files.table_paths().first().filter(|url| url.is_collection()) else { return Ok(None) };
    let output = Output::stage(folder, None).await?;
    let config = ListingTableConfig::new(ListingTableUrl::parse(&output.url)?);
    let config = config.with_listing_options(files.options().clone()).with_schema(files.schema());
    let target = provider_as_source(Arc::new(ListingTable::try_new(config)?));
    Ok(Some((LogicalPlan::Dml(DmlStatement { target, ..insert }), output)))
}

fn check(path: &Path, allowed: Allowed) -> io::Result<()> {
    let is_absent =
        |error: &io::Error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
    match names_in(path) {
        Ok(names) if !names.is_empty() && !allowed.append => {
            return Err(io::Error::other(
                "the folder has files already; OPTIONS ('append' 'true') adds to them",
            ));
        }
        Err(error) if !is_absent(&error) => return Err(error),
        _ => {}
    }
    let is_file = match is_in_bucket(path) {
        true => size(path).map(|_| true),
        false => path.metadata().map(|file| file.is_file()),
    };
    match is_file {
        Ok(true) if !allowed.overwrite => {
            Err(io::Error::other("it exists already; OPTIONS ('overwrite' 'true') replaces it"))
        }
        Err(error) if !is_absent(&error) => Err(error),
        _ => Ok(()),
    }
}

fn with_finite_numbers(copy: CopyTo) -> Result<CopyTo> {
    if copy.file_type.get_ext() != "json" {
        return Ok(copy);
    }
    let checked = copy.input.schema().iter().map(|(table, field)| {
        let column = Expr::Column((table, field).into());
        match field.data_type().is_floating() || field.data_type().is_nested() {
            true => {
                Checked::Finite.function().call(vec![column]).alias_qualified(table.cloned(), field.name())
            }
            false => column,
        }
    });
    let input = LogicalPlanBuilder::from(copy.input.clone()).project(checked.collect::<Vec<_>>())?.build()?;
    Ok(CopyTo { input: Arc::new(input), ..copy })
}
