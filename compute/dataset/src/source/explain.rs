//! Explains query errors whose cause is in the files, such as a column that was inferred as text.

use std::ops::ControlFlow;

use datafusion::catalog::TableProvider;
use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{Expr, visit_expressions_mut};
use quorate_reader::{ColumnLayout, wrong_argument};

use crate::error::unreadable;
use crate::source::files::FileTable;
use crate::source::query::{column_name, for_each_expression};
use crate::source::topic::TopicTable;

const LIKE: &str = "LIKE";

/// Returns the columns of a table whose types are inferred from its values.
pub fn inferred_columns(table: &dyn TableProvider) -> Vec<ColumnLayout> {
    let of_files = table.downcast_ref::<FileTable>().map(|files| files.layout().columns.clone());
    of_files.or_else(|| table.downcast_ref().map(TopicTable::inferred_columns)).unwrap_or_default()
}

/// Returns the name of the function or operator that rejects the type of an argument, if that is the error.
pub fn refusing_function(error: &DataFusionError) -> Option<String> {
    let text = error.strip_backtrace();
    if text.contains("in LIKE expression") || text.contains("in ILIKE expression") {
        return Some(LIKE.into());
    }
    let name = |before: &str| Some(text.split_once(before)?.1.split_once(['\'', '('])?.0.to_owned());
    name("No function matches the given name and argument types '")
        .or_else(|| name("Function '").filter(|_| text.contains("' failed to match any signature")))
}

pub fn is_unknown_name(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::SchemaError(cause, _) if matches!(**cause, SchemaError::FieldNotFound { .. }))
}

/// Returns true if a statement names a column, ignoring case.
pub fn mentions(statement: &Statement, column: &str) -> bool {
    let mut is_found = false;
    for_each_expression(&mut statement.clone(), &mut |expression| {
        is_found |=
            column_name(expression).is_some_and(|name| name.value.to_lowercase() == column.to_lowercase());
    });
    is_found
}

/// Replaces a statement's `error` with a more helpful one if the cause lies in the files of `tables`, or in
/// the type of a function's argument. `columns` are those with inferred types. Other errors are returned
/// unchanged.
pub fn explain(
    statement: &Statement,
    tables: &[FileTable],
    columns: Vec<ColumnLayout>,
    error: DataFusionError,
) -> DataFusionError {
    for table in tables {
        let layout = table.layout();
        match (&layout.files[..], &table.without_columns) {
            ([file], _) if layout.columns.is_empty() => {
                return unreadable(format!("{} is empty, so its table has no columns", file.path.display()));
            }
            ([file, ..], _) if layout.columns.is_empty() => {
                return unreadable(format!(
                    "{} and all other files of its table are empty",
                    file.path.display()
                ));
            }
            (_, Some(cause)) if is_unknown_name(&error) => return unreadable(cause),
            _ => {}
        }
    }
    // DataFusion lists the function's signatures.
    let signatures =
        error.strip_backtrace().split_once("Candidate functions").map(|(_, rest)| rest.to_owned());
    let takes_text =
        signatures.is_none_or(|it| it.contains("Utf8") || it.contains("String") || it.contains("str:"));
    match refusing_function(&error) {
        Some(function) => {
            let arguments = arguments(statement, &function);
            unreadable(wrong_argument(
                &arguments,
                |it| mentions(statement, it),
                columns,
                &function,
                takes_text,
            ))
        }
        None => error,
    }
}

/// Adds to the error about an unknown column that a topic may have the field all the same.
pub fn unsampled_field(error: &DataFusionError) -> DataFusionError {
    unreadable(format!(
        "{} The fields of a topic are inferred from a sample: the option type.FIELD=TYPE adds another one",
        error.strip_backtrace()
    ))
}

/// Returns the names of the columns in the arguments of a function's calls, in lower case.
fn arguments(statement: &Statement, function: &str) -> Vec<String> {
    let mut arguments = vec![];
    for_each_expression(&mut statement.clone(), &mut |expression| {
        let is_call = match expression {
            Expr::Function(call) => call.name.to_string().eq_ignore_ascii_case(function),
            Expr::Substring { .. } => function == "substr",
            Expr::Trim { .. } => function.ends_with("trim"),
            Expr::Position { .. } => function == "strpos",
            Expr::Extract { .. } => function == "date_part",
            Expr::Like { .. } | Expr::ILike { .. } => function == LIKE,
            _ => false,
        };
        if is_call {
            let _ = visit_expressions_mut(expression, |argument| {
                arguments.extend(column_name(argument).map(|name| name.value.to_lowercase()));
                ControlFlow::<()>::Continue(())
            });
        }
    });
    arguments
}
