//! Scenarios of atomic commit: `tests/scripts/*.txt`. Update the recorded output with
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate-commit scripts`, and review the difference. The expectations
//! (`expect`, `doubt`, `value`) and the observer's properties are checked during an update, too.

use quorate_commit::Paper;

use crate::common::script::Script;

#[test]
fn scripts() {
    quorate_golden::each_script("tests/scripts", |path| {
        Ok(goldenscript::run(&mut Script::<Paper>::default(), path)?)
    });
}
