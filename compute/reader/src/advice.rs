//! Tells users why a column has its type, and how to read it in another way.

use crate::date::{DateOrders, looks_like_date};
use crate::layout::ColumnLayout;
use crate::tally::hour_digits;

pub fn why_type(column: &ColumnLayout) -> String {
    let because = column.witness.as_ref().map(|witness| format!(" because of {witness}"));
    format!("{} is {}{}", column.name, column.seen.type_name(), because.unwrap_or_default())
}

/// Returns advice on how to read a text column as numbers or dates.
pub fn remedy(column: &ColumnLayout) -> String {
    let name = &column.name;
    let value = column.witness.as_ref().map_or("", |witness| &witness.value);
    // A string of JSON has its quotes.
    let unquoted = value.trim_matches('"');
    let has_option = !name.contains('.');
    match () {
        () if column.has_versions() => format!(
            "Its values seem to be versions, where '1.10' follows '1.9'. string_to_array({name}, '.')::INT[] has \
             their order, and the option type.{name}=double reads them as numbers"
        ),
        () if has_option && unquoted != value && DateOrders::of(unquoted).is_some() => {
            format!("The option type.{name}=date reads such dates, with dates=day-first or dates=month-first")
        }
        () if has_option && unquoted != value && column.parse_date(unquoted).is_some() => {
            format!("The option type.{name}=date reads such dates")
        }
        () => general_remedy(value, unquoted).to_owned(),
    }
}

fn general_remedy(value: &str, unquoted: &str) -> &'static str {
    let is_number = |text: &str| text.parse::<i64>().is_ok();
    let is_date = |text: &str| {
        matches!(Vec::from_iter(text.split(['.', '/', '-']).map(str::len))[..], [1..=2, 1..=2, 4])
            && is_number(&text.replace(['.', '/', '-'], ""))
    };
    match () {
        () if hour_digits(unquoted).is_some() => "CAST(... AS TIME) reads times of day",
        () if is_date(value) => "The option dates=day-first or dates=month-first reads such dates",
        () if looks_like_date(unquoted)
            || value.matches('/').count() == 2
            || unquoted.split(' ').any(is_date) =>
        {
            "to_date(..., FORMAT) and to_timestamp(..., FORMAT) read other dates and times, with a FORMAT such as '%d %b %y'"
        }
        () if value.split(',').skip(1).all(|group| group.len() == 3)
            && value.contains(',')
            && is_number(&value.replace(',', "")) =>
        {
            "If its commas divide thousands, use CAST(replace(..., ',', '') AS DOUBLE); if they are decimal commas, the option decimal=,"
        }
        () if unquoted.get(..4).is_some_and(is_number) && unquoted.get(4..5) == Some("-") => {
            "TRY_CAST(... AS TIMESTAMP) turns invalid timestamps into NULL"
        }
        () if value.contains(',') && is_number(&value.replace(['.', ','], "")) => {
            "The option decimal=, reads numbers with a decimal comma"
        }
        () => "TRY_CAST(... AS DOUBLE) turns non-numeric values into NULL",
    }
}

/// Returns the error message for a function that rejects its argument's type. If the argument is a column
/// whose type was inferred, the message quotes the value that caused this inference. `arguments` are
/// the names of the columns in the calls, in lower case.
pub fn wrong_argument(
    arguments: &[String],
    is_mentioned: impl Fn(&str) -> bool,
    columns: Vec<ColumnLayout>,
    function: &str,
    takes_text: bool,
) -> String {
    let inferred = columns.into_iter().filter(|column| column.witness.is_some());
    let (texts, typed): (Vec<_>, Vec<_>) = inferred.partition(|column| column.seen.data_type().is_string());
    let is_argument = |column: &&ColumnLayout| arguments.contains(&column.name.to_lowercase());
    if let Some(column) =
        typed.iter().find(is_argument).filter(|_| takes_text || !texts.iter().any(|it| is_argument(&it)))
    {
        let name = &column.name;
        let type_name = column.seen.type_name();
        return format!(
            "{function} does not take {type_name}: {}. The option type.{name}=text reads it as text, and CAST converts it",
            why_type(column)
        );
    }
    let mut meant: Vec<&ColumnLayout> = texts.iter().filter(is_argument).collect();
    if meant.is_empty() {
        // No argument has the name of a text column, but a subquery may have renamed one. Fall back to the
        // text columns that hold mostly numbers and are mentioned anywhere in the statement.
        meant =
            texts.iter().filter(|column| column.has_numbers_as_text && is_mentioned(&column.name)).collect();
    }
    let Some(first) = meant.first() else { return format!("{function} does not take values of this type") };
    let causes: Vec<String> = meant.iter().map(|column| why_type(column)).collect();
    format!("{function} does not take text: {}. {}", causes.join("; "), remedy(first))
}
