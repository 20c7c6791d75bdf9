//! Runs the fuzzer's seed inputs, and the inputs with which the fuzzer has found bugs.

use std::fs;
use std::path::Path;

use super::TARGETS;

#[test]
fn seeds_and_everything_ever_found_do_no_harm() {
    let found = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/found");
    for target in &TARGETS {
        (target.seeds)().iter().for_each(|seed| (target.run)(seed));
        let Ok(inputs) = fs::read_dir(found.join(target.name)) else { continue };
        for input in inputs {
            let path = input.expect("an input").path();
            println!("{}", path.display());
            (target.run)(&fs::read(path).expect("its bytes"));
        }
    }
}
