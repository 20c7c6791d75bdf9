//! Decides whether a query may order, compare or store columns of text that hold numbers or times.

use crate::advice::{remedy, why_type};
use crate::layout::ColumnLayout;
use crate::tally::Spellings;

/// What a query does with some operands.
#[derive(Clone, Copy, PartialEq)]
pub enum Use {
    Order,
    /// Tests them for equality with each other.
    Match,
    /// Tests one for equality with literals, as in `x <> 'NA'`. There the user means to compare text.
    Select,
    /// Puts one beside a string such as '2026-12-31'.
    Date,
}

/// Fails if this use of the columns would give another answer than the same use of their numbers or times.
pub fn check_use(how: Use, columns: &[ColumnLayout]) -> Result<(), String> {
    for column @ ColumnLayout { name, spellings: Spellings { has_numbers, has_dates }, .. } in columns {
        if column.has_dates_as_text && how != Use::Select {
            return Err(format!(
                "the query uses the dates in {name} as text, and also orders or compares them. The option \
                 type.{name}=date, with dates=day-first or month-first, makes them dates whose text is like \
                 2026-12-31. Or use to_date({name}, FORMAT) with a FORMAT such as '%d.%m.%Y'"
            ));
        }
        let is_wrong = match how {
            Use::Order => true,
            Use::Match => *has_dates || *has_numbers && !column.has_versions(),
            Use::Date => *has_dates,
            Use::Select => false,
        };
        if is_wrong && column.has_numbers_as_text {
            let as_text = match name.contains('.') {
                true => "… || ''".to_owned(),
                false => format!("The option type.{name}=text"),
            };
            return Err(format!(
                "{}, so it would be ordered and compared as text. {}. {as_text} compares it as text",
                why_type(column),
                remedy(column)
            ));
        }
    }
    let mut times = columns.iter().filter(|column| column.time_form().is_some());
    match times.next().and_then(|first| Some((first, times.find(|it| it.time_form() != first.time_form())?)))
    {
        Some((first, other)) => Err(format!(
            "the times in {} and {} are written in different ways: compare them with CAST(… AS TIMESTAMP)",
            first.name, other.name
        )),
        None => Ok(()),
    }
}

/// Fails if a file with types would declare text that [`check_use`] refuses to order. No later query could
/// tell that its type was a guess.
pub fn check_stored(column: &ColumnLayout) -> Result<(), String> {
    fn unordered(column: &ColumnLayout) -> Option<&ColumnLayout> {
        let is_unordered = column.has_numbers_as_text || column.has_dates_as_text;
        is_unordered.then_some(column).or_else(|| column.fields.iter().find_map(unordered))
    }
    let Some(found) = unordered(column) else { return Ok(()) };
    let name = &column.name;
    if found.has_dates_as_text {
        return Err(format!(
            "the query uses the dates in {name} as text, so the output would declare them as text. The option \
             type.{name}=date, with dates=day-first or month-first, or type.{name}=text decides that"
        ));
    }
    let as_text =
        if name.contains('.') { "… || ''".to_owned() } else { format!("The option type.{name}=text") };
    let cause = why_type(found);
    Err(format!("{cause}, so the output would declare it as text. {}. {as_text} writes text", remedy(found)))
}
