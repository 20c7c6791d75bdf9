//! A cache is [exported](quorate_node::cluster::export) as its journal.

use quorate_cache::Export;
use quorate_node::cluster::export::{Format, Written};
use quorate_storage::View;

pub struct JournalFormat;

impl Format for JournalFormat {
    const PREFIX: &'static [u8] = b"\0cache-export";
    const NOUN: &'static str = "cache";

    fn write(view: &View, write: &mut dyn FnMut(&[u8]) -> Written) -> Written {
        let mut export = Export::new(view.meta())?;
        for record in view.records()? {
            write(export.part_of(&record?.1))?;
        }
        write(export.last_part()?)
    }
}

#[cfg(test)]
mod tests {
    use quorate_golden::encodings::{Form, check, variant};
    use quorate_node::cluster::export::{Cursor, Request};

    #[test]
    fn the_encodings_are_those_of_level_6() {
        let requests = [Request::Begin(1), Request::Next(Cursor { member: 1, export: 2, part: 3 })];
        check("tests/encodings/export-level-6.txt", &Form::of(variant), requests);
    }
}
