//! Turns plain text into Markdown.

/// Marks the words that are code, and those that Markdown would take for markup.
pub(super) fn prose(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.split(' ').map(mark_code).collect::<Vec<_>>().join(" "),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}

fn mark_code(word: &str) -> String {
    let rest = word.trim_start_matches('(');
    let opening = &word[..word.len() - rest.len()];
    // An ellipsis belongs to the code, as in `a=b,...`.
    let end = rest.rfind("...").map_or(0, |at| at + "...".len());
    let (core, closing) =
        rest.split_at(rest.trim_end_matches([')', ',', '.', ';', ':']).len().max(end));
    let is_flag = core.starts_with('-') && core.len() > 1;
    if is_flag || core.contains(['_', '/', '=', '<', '>', '*', '$', '~', '\\', '[']) {
        format!("{opening}`{core}`{closing}")
    } else {
        word.to_owned()
    }
}

/// A table without the columns that are empty in all rows.
pub(super) fn table<const N: usize>(header: [&str; N], rows: &[[String; N]]) -> String {
    let columns: Vec<usize> =
        (0..N).filter(|column| rows.iter().any(|row| !row[*column].is_empty())).collect();
    let line = |cells: &[String; N]| {
        let cells = columns.iter().map(|column| cells[*column].replace('|', "\\|"));
        format!("| {} |", cells.collect::<Vec<_>>().join(" | "))
    };
    let head = [line(&header.map(str::to_owned)), "|---".repeat(columns.len()) + "|"];
    head.into_iter().chain(rows.iter().map(line)).collect::<Vec<_>>().join("\n")
}

/// Words as code, with commas between them.
pub(super) fn code_list(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let words = words.into_iter().map(|word| format!("`{}`", word.as_ref()));
    words.collect::<Vec<_>>().join(", ")
}

/// A link to a heading of the same page.
pub(super) fn link(text: &str, heading: &str) -> String {
    format!("[{text}](#{})", heading.to_lowercase().replace(' ', "-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_marked_once_and_without_punctuation() {
        assert_eq!(
            prose("Use --rev (or A_B), `put --lease`, a=b,...; < - well-known."),
            "Use `--rev` (or `A_B`), `put --lease`, `a=b,...`; `<` - well-known."
        );
    }

    #[test]
    fn a_table_escapes_bars_and_drops_empty_columns() {
        let rows = [["a|b", "", "c"].map(str::to_owned)];
        assert_eq!(table(["x", "y", "z"], &rows), "| x | z |\n|---|---|\n| a\\|b | c |");
    }
}
