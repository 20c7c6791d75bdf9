//! Handles column types that come from the user. The user can *choose* the type of a single column
//! ([`Options::types`]), or *declare* all columns of the table ([`Options::columns`]).

use std::borrow::Cow;

use arrow::datatypes::{DataType, TimeUnit};
use arrow::temporal_conversions::date32_to_datetime;

use crate::inferred_type::InferredType;
use crate::options::{Notation, Options};
use crate::{date, number};

/// Returns the index of the declared column `name`. An exact match is preferred; otherwise case is ignored.
pub fn by_name(declared: &[(String, InferredType)], name: &str) -> Option<usize> {
    let exact = declared.iter().position(|(known, _)| known == name);
    exact.or_else(|| declared.iter().position(|(known, _)| known.eq_ignore_ascii_case(name)))
}

/// Maps each field of a CSV file to its declared column: by name if the header has all declared names, and
/// otherwise by position. The columns in `folders` get their values from folder names, so they are not
/// expected in the file.
pub fn places(
    declared: &[(String, InferredType)],
    names: &[&str],
    folders: &[(String, String)],
) -> Result<Vec<Option<usize>>, String> {
    let is_in_file = |at: &usize| !folders.iter().any(|(name, _)| by_name(declared, name) == Some(*at));
    let expected: Vec<usize> = (0..declared.len()).filter(is_in_file).collect();
    let named: Vec<Option<usize>> = names.iter().map(|name| by_name(declared, name)).collect();
    let is_once = |at: &usize| named.iter().filter(|place| **place == Some(*at)).count() == 1;
    if names.is_empty() || expected.iter().all(is_once) {
        return Ok(named);
    }
    if let Some((at, _)) = named
        .iter()
        .enumerate()
        .find(|(at, place)| place.is_some_and(|place| place != *at && expected.get(*at) != Some(&place)))
    {
        let names = (names[at], names.join(", "));
        return Err(format!(
            "{} is declared at another place, and the header does not have all declared names: {}",
            names.0, names.1
        ));
    }
    match names.len() {
        fields if fields == expected.len() => Ok(expected.into_iter().map(Some).collect()),
        fields if fields == declared.len() => Ok((0..fields).map(Some).collect()),
        fields => Err(format!("there are {fields} fields, but {} columns are declared", expected.len())),
    }
}

/// Returns the type that the user has set for the column `name`, in `options.types` or else in
/// `options.columns`.
pub fn type_of<'a>(options: &'a Options, name: &str) -> Option<&'a InferredType> {
    options.types.get(name).or_else(|| Some(&options.columns[by_name(&options.columns, name)?].1))
}

/// Rewrites a value into the form from which Arrow can parse `data_type`. Returns `None` if Arrow would
/// truncate the value.
pub fn for_cast<'a>(text: &'a str, data_type: &DataType, notation: Notation) -> Option<Cow<'a, str>> {
    let digits = |fraction: &str| fraction.trim_end_matches('0').len();
    match data_type {
        _ if data_type.is_integer() => {
            let text = number::normal(text, notation)?;
            match text.split_once('.') {
                Some((whole, fraction)) => (digits(fraction) == 0).then(|| whole.to_owned().into()),
                None => Some(text),
            }
        }
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => {
            let text = number::normal(text, notation)?;
            let needed = text.split_once('.').map_or(0, |(_, fraction)| digits(fraction));
            (needed <= usize::try_from(*scale).ok()?).then_some(text)
        }
        _ if data_type.is_floating() => number::normal(text, notation),
        DataType::Date32 => match date::date(text, notation.dates) {
            Some(days) => Some(date32_to_datetime(days)?.date().to_string().into()),
            None => {
                let is_midnight =
                    text.get(11..).is_none_or(|rest| rest.trim_matches(['0', ':', '.']).is_empty());
                is_midnight.then_some(text.into())
            }
        },
        DataType::Timestamp(unit, _) => {
            let kept = match unit {
                TimeUnit::Second => 0,
                TimeUnit::Millisecond => 3,
                TimeUnit::Microsecond => 6,
                TimeUnit::Nanosecond => 9,
            };
            let fraction = text
                .split_once('.')
                .and_then(|(_, rest)| rest.split(|next: char| !next.is_ascii_digit()).next());
            (fraction.map_or(0, digits) <= kept).then_some(text.into())
        }
        _ => Some(text.into()),
    }
}
