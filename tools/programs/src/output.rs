// SPDX-License-Identifier: GPL-2.0-only
//! The two views of what a program found: a table for people, JSON for programs.

use std::env;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use mosix::document::Document;
use mosix::key::Key;
use mosix::{Error, Result};
use ratatui::crossterm::terminal;
use serde::Serialize;

pub use mosix::size::format as bytes;

/// Say what is wrong with the cluster key, if anything.
pub fn judge(program: &str, key: &Key) {
    if let Some(weakness) = key.weakness() {
        say(program, weakness);
    }
}

/// Warns of the host names that did not resolve.
pub fn report_skipped(program: &str, lookups: &mosix::resolver::Lookups) {
    for name in lookups.failed() {
        say(program, format_args!("warning: the host name '{name}' does not resolve; skipping it"));
    }
}

/// The option that selects JSON.
#[derive(clap::Args, Clone, Debug)]
pub struct Json {
    /// Print JSON instead of a table
    #[arg(
        short = 'j',
        long,
        value_name = "STYLE",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "pretty"
    )]
    json: Option<Style>,
}

impl Json {
    /// Print `value` as JSON under its `name`, or else the text.
    pub fn print<T: Serialize>(
        &self,
        name: &'static str,
        value: &T,
        text: impl FnOnce() -> String,
    ) -> Result<()> {
        let document = Document { name, value };
        let text = match self.json {
            None => return print(&text()),
            Some(Style::Pretty) => serde_json::to_string_pretty(&document),
            Some(Style::Short) => serde_json::to_string(&document),
        };
        let text = text.map_err(|error| Error::io("standard output", error.into()))?;
        print(&format!("{text}\n"))
    }

    /// Whether the option is given.
    pub fn is_wanted(&self) -> bool {
        self.json.is_some()
    }
}

/// How to print.
#[derive(clap::Args, Clone, Debug)]
pub struct Format {
    #[command(flatten)]
    json: Json,

    /// Omit the column headers
    #[arg(long)]
    no_legend: bool,

    /// Print each cell as a single word (1.0G, 1m5s), for scripts
    #[arg(long, conflicts_with = "json")]
    plain: bool,
}

/// How JSON looks.
#[derive(clap::ValueEnum, Clone, Copy, Debug)]
enum Style {
    /// Indented
    Pretty,
    /// On a single line
    Short,
}

impl Format {
    /// Print `value` as JSON under its `name`, or else the table.
    pub fn print<T: Serialize>(
        &self,
        name: &'static str,
        value: &T,
        table: impl FnOnce() -> Table,
    ) -> Result<()> {
        self.json.print(name, value, || self.render(table()))
    }

    /// The text of a table.
    pub fn render(&self, table: Table) -> String {
        let table = if self.plain { table.plain() } else { table };
        table.render(!self.no_legend)
    }

    /// Whether a table is asked for.
    pub fn is_table(&self) -> bool {
        !self.json.is_wanted()
    }

    /// Whether there is to be nothing but a table whose cells are words.
    pub fn is_plain(&self) -> bool {
        self.plain
    }

    /// The same with words for cells, whatever the command line says.
    pub fn plain(&self) -> Self {
        Self { plain: true, ..self.clone() }
    }
}

/// Print data. A reader who has seen enough is no error.
pub fn print(text: &str) -> Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Error::io("standard output", error))
        }
        _ => Ok(()),
    }
}

/// Talk to the user, on standard error. Who does not listen is no error.
pub fn say(program: &str, text: impl Display) {
    let _ = writeln!(io::stderr().lock(), "{program}: {text}");
}

/// How many columns the user sees, if standard output is a terminal.
pub fn window() -> Option<usize> {
    if !io::stdout().is_terminal() {
        return None;
    }
    let said = env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
    let seen = || terminal::size().ok().map(|(columns, _)| columns.into());
    said.or_else(seen).filter(|columns| *columns > 0)
}

/// A table in the making.
pub struct Table {
    legend: Vec<&'static str>,
    rows: Vec<Vec<String>>,
    /// How long lines may be.
    columns: Option<usize>,
    /// Whether each cell is one word.
    plain: bool,
}

