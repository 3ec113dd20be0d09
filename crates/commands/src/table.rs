//! Formats lists in aligned columns that fit the terminal.

use serde::Serialize;
use serde_json::Value;
use unicode_width::UnicodeWidthStr;

use crate::failure::Failure;
use crate::output::{self, Colour, Format, Paint, printable};

/// Space between two columns.
const GAP: &str = "  ";
/// Width to which a column of text may be narrowed, by breaking it between words.
const MIN_TEXT_WIDTH: usize = 20;

/// Columns, separated by spaces. Each is `TITLE=KEY`: its title, with `_` for a space, and the key of its value in each
/// row, such as `id` or `headers/reason`. Without a key, it is the title in lower case. A second `=` may follow, with a
/// prefix that is removed from all values, since the title shows it already.
#[derive(Clone, Copy)]
pub(crate) struct Columns(pub(crate) &'static str);

impl Columns {
    fn of(self, rows: &[Value]) -> Vec<TextColumn> {
        self.0.split(' ').map(|each| column(each, rows)).collect()
    }
}

fn column(column: &str, rows: &[Value]) -> TextColumn {
    let mut parts = column.split('=');
    let title = parts.next().unwrap_or_default();
    let pointer = format!("/{}", parts.next().unwrap_or(&title.to_lowercase()));
    let prefix = parts.next().unwrap_or_default();
    let values = || rows.iter().map(|row| row.pointer(&pointer).unwrap_or(&Value::Null));
    let is_number = values().any(Value::is_number);
    let cells = values().map(cell).map(|cell| match cell.strip_prefix(prefix) {
        Some(rest) => rest.to_owned(),
        None => cell,
    });
    TextColumn::new(&title.replace('_', " "), cells.collect(), is_number)
}

/// Formats rows; an unknown or absent value is `-`. `width` is the terminal's, if there is one.
pub(crate) fn render(columns: Columns, rows: &[Value], paint: Paint, width: Option<usize>) -> String {
    lay_out(&columns.of(rows), |_| None, paint, width)
}

/// Formats rows so that each stays in one place: as one table if that fits, else [as blocks](render_blocks).
pub(crate) fn render_unsplit(columns: Columns, rows: &[Value], paint: Paint, width: usize) -> String {
    match fits(&columns.of(rows), width) {
        true => render(columns, rows, paint, Some(width)),
        false => render_blocks(columns, rows, paint, Some(width)),
    }
}

/// Formats each row as one line. Columns that do not fit beside the earlier ones are left out, and the column `text` is cut.
pub(crate) fn render_lines(columns: Columns, text: &str, rows: &[Value], paint: Paint, width: usize) -> String {
    let (mut columns, mut free) = (columns.of(rows), width + GAP.len());
    columns.retain(|column| {
        let most = if column.cells[0] == text {
            2 * MIN_TEXT_WIDTH
        } else {
            width
        };
        let left = free.checked_sub(column.widest.min(most) + GAP.len());
        left.inspect(|left| free = *left).is_some()
    });
    for column in columns.iter_mut().filter(|column| column.cells[0] == text) {
        let most = 2 * MIN_TEXT_WIDTH + free;
        let cut = |cell: &String| match cell.width() <= most {
            true => cell.clone(),
            false => broken(cell, most - 1).swap_remove(0) + "…",
        };
        *column = TextColumn::new(text, column.cells[1..].iter().map(cut).collect(), false);
    }
    side_by_side(&Vec::from_iter(&columns), None, &|_| None, paint, usize::MAX)
}

/// Formats each row as a block of lines, with the title of a column and its value in each.
pub(crate) fn render_blocks(columns: Columns, rows: &[Value], paint: Paint, width: Option<usize>) -> String {
    blocks(&columns.of(rows), paint, width.unwrap_or(usize::MAX))
}

fn blocks(columns: &[TextColumn], paint: Paint, width: usize) -> String {
    let turned = |row: usize| {
        let cells = columns[1..].iter().map(|column| column.cells[row].clone());
        TextColumn::new(&columns[0].cells[row], cells.collect(), false)
    };
    let block = |row| side_by_side(&[&turned(0), &turned(row)], None, &|_| None, paint, width);
    Vec::from_iter((1..columns[0].cells.len()).map(block)).join("\n")
}

/// Prints rows on standard output, as a table or as JSON.
pub(crate) fn print_rows(rows: &[impl Serialize], columns: Columns, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return output::print_json(rows);
    }
    let rows: Result<Vec<Value>, _> = rows.iter().map(serde_json::to_value).collect();
    let rows = rows.map_err(anyhow::Error::from)?;
    output::write(render(columns, &rows, Paint::for_stdout(), output::columns()))
}

/// A column whose values are formatted.
pub(crate) struct TextColumn {
    /// The title, then a cell for each row.
    cells: Vec<String>,
    is_number: bool,
    /// Width of the title and all values.
    pub(crate) widest: usize,
    /// Width of the column if its text is broken.
    narrowest: usize,
}

