//! Golden-file tests of scripted scenarios. Update their recorded output with
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate-zab scripts`, and review the difference.

use quorate_golden::{Detail, conform, each_script, run};

use crate::common::Adapter;

/// Runs Zab's own scripts, whose transcripts show every message.
#[test]
fn own_scripts() {
    each_script("tests/scripts", |path| run::<Adapter>(path, Detail::Full));
}

/// Runs the conformance scripts. Every consensus core must produce the same transcript for them.
#[test]
fn conformance_scripts() {
    each_script("../../proof/golden/scripts/conformance", conform::<Adapter>);
}
