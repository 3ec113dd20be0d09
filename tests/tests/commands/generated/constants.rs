//! Reads the values of constants from source text, so that the manual can name constants that are private.
//!
//! Knows whole numbers, `* / + - << >>`, parentheses, `as`, `Duration::from_…` and the names of other constants.

use std::collections::HashMap;

/// The binary operators, from the weakest to the strongest.
const OPERATORS: [&[&str]; 3] = [&["<<", ">>"], &["+", "-"], &["*", "/"]];

/// A duration counts in milliseconds.
pub(super) const SECOND: u64 = 1_000;
pub(super) const MINUTE: u64 = 60 * SECOND;
pub(super) const HOUR: u64 = 60 * MINUTE;

/// Source texts, each under the name by which an expression reaches its constants: `source::CONSTANT`.
#[derive(Default)]
pub(super) struct Constants {
    sources: HashMap<String, String>,
}

impl Constants {
    pub(super) fn add(&mut self, source: &str, text: String) -> Result<(), String> {
        match self.sources.insert(source.to_owned(), text) {
            Some(_) => Err(format!("two sources are named `{source}`")),
            None => Ok(()),
        }
    }

    pub(super) fn evaluate(&self, expression: &str) -> Result<u64, String> {
        self.evaluate_in("", expression)
    }

    fn evaluate_in(&self, source: &str, expression: &str) -> Result<u64, String> {
        let mut parser = Parser {
            constants: self,
            source,
            rest: expression,
        };
        let value = parser.operation(0)?;
        match parser.rest.trim() {
            "" => Ok(value),
            rest => Err(format!("cannot evaluate `{rest}`")),
        }
    }

    fn value_of(&self, source: &str, name: &str) -> Result<u64, String> {
        let Some(text) = self.sources.get(source) else {
            return Err(format!("there is no source `{source}` for `{name}`"));
        };
        match definitions(text, name)[..] {
            [expression] => self
                .evaluate_in(source, expression)
                .map_err(|why| format!("in `{source}::{name} = {expression}`: {why}")),
            [] => Err(format!("`{source}` has no constant `{name}`")),
            _ => Err(format!("`{source}` has several constants `{name}`")),
        }
    }
}

/// The `EXPRESSION` of each `const NAME: TYPE = EXPRESSION;` that is not in a comment.
fn definitions<'a>(text: &'a str, name: &str) -> Vec<&'a str> {
    let start = format!("const {name}:");
    let expressions = text.match_indices(&start).filter_map(|(at, _)| {
        let is_comment = text[..at].rsplit('\n').next()?.contains("//");
        let (_, rest) = text[at..].split_once('=')?;
        let (expression, _) = rest.split_once(';')?;
        (!is_comment).then_some(expression.trim())
    });
    expressions.collect()
}

/// Evaluates an expression while reading it.
struct Parser<'a> {
    constants: &'a Constants,
    /// Where names without `source::` are looked up.
    source: &'a str,
    rest: &'a str,
}

impl<'a> Parser<'a> {
    /// Reads operands that are joined by the operators of this `level` of [`OPERATORS`], or by stronger operators.
    fn operation(&mut self, level: usize) -> Result<u64, String> {
        let Some(operators) = OPERATORS.get(level) else {
            let value = self.operand()?;
            if self.skip("as ") {
                self.word();
            }
            return Ok(value);
        };
        let mut left = self.operation(level + 1)?;
        while let Some(operator) = operators.iter().find(|operator| self.skip(operator)) {
            let right = self.operation(level + 1)?;
            left = apply(left, operator, right).ok_or_else(|| format!("`{left} {operator} {right}` has no value"))?;
        }
        Ok(left)
    }

    fn operand(&mut self) -> Result<u64, String> {
        let whole = self.rest.trim();
        let unknown = || format!("cannot evaluate `{whole}`");
        let word = self.word();
        if self.skip("(") {
            let factor = match word {
                "" | "Duration::from_millis" => 1,
                "Duration::from_secs" => SECOND,
                "Duration::from_mins" => MINUTE,
                "Duration::from_hours" => HOUR,
                _ => return Err(unknown()),
            };
            let value = self.operation(0)?;
            return value.checked_mul(factor).filter(|_| self.skip(")")).ok_or_else(unknown);
        }
        if !word.starts_with(char::is_alphabetic) {
            return word.replace('_', "").parse().map_err(|_| unknown());
        }
        let (source, name) = word.split_once("::").unwrap_or((self.source, word));
        self.constants.value_of(source, name)
    }

    /// Reads a number or a path, which is empty if something else follows.
    fn word(&mut self) -> &'a str {
        let text = self.rest.trim_start();
        self.rest = text.trim_start_matches(|char: char| char.is_alphanumeric() || "_:".contains(char));
        &text[..text.len() - self.rest.len()]
    }

    /// Reads `token` if it follows.
    fn skip(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }
}

fn apply(left: u64, operator: &str, right: u64) -> Option<u64> {
    let power = || 2_u64.checked_pow(right.try_into().ok()?);
    match operator {
        "<<" => left.checked_mul(power()?),
        ">>" => left.checked_div(power()?),
        "+" => left.checked_add(right),
        "-" => left.checked_sub(right),
        "*" => left.checked_mul(right),
        "/" => left.checked_div(right),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::Constants;

    const FILE: &str = r#"
        /// Was `const KIB: usize = 1000;`.
        const KIB: usize = 1_024;
        pub(crate) const BYTES: u64 =
            4 * KIB as u64;
        const BYTES_OF_ALL: u64 = 2 * BYTES;
        pub const AGE: Duration = Duration::from_secs(2 * 60);
        const NAME_BYTES: usize = "name".len();
        const TWICE: u8 = 1;
        const TWICE: u8 = 2;
    "#;

    fn evaluate(expression: &str) -> Result<u64, String> {
        let mut constants = Constants::default();
        constants.add("file", FILE.to_owned())?;
        constants.evaluate(expression)
    }

    #[test]
    fn expressions_have_the_values_that_rust_gives_them() {
        for (expression, value) in [
            ("1 + 2 * 3", 7),
            ("(1 + 2) * 3", 9),
            ("10 - 3 - 2", 5),
            ("20 / 8 * 5", 10),
            ("1 << 2 + 1", 8),
            ("64 >> 2", 16),
            ("file::BYTES", 4_096),
            ("file::BYTES_OF_ALL / file::KIB", 8),
            ("file::AGE", 120_000),
            ("Duration::from_millis(1_500)", 1_500),
            ("Duration::from_mins(2)", 120_000),
            ("Duration::from_hours(2)", 7_200_000),
        ] {
            assert_eq!(evaluate(expression), Ok(value), "{expression}");
        }
    }

    #[test]
    fn an_error_names_what_cannot_be_evaluated() {
        for (expression, error) in [
            ("other::KIB", "there is no source `other` for `KIB`"),
            ("file::MIB", "`file` has no constant `MIB`"),
            ("file::TWICE", "`file` has several constants `TWICE`"),
            (
                "file::NAME_BYTES",
                r#"in `file::NAME_BYTES = "name".len()`: cannot evaluate `"name".len()`"#,
            ),
            ("file::KIB.min(2)", "cannot evaluate `.min(2)`"),
            ("Duration::from_micros(5)", "cannot evaluate `Duration::from_micros(5)`"),
            ("(1 + 2", "cannot evaluate `(1 + 2`"),
            ("1 / 0", "`1 / 0` has no value"),
            ("2 << 63", "`2 << 63` has no value"),
        ] {
            assert_eq!(evaluate(expression), Err(error.to_owned()));
        }
    }
}
