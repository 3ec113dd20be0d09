//! Fills the template of a page with the values of constants.
//!
//! | in the template | meaning |
//! | --- | --- |
//! | a line `@source FILE…` | `source::NAME` is a constant of the first file; further files have its imports |
//! | `{source::A / 2}` | the value of the expression, such as `2,048` |
//! | `{source::A in MiB}` | the value with one of the [`UNITS`], such as `16 MiB` |

use std::path::Path;

use super::constants::{Constants, HOUR, MINUTE, SECOND};

const UNITS: [(&str, u64); 11] = [
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("MB", 1_000_000),
    ("million", 1_000_000),
    ("s", SECOND),
    ("min", MINUTE),
    ("minutes", MINUTE),
    ("hours", HOUR),
    ("days", 24 * HOUR),
    ("years", 365 * 24 * HOUR),
];

/// Returns the page. The template's files are relative to `folder`, and are named before their first use.
pub(super) fn fill(template: &str, folder: &Path) -> Result<String, String> {
    let mut constants = Constants::default();
    let mut page = String::new();
    for (index, line) in template.lines().enumerate() {
        let at_line = |why| format!("line {}: {why}", index + 1);
        match line.strip_prefix('@') {
            Some(source) => add_source(&mut constants, source, folder).map_err(at_line)?,
            None => page += &fill_line(line, &constants).map_err(at_line)?,
        }
    }
    Ok(page)
}

fn add_source(constants: &mut Constants, line: &str, folder: &Path) -> Result<(), String> {
    let (source, files) = line.split_once(' ').ok_or("expected `@source FILE`")?;
    let read = |file| std::fs::read_to_string(folder.join(file)).map_err(|err| format!("cannot read {file}: {err}"));
    constants.add(source, files.split_whitespace().map(read).collect::<Result<_, _>>()?)
}

fn fill_line(mut line: &str, constants: &Constants) -> Result<String, String> {
    let mut filled = String::new();
    while let Some((before, rest)) = line.split_once('{') {
        let (placeholder, after) = rest.split_once('}').ok_or("a `{` has no `}`")?;
        filled += before;
        filled += &figure(placeholder, constants)?;
        line = after;
    }
    Ok(filled + line + "\n")
}

fn figure(placeholder: &str, constants: &Constants) -> Result<String, String> {
    let Some((expression, unit)) = placeholder.split_once(" in ") else {
        return constants.evaluate(placeholder).map(grouped);
    };
    let value = constants.evaluate(expression)?;
    match UNITS.iter().find(|(name, _)| *name == unit) {
        Some((_, size)) if value.is_multiple_of(*size) => Ok(format!("{} {unit}", grouped(value / size))),
        Some(_) => Err(format!("`{expression}` is no whole number of {unit}; use another unit")),
        None => Err(format!("there is no unit `{unit}`")),
    }
}

/// A number with commas between its thousands.
pub(super) fn grouped(number: impl ToString) -> String {
    let mut digits = number.to_string();
    for at in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

#[test]
fn figures_are_grouped_and_never_rounded() {
    let fill = |template| fill(template, Path::new("."));
    let page = fill("{1 << 20} bytes are {1 << 20 in KiB}.");
    assert_eq!(page.unwrap(), "1,048,576 bytes are 1,024 KiB.\n");
    let error = fill("\n{1536 in KiB}").unwrap_err();
    assert_eq!(error, "line 2: `1536` is no whole number of KiB; use another unit");
}