impl Table {
    /// A table with these columns; those whose name begins with `>` are aligned to the right.
    pub fn new(legend: &[&'static str]) -> Self {
        Self { legend: legend.to_vec(), rows: vec![], columns: None, plain: false }
    }

    /// Cut its lines to so many columns.
    pub fn within(self, columns: Option<usize>) -> Self {
        Self { columns, ..self }
    }

    /// Make a word of each cell. The last of a line may be free text and keeps its blanks: nothing
    /// comes after it.
    pub fn plain(self) -> Self {
        Self { plain: true, ..self }
    }

    /// Add a row.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().map(|cell| printable(&cell)).collect());
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The text of the table.
    pub fn render(&self, with_legend: bool) -> String {
        let names: Vec<String> =
            self.legend.iter().map(|name| name.trim_start_matches('>').to_string()).collect();
        let lines = with_legend.then_some(&names).into_iter().chain(&self.rows);
        let lines: Vec<Vec<String>> =
            lines.map(|line| if self.plain { words(line) } else { line.clone() }).collect();
        let widths: Vec<usize> = (0..names.len())
            .map(|column| lines.iter().map(|line| width(line, column)).max().unwrap_or(0))
            .collect();
        let mut text = String::new();
        if names.is_empty() {
            return text;
        }
        for line in lines {
            let cells = line.iter().zip(&widths).zip(&self.legend).map(|((cell, &width), name)| {
                if name.starts_with('>') {
                    format!("{cell:>width$}")
                } else {
                    format!("{cell:width$}")
                }
            });
            let line = cells.collect::<Vec<_>>().join(" ");
            let cut: String = line.chars().take(self.columns.unwrap_or(usize::MAX)).collect();
            text.push_str(cut.trim_end());
            text.push('\n');
        }
        text
    }
}

fn width(line: &[String], column: usize) -> usize {
    line.get(column).map_or(0, |cell| cell.chars().count())
}

/// A text of somebody else's without what would drive the terminal.
pub fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { '?' } else { c }).collect()
}

/// A line whose cells are one word each, except for free text at its end.
fn words(line: &[String]) -> Vec<String> {
    let last = line.len().saturating_sub(1);
    let cells = line.iter().enumerate();
    cells
        .map(|(column, cell)| match amount(cell) {
            _ if cell.is_empty() => "-".to_string(),
            Some(word) => word,
            None if column == last => cell.clone(),
            None => cell.trim().replace(' ', "_"),
        })
        .collect()
}

/// An amount as one word: `1.0G` for `1.0 GiB`, `1m5s` for `1 min 5 s`; `None` for other texts.
fn amount(text: &str) -> Option<String> {
    const UNITS: [(&str, &str); 12] = [
        ("B", "B"),
        ("KiB", "K"),
        ("MiB", "M"),
        ("GiB", "G"),
        ("TiB", "T"),
        ("PiB", "P"),
        ("EiB", "E"),
        ("µs", "µs"),
        ("ms", "ms"),
        ("s", "s"),
        ("min", "m"),
        ("h", "h"),
    ];
    let words: Vec<&str> = text.split(' ').collect();
    let one = |pair: &[&str]| {
        let [number, unit] = pair else { return None };
        let (unit, rate) = unit.strip_suffix("/s").map_or((*unit, ""), |unit| (unit, "/s"));
        let (_, short) = UNITS.iter().find(|(long, _)| *long == unit)?;
        number.parse::<f64>().ok().map(|_| format!("{number}{short}{rate}"))
    };
    words.chunks(2).map(one).collect()
}

/// What is known, or a dash.
pub fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or("-".to_string(), |value| value.to_string())
}

/// Microseconds in the unit that fits.
pub fn duration(us: u64) -> String {
    match us {
        0..=999 => format!("{us} µs"),
        1_000..=999_999 => format!("{:.1} ms", us as f64 / 1e3),
        _ => format!("{:.2} s", us as f64 / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_aligned() {
        let mut table = Table::new(&[">PID", "NAME", "CMD"]);
        table.row(["1".into(), "a".into(), "x y".into()]);
        table.row(["1000".into(), "long".into(), "\x1b[2J".into()]);
        let with = " PID NAME CMD\n   1 a    x y\n1000 long ?[2J\n";
        assert_eq!(table.render(true), with);
        assert_eq!(table.render(false), with.split_once('\n').unwrap().1);
        let table = table.within(Some(11));
        assert_eq!(table.render(true), " PID NAME C\n   1 a    x\n1000 long ?\n");
    }

    #[test]
    fn plain_cells_are_words() {
        let mut table = Table::new(&["", ">USED", "FROM", "WHY"]).plain();
        table.row(["a b".into(), "1.0 GiB".into(), "".into(), "it is 5 s late".into()]);
        table.row(["c".into(), "1 min 5 s".into(), "node 2".into(), "12.0 KiB".into()]);
        let with = "-   USED FROM   WHY\na_b 1.0G -      it is 5 s late\nc   1m5s node_2 12.0K\n";
        assert_eq!(table.render(true), with);
    }

    #[test]
    fn amounts_as_words() {
        for (text, word) in [
            ("1023 B", "1023B"),
            ("48.0 KiB", "48.0K"),
            ("3.5 MiB/s", "3.5M/s"),
            ("900 µs", "900µs"),
            ("2 h 1 min", "2h1m"),
        ] {
            assert_eq!(amount(text).as_deref(), Some(word));
        }
        for text in ["", "5", "s", "3 pages", "1.0 GiB free", "x s"] {
            assert_eq!(amount(text), None, "{text}");
        }
    }

    #[test]
    fn units() {
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(49152), "48.0 KiB");
        assert_eq!(bytes((1 << 20) - 1), "1.0 MiB");
        assert_eq!(bytes(u64::MAX), "16.0 EiB");
        assert_eq!(duration(999), "999 µs");
        assert_eq!(duration(1500), "1.5 ms");
        assert_eq!(duration(2_500_000), "2.50 s");
    }
}
