//! Checks that the workflows run what the scripts offer. The checks read the text of both.

use std::collections::BTreeSet;

const CHECK: &str = include_str!("../../../../.github/workflows/check.yml");
const NIGHTLY: &str = include_str!("../../../../.github/workflows/nightly.yml");
const SOAK: &str = include_str!("../../../../scripts/soak");

#[test]
fn the_nightly_workflow_runs_each_part_of_soak() {
    let (_, cases) = SOAK.split_once("\ncase \"$what\" in\n").unwrap();
    let labels = cases.lines().filter(|line| line.starts_with(char::is_lowercase));
    let labels = labels.filter_map(|line| Some(line.split_once(')')?.0));
    let parts = BTreeSet::from_iter(
        labels
            .flat_map(|label| label.split(" | "))
            .filter(|part| *part != "all"),
    );
    let nightly = BTreeSet::from_iter(NIGHTLY.lines().filter_map(|line| line.trim().strip_prefix("- soak ")));
    assert!(parts.contains("protocol"), "{parts:?}");
    assert_eq!(nightly, parts);
}

/// Without the variable, the tests of mixed meshes are skipped and pass.
#[test]
fn the_workflow_names_the_program_of_the_last_release() {
    assert!(CHECK.contains("scripts/earlier last"));
    assert!(CHECK.contains("BELLWETHER_EARLIER=$PWD/target/last-release/bellwether"));
}
