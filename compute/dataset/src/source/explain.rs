//! Explains query errors whose cause is in the files, such as a column that was inferred as text.

use std::ops::ControlFlow;

use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{Expr, visit_expressions_mut};
use quorate_reader::ColumnLayout;

use crate::error::unreadable;
use crate::source::files::FileTable;
use crate::source::query::{column_name, for_each_expression};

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
/// the type of a function's argument. Other errors are returned unchanged.
pub fn explain(statement: &Statement, tables: &[FileTable], error: DataFusionError) -> DataFusionError {
    let text = error.strip_backtrace();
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
    let function = text
        .split_once("Function '")
        .and_then(|(_, rest)| rest.split_once("' failed to match any signature"));
    match function {
        Some((function, _)) => unreadable(wrong_argument(statement, tables, function)),
        None => error,
    }
}

/// Returns the error message for a function that rejects its argument's type. If the argument is a column
/// whose type was inferred as text, the message quotes the value that caused this inference.
fn wrong_argument(statement: &Statement, tables: &[FileTable], function: &str) -> String {
    let mut arguments = vec![];
    for_each_expression(&mut statement.clone(), &mut |expression| {
        if let Expr::Function(call) = expression
            && call.name.to_string().eq_ignore_ascii_case(function)
        {
            let _ = visit_expressions_mut(&mut call.args, |argument| {
                arguments.extend(column_name(argument).map(|name| name.value.to_lowercase()));
                ControlFlow::<()>::Continue(())
            });
        }
    });
    let columns = tables.iter().flat_map(|table| table.layout().columns.clone());
    let texts: Vec<ColumnLayout> =
        columns.filter(|column| column.witness.is_some() && column.seen.data_type().is_string()).collect();
    let mut meant: Vec<&ColumnLayout> =
        texts.iter().filter(|column| arguments.contains(&column.name.to_lowercase())).collect();
    if meant.is_empty() {
        // No argument has the name of a text column, but a subquery may have renamed one. Fall back to the
        // text columns that hold mostly numbers and are mentioned anywhere in the statement.
        meant = texts
            .iter()
            .filter(|column| column.has_numbers_as_text && mentions(statement, &column.name))
            .collect();
    }
    let Some(first) = meant.first() else { return format!("{function} does not take values of this type") };
    let causes: Vec<String> = meant.iter().map(|column| why_text(column)).collect();
    format!("{function} does not take text: {}. {}", causes.join("; "), remedy(first))
}

pub fn why_text(column: &ColumnLayout) -> String {
    let because = column.witness.as_ref().map(|witness| format!(" because of {witness}"));
    format!("{} is text{}", column.name, because.unwrap_or_default())
}

/// Returns advice on how to read a text column as numbers or dates.
pub fn remedy(column: &ColumnLayout) -> &'static str {
    let value = column.witness.as_ref().map_or("", |witness| &witness.value);
    let is_number = |text: &str| text.parse::<i64>().is_ok();
    let is_date = value.split(['.', '/', '-']).map(str::len).eq([2, 2, 4])
        && is_number(&value.replace(['.', '/', '-'], ""));
    match () {
        () if is_date => "The option dates=day-first or dates=month-first reads such dates",
        () if value.split(',').skip(1).all(|group| group.len() == 3)
            && value.contains(',')
            && is_number(&value.replace(',', "")) =>
        {
            "If its commas divide thousands, use CAST(replace(..., ',', '') AS DOUBLE); if they are decimal commas, the option decimal=,"
        }
        () if value.get(..4).is_some_and(is_number) && value.get(4..5) == Some("-") => {
            "TRY_CAST(... AS TIMESTAMP) turns invalid timestamps into NULL"
        }
        () if value.contains(',') && is_number(&value.replace(['.', ','], "")) => {
            "The option decimal=, reads numbers with a decimal comma"
        }
        () => "TRY_CAST(... AS DOUBLE) turns non-numeric values into NULL",
    }
}
