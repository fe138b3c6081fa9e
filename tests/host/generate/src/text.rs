// SPDX-License-Identifier: GPL-2.0-only

//! Lays out paragraphs and tables.

/// The width of a page of the manual.
pub(crate) const COLUMNS: usize = 100;

fn width(text: &str) -> usize {
    text.chars().count()
}

/// Fills lines of at most `columns` characters with `words`, which are not broken.
pub(crate) fn wrap<'a>(words: impl IntoIterator<Item = &'a str>, columns: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if width(line) + 1 + width(word) <= columns => *line += &format!(" {word}"),
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Converts the code spans and the links of a doc comment to reStructuredText.
pub(crate) fn from_markdown(doc: &str) -> String {
    let (mut text, mut is_code) = (String::new(), false);
    let mut chars = doc.chars().peekable();
    while let Some(char) = chars.next() {
        match char {
            '`' => {
                is_code = !is_code;
                text += "``";
            }
            '[' if !is_code => (),
            ']' if !is_code => {
                if chars.next_if_eq(&'(').is_some() {
                    chars.find(|char| *char == ')');
                }
            }
            _ => text.push(char),
        }
    }
    text
}

/// Returns a heading that is underlined with `mark`.
pub(crate) fn heading(title: &str, mark: &str) -> String {
    format!("\n{title}\n{}\n", mark.repeat(width(title)))
}

/// Returns a paragraph.
pub(crate) fn paragraph(text: &str) -> String {
    format!("\n{}\n", wrap(text.split_whitespace(), COLUMNS).join("\n"))
}

/// Returns a simple table without its empty columns. The last remaining column is wrapped.
pub(crate) fn table<const N: usize>(titles: [&str; N], rows: &[[String; N]]) -> String {
    let used = (0..N).filter(|column| rows.iter().any(|row| !row[*column].is_empty()));
    let used: Vec<usize> = used.collect();
    let Some((&last, others)) = used.split_last() else {
        return String::new();
    };
    let mut cells = vec![titles];
    cells.extend(rows.iter().map(|row| row.each_ref().map(String::as_str)));
    let widest = |column: usize| {
        cells
            .iter()
            .map(|row| width(row[column]))
            .fold(0, usize::max)
    };
    let indent: usize = others.iter().map(|column| widest(*column) + 2).sum();
    let room = widest(last).min(COLUMNS - indent);

    let rule = others
        .iter()
        .map(|column| "=".repeat(widest(*column)) + "  ");
    let rule = rule.collect::<String>() + &"=".repeat(room) + "\n";
    let mut text = format!("\n{rule}");
    for (index, row) in cells.iter().enumerate() {
        let mut line = String::new();
        for column in others {
            line += &format!("{:1$}  ", row[*column], widest(*column));
        }
        line += &wrap(row[last].split_whitespace(), room).join(&format!("\n{:indent$}", ""));
        text += &format!("{}\n", line.trim_end());
        if index == 0 {
            text += &rule;
        }
    }
    text + &rule
}

#[test]
fn links_lose_their_targets() {
    assert_eq!(
        from_markdown("[`A`] (b), [c](super::d) and `e[0]`."),
        "``A`` (b), c and ``e[0]``."
    );
}
