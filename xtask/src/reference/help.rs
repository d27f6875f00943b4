//! Parses the output of `--help`: that of clap, of `quorate server` and of `quorate consul`.

use anyhow::{Context, Result};

/// Lines with more indentation continue an entry.
const FLAG_INDENTATION_MAX: usize = 6;
const ENTRY_INDENTATION: usize = 2;

pub(super) struct Help {
    /// The text before the usage, which begins with a summary.
    pub(super) about: String,
    pub(super) usage: Vec<String>,
    pub(super) sections: Vec<Section>,
}

/// Text at the margin, such as a heading, and the indented entries below it. Either may be empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Section {
    pub(super) text: String,
    pub(super) entries: Vec<Entry>,
}

/// A flag, argument, command or exit status.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Entry {
    pub(super) term: String,
    /// Trimmed lines. Empty ones separate paragraphs.
    pub(super) lines: Vec<String>,
}

impl Help {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let (about, rest) = text.split_once("\nUsage: ").context("the help has no usage")?;
        let (usage, rest) = rest.split_once("\n\n").unwrap_or((rest, ""));
        Ok(Self {
            about: about.trim_end().to_owned(),
            usage: usage.lines().map(|line| line.trim().to_owned()).collect(),
            sections: sections(rest),
        })
    }
}

fn sections(text: &str) -> Vec<Section> {
    let (mut sections, mut section) = (Vec::new(), Section::default());
    let mut continues_text = false;
    for line in text.lines() {
        let content = line.trim();
        let indentation = line.len() - line.trim_start().len();
        let is_text = indentation == 0 && !content.is_empty();
        let is_flag = content.starts_with("--") && indentation <= FLAG_INDENTATION_MAX;
        if is_text && continues_text {
            section.text = format!("{} {content}", section.text);
        } else if is_text {
            let next = Section { text: content.to_owned(), entries: Vec::new() };
            sections.push(std::mem::replace(&mut section, next));
        } else if let Some(list) = section.entries.last_mut().filter(|it| it.term.ends_with(',')) {
            list.term = format!("{} {content}", list.term);
        } else if is_flag || (indentation == ENTRY_INDENTATION && !content.is_empty()) {
            section.entries.push(Entry::parse(content));
        } else if let Some(entry) = section.entries.last_mut() {
            entry.lines.push(content.to_owned());
        }
        continues_text = is_text;
    }
    sections.push(section);
    sections.retain(|section| *section != Section::default());
    sections
}

impl Entry {
    fn parse(line: &str) -> Self {
        // A flag that overflows its column has one space before its description.
        let overflowing = line.split_once(' ').filter(|(_, rest)| {
            line.starts_with("--") && rest.starts_with(|first: char| first.is_ascii_lowercase())
        });
        let (term, description) = line.split_once("  ").or(overflowing).unwrap_or((line, ""));
        Self { term: term.to_owned(), lines: vec![description.trim().to_owned()] }
    }

    /// The description in one line.
    pub(super) fn describe(&self) -> Description {
        let mut default = None;
        let mut sentences = Vec::new();
        for paragraph in self.lines.split(String::is_empty) {
            let mut text = paragraph.join(" ");
            default = take_default(&mut text).or(default);
            sentences.extend(plain_sentences(&text));
        }
        let last = sentences.len().saturating_sub(1);
        for sentence in sentences[..last].iter_mut().filter(|it| !it.ends_with('.')) {
            sentence.push('.');
        }
        Description { meaning: sentences.join(" "), default }
    }
}

#[derive(Debug, PartialEq)]
pub(super) struct Description {
    pub(super) meaning: String,
    pub(super) default: Option<String>,
}

/// Removes `[default: VALUE]` or `(default: VALUE)` from the text, and returns the value.
fn take_default(text: &mut String) -> Option<String> {
    let (start, end) =
        [("[default: ", ']'), ("(default: ", ')')].into_iter().find_map(|(opening, closing)| {
            let start = text.find(opening)?;
            Some((start, start + text[start..].find(closing)?))
        })?;
    let value = text[start + "[default: ".len()..end].to_owned();
    *text = format!("{}{}", text[..start].trim_end(), &text[end + 1..]);
    Some(value)
}

/// Rewrites clap's lists and notes in brackets as sentences.
fn plain_sentences(paragraph: &str) -> Vec<String> {
    const NOTES: [(&str, &str); 4] = [
        ("[possible values: ", "\nValues: "),
        ("[aliases: ", "\nAliases: "),
        ("[alias: ", "\nAlias: "),
        ("[env: ", "\nVariable: "),
    ];
    if let Some(values) = paragraph.strip_prefix("Possible values: - ") {
        let values = values.split(" - ").map(|value| match value.split_once(": ") {
            Some((value, meaning)) => format!("`{value}`: {}", meaning.trim_start()),
            None => format!("`{value}`"),
        });
        return values.collect();
    }
    let mut text = paragraph.to_owned();
    for (opening, label) in NOTES {
        if let Some((before, rest)) = text.split_once(opening)
            && let Some((values, after)) = rest.split_once(']')
        {
            text = format!("{before}{label}`{}`\n{after}", values.replace(", ", "`, `"));
        }
    }
    text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each entry as `section|term|default|meaning`.
    fn entries(options: &str) -> Vec<String> {
        let help = Help::parse(&format!("Summary\n\nUsage: quorate a\n\n{options}")).unwrap();
        let rows = help.sections.iter().flat_map(|section| {
            section.entries.iter().map(|entry| {
                let Description { meaning, default } = entry.describe();
                format!("{}|{}|{}|{meaning}", section.text, entry.term, default.unwrap_or_default())
            })
        });
        rows.collect()
    }

    #[test]
    fn the_help_of_clap() {
        let help = "\
Options:
      --order <ORDER>
          Sort order, as for
          --sort-by

          [default: up]
          [possible values: up, down]

  -o, --output <OUTPUT>
          Format [default: text]

          Possible values:
          - text: For people
          - json: For scripts
";
        let expected = [
            "Options:|--order <ORDER>|up|Sort order, as for --sort-by. Values: `up`, `down`",
            "Options:|-o, --output <OUTPUT>|text|Format. `text`: For people. `json`: For scripts",
        ];
        assert_eq!(entries(help), expected);
    }

    #[test]
    fn the_help_of_server_and_consul() {
        let help = "  -a, -b PORT
               ports (default: 1, 2); -1 is off

Member:
  --name       its name (0: none) (default: m)
  --a-long-flag skip checks

Exit status:
  1  Invalid, or
     unusable
";
        let expected = [
            "|-a, -b PORT|1, 2|ports; -1 is off",
            "Member:|--name|m|its name (0: none)",
            "Member:|--a-long-flag||skip checks",
            "Exit status:|1||Invalid, or unusable",
        ];
        assert_eq!(entries(help), expected);
    }
}
