//! Safety checks for the SQL statement `COPY … TO`. Without these checks, DataFusion would silently replace
//! an existing file, add files to a folder that is not empty, and write NaN into JSON as null.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::listing::ListingTableUrl;
use datafusion::error::Result;
use datafusion::logical_expr::dml::CopyTo;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::parser::Statement;
use quorate_filesystem::{is_in_bucket, names_in, size};

use crate::checked::Checked;
use crate::error::{Error, unreadable};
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

/// Returns an error if the plan copies to an existing file or a non-empty folder, unless `allowed` permits
/// that. Otherwise returns the plan. If the plan writes JSON, a check is added that all numbers are finite.
pub async fn guarded(plan: LogicalPlan, allowed: Allowed) -> Result<LogicalPlan> {
    if !matches!(plan, LogicalPlan::Copy(_) | LogicalPlan::Analyze(_)) {
        return Ok(plan);
    }
    let guard = move |node| {
        let LogicalPlan::Copy(copy) = node else { return Ok(Transformed::no(node)) };
        let failed = |cause: io::Error| Error::Output {
            path: copy.output_url.clone().into(),
            cause: cause.to_string(),
        };
        // Parse the target as a URL, as DataFusion does, to check the path that it will really write to.
        let url = ListingTableUrl::parse(&copy.output_url)?;
        if url.get_glob().is_some() {
            return Err(
                failed(io::Error::other("COPY cannot write a name with *, ? or [; --output can")).into()
            );
        }
        let root = if url.scheme() == "file" { "/".to_owned() } else { url.object_store().to_string() };
        check(&Path::new(&root).join(url.prefix().as_ref()), allowed).map_err(failed)?;
        Ok(Transformed::yes(LogicalPlan::Copy(with_finite_numbers(copy)?)))
    };
    blocking(move || Ok(plan.transform_down(guard)?.data)).await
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
