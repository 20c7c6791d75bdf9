//! Tests that `docs/develop/checking.md` lists exactly the fault classes of the simulator, with the same
//! descriptions as in the code.

use quorate_sim::FaultClass;

/// Returns the table row that documents a fault class.
fn row(class: FaultClass) -> String {
    let counters: Vec<&str> = class.counters().iter().map(|counter| counter.name().trim()).collect();
    let (name, group, text) = (class.name(), class.group().name(), class.description());
    format!("| `{name}` | {group} | {text} | {} |", counters.join(", "))
}

#[test]
fn every_fault_class_is_documented() {
    let page = include_str!("../../../../docs/develop/checking.md");
    let (_, section) = page.split_once("\n## Faults\n").expect("a section about faults");
    let (section, _) = section.split_once("\n## ").expect("another section");
    let documented: Vec<&str> = section.lines().filter(|line| line.starts_with("| `")).collect();
    let expected: Vec<String> = FaultClass::ALL.iter().map(|class| row(*class)).collect();
    assert_eq!(documented, expected, "the table must be:\n{}", expected.join("\n"));
}