impl TextColumn {
    pub(crate) fn new(title: &str, mut cells: Vec<String>, is_number: bool) -> Self {
        cells.insert(0, title.to_owned());
        let widest = cells.iter().map(|cell| cell.width()).max().unwrap_or(0);
        let words = cells
            .iter()
            .flat_map(|cell| cell.split(' ').map(UnicodeWidthStr::width));
        let narrowest = match is_number {
            true => widest,
            false => words.max().unwrap_or(0).max(MIN_TEXT_WIDTH).min(widest),
        };
        Self {
            cells,
            is_number,
            widest,
            narrowest,
        }
    }

    /// The title, which is row 0, or a value, with space up to the width of all.
    pub(crate) fn padded(&self, row: usize) -> String {
        self.aligned(&self.cells[row], self.widest)
    }

    fn aligned(&self, text: &str, width: usize) -> String {
        let space = " ".repeat(width.saturating_sub(text.width()));
        match self.is_number {
            true => space + text,
            false => text.to_owned() + &space,
        }
    }
}

/// Formats a title line and one line per row, in the colour of the row. Numbers are aligned to the right, everything
/// else to the left.
///
/// Columns that exceed `width` together are narrowed. Columns that still do not fit follow in a further table, which
/// begins with the first column again.
pub(crate) fn lay_out(
    columns: &[TextColumn],
    colour: impl Fn(usize) -> Option<Colour>,
    paint: Paint,
    width: Option<usize>,
) -> String {
    let width = width.unwrap_or(usize::MAX);
    let mut tables: Vec<Vec<&TextColumn>> = Vec::new();
    for column in columns {
        match tables.last_mut() {
            Some(table) if total(table.iter().map(|other| other.narrowest)) + GAP.len() + column.narrowest <= width => {
                table.push(column);
            }
            Some(_) => tables.push(vec![&columns[0], column]),
            None => tables.push(vec![column]),
        }
    }
    Vec::from_iter(
        tables
            .iter()
            .map(|table| side_by_side(table, None, &colour, paint, width)),
    )
    .join("\n")
}

/// Formats columns so that each row stays in one place. If they do not fit, the last column gets a line of its own below
/// each row. If the other columns do not fit either, each row becomes a block of lines.
pub(crate) fn lay_out_unsplit(columns: &[TextColumn], paint: Paint, width: usize) -> String {
    let (beside, below) = match columns {
        all if fits(all, width) => (all, None),
        [others @ .., last] if fits(others, width) => (others, Some(last)),
        all => return blocks(all, paint, width),
    };
    side_by_side(&Vec::from_iter(beside), below, &|_| None, paint, width)
}

/// Whether the columns fit side by side, once their text is broken.
pub(crate) fn fits(columns: &[TextColumn], width: usize) -> bool {
    total(columns.iter().map(|column| column.narrowest)) <= width
}

/// Formats one table, even if it is wider than `width`. Each cell of `below` follows its row, indented.
fn side_by_side(
    table: &[&TextColumn],
    below: Option<&TextColumn>,
    colour: &dyn Fn(usize) -> Option<Colour>,
    paint: Paint,
    width: usize,
) -> String {
    let mut text = String::new();
    let widths = widths(table, width);
    for row in 0..table[0].cells.len() {
        let colour = match row {
            0 => Some(Colour::Bold),
            row => colour(row - 1),
        };
        let last_line = below.map(|column| format!("{GAP}{}", column.cells[row]));
        for line in lines(table, &widths, row).into_iter().chain(last_line) {
            match colour {
                Some(colour) => text.push_str(&paint.paint(colour, line)),
                None => text.push_str(&line),
            }
            text.push('\n');
        }
    }
    text
}

/// The width of columns side by side.
fn total(widths: impl ExactSizeIterator<Item = usize>) -> usize {
    let gaps = GAP.len() * widths.len().saturating_sub(1);
    widths.sum::<usize>() + gaps
}

/// The width of each column: narrows the widest ones until all fit.
fn widths(table: &[&TextColumn], width: usize) -> Vec<usize> {
    let mut widths: Vec<usize> = table.iter().map(|column| column.widest).collect();
    for _ in width..total(widths.iter().copied()) {
        let broken = (0..table.len()).filter(|column| widths[*column] > table[*column].narrowest);
        match broken.max_by_key(|column| widths[*column]) {
            Some(widest) => widths[widest] -= 1,
            None => break,
        }
    }
    widths
}

/// The lines of a row.
fn lines(table: &[&TextColumn], widths: &[usize], row: usize) -> Vec<String> {
    let cells = table.iter().zip(widths);
    let cells: Vec<_> = cells
        .map(|(column, width)| broken(&column.cells[row], *width))
        .collect();
    let height = cells.iter().map(Vec::len).max().unwrap_or(0);
    let line = |nth: usize| {
        let parts = table
            .iter()
            .zip(widths)
            .zip(&cells)
            .map(|((column, width), cell)| column.aligned(cell.get(nth).map_or("", String::as_str), *width));
        parts.collect::<Vec<_>>().join(GAP).trim_end().to_owned()
    };
    (0..height).map(line).collect()
}

/// Breaks text between words into lines of up to `width` columns. A longer word has a line of its own.
fn broken(text: &str, width: usize) -> Vec<String> {
    if text.width() <= width {
        return vec![text.to_owned()];
    }
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.width() + 1 + word.width() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Number(number) => number.to_string(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => printable(text).into_owned(),
        Value::Array(values) if values.is_empty() => "-".to_owned(),
        Value::Array(values) => values.iter().map(cell).collect::<Vec<_>>().join(", "),
        Value::Object(counts) => {
            let counted = counts.iter().filter(|(_, count)| count.as_u64() != Some(0));
            let counts: Vec<_> = counted
                .map(|(name, count)| format!("{}={}", printable(name), cell(count)))
                .collect();
            if counts.is_empty() {
                "-".to_owned()
            } else {
                counts.join(", ")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_absent_values_shown() {
        let rows: Vec<Value> = serde_json::from_str(
            r#"[{"node":"a","epoch":1763722345123,"in":true,"dropped":{"slow":2,"full":0}},
                {"node":"node-b","epoch":7,"in":false,"patterns":["a:*","b"]},
                {"node":"c","epoch":8,"in":true,"patterns":[]}]"#,
        )
        .unwrap();
        let columns = Columns("NODE EPOCH IN DROPPED PATTERNS");
        assert_eq!(
            render(columns, &rows, Paint::NONE, None),
            "NODE            EPOCH  IN   DROPPED  PATTERNS\n\
             a       1763722345123  yes  slow=2   -\n\
             node-b              7  no   -        a:*, b\n\
             c                   8  yes  -        -\n"
        );
    }

    #[test]
    fn an_unsplit_table_that_does_not_fit_becomes_a_block_for_each_row() {
        let rows: Vec<Value> = serde_json::from_str(
            r#"[{"id":"9f86d081884c7d65","title":"the disk of db-1 will be full in an hour"},{"id":"0a41"}]"#,
        )
        .unwrap();
        let columns = Columns("ALERT=id TITLE");
        let at = |width| render_unsplit(columns, &rows, Paint::NONE, width);
        assert_eq!(at(38), render(columns, &rows, Paint::NONE, Some(38)));
        assert_eq!(
            at(37),
            "ALERT  9f86d081884c7d65\n\
             TITLE  the disk of db-1 will be full\n\
             \x20      in an hour\n\
             \n\
             ALERT  0a41\n\
             TITLE  -\n"
        );
    }

    #[test]
    fn the_last_column_moves_below_its_row_before_rows_become_blocks() {
        let columns = [("NAME", "depth"), ("HOST", "web1"), ("PLOT", "▁▄█")];
        let columns = columns.map(|(title, cell)| TextColumn::new(title, vec![cell.to_owned()], false));
        let at = |width| lay_out_unsplit(&columns, Paint::NONE, width);
        assert_eq!(at(17), "NAME   HOST  PLOT\ndepth  web1  ▁▄█\n");
        assert_eq!(at(16), "NAME   HOST\n  PLOT\ndepth  web1\n  ▁▄█\n");
        assert_eq!(at(10), "NAME  depth\nHOST  web1\nPLOT  ▁▄█\n");
    }

    #[test]
    fn a_table_fits_the_terminal_and_shows_everything() {
        let rows: Vec<Value> = serde_json::from_str(
            r#"[{"id":"9f86d081884c7d65","count":17,"title":"the disk of db-1 will be full in an hour","by":"ops"},
                {"id":"0a41","count":3,"title":"世界 世界 世界 世界 世界","by":null}]"#,
        )
        .unwrap();
        let columns = Columns("ALERT=id COUNT TITLE BY");
        let at = |width| render(columns, &rows, Paint::NONE, Some(width));
        assert_eq!(at(70), render(columns, &rows, Paint::NONE, None));
        assert_eq!(
            at(52),
            "ALERT             COUNT  TITLE                   BY\n\
             9f86d081884c7d65     17  the disk of db-1 will   ops\n\
             \x20                        be full in an hour\n\
             0a41                  3  世界 世界 世界 世界     -\n\
             \x20                        世界\n"
        );
        assert_eq!(
            at(30),
            "ALERT             COUNT\n\
             9f86d081884c7d65     17\n\
             0a41                  3\n\
             \n\
             ALERT             TITLE\n\
             9f86d081884c7d65  the disk of db-1\n\
             \x20                 will be full in an\n\
             \x20                 hour\n\
             0a41              世界 世界 世界 世界\n\
             \x20                 世界\n\
             \n\
             ALERT             BY\n\
             9f86d081884c7d65  ops\n\
             0a41              -\n"
        );
    }
}
