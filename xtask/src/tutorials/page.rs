//! Finds the commands and their expected output in the Markdown of a tutorial.

use anyhow::{Result, bail, ensure};

/// The first line of a tested page.
pub(super) const MARKER: &str = "<!-- tested -->";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Line<'a> {
    /// Counted from 1.
    pub(super) number: usize,
    pub(super) text: &'a str,
}

/// An `sh` block, and the lines that it must print.
#[derive(Debug, PartialEq)]
pub(super) struct Step<'a> {
    /// The number of the line that opens the block.
    pub(super) fence: usize,
    pub(super) commands: Vec<Line<'a>>,
    pub(super) expected: Vec<Line<'a>>,
}

/// The line that opens a block.
struct Fence<'a> {
    indentation: usize,
    marks: &'a str,
    language: &'a str,
}

/// Returns at least one step.
pub(super) fn steps(page: &str) -> Result<Vec<Step<'_>>> {
    let mut lines = (1..).zip(page.lines()).map(|(number, text)| Line { number, text });
    let mut steps: Vec<Step<'_>> = Vec::new();
    let mut follows_commands = false;
    while let Some(line) = lines.next() {
        let Some(fence) = Fence::parse(line.text) else {
            follows_commands &= line.text.trim().is_empty();
            continue;
        };
        let Some(mut content) = fence.content(&mut lines) else {
            bail!("the block in line {} is never closed", line.number);
        };
        match (fence.language, steps.last_mut()) {
            ("sh", _) => {
                steps.push(Step { fence: line.number, commands: content, expected: Vec::new() });
            }
            ("text", Some(step)) if follows_commands => {
                content.retain(|line| !line.text.trim().is_empty());
                step.expected = content;
            }
            _ => {}
        }
        follows_commands = fence.language == "sh";
    }
    ensure!(!steps.is_empty(), "the page is marked as tested, but has no `sh` block");
    Ok(steps)
}

impl<'a> Fence<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let text = line.trim_start_matches(' ');
        let mark = text.chars().next().filter(|mark| ['`', '~'].contains(mark))?;
        let (marks, label) = text.split_at(text.len() - text.trim_start_matches(mark).len());
        let language = label.split_whitespace().next().unwrap_or_default();
        (marks.len() >= 3).then_some(Self { indentation: line.len() - text.len(), marks, language })
    }

    /// Reads up to the closing fence. A block in a list loses its indentation, which would break
    /// here-documents.
    fn content(&self, lines: impl Iterator<Item = Line<'a>>) -> Option<Vec<Line<'a>>> {
        let closes = |end: Fence<'_>| end.marks.starts_with(self.marks) && end.language.is_empty();
        let mut content = Vec::new();
        for Line { number, text } in lines {
            if Fence::parse(text).is_some_and(closes) {
                return Some(content);
            }
            let spaces = text.len() - text.trim_start_matches(' ').len();
            content.push(Line { number, text: &text[spaces.min(self.indentation)..] });
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_in_a_list_has_its_commands_and_output() {
        let page = "1. Run:\n   ```sh\n   a\n     b\n   ```\n\n   ```text\n   c\n\n   ```\n";
        let commands = vec![Line { number: 3, text: "a" }, Line { number: 4, text: "  b" }];
        let expected = vec![Line { number: 8, text: "c" }];
        assert_eq!(steps(page).unwrap(), [Step { fence: 2, commands, expected }]);
    }

    #[test]
    fn other_blocks_are_ignored() {
        let page = "```sh\na\n```\nProse.\n```text\nb\n```\n```sh\nc\n```\n```shell\nd\n```\n\
            ```text\ne\n```\n````md\n```sh\nf\n```\n````\n";
        let steps = steps(page).unwrap();
        assert_eq!(steps.iter().map(|step| step.commands[0].text).collect::<String>(), "ac");
        assert!(steps.iter().all(|step| step.expected.is_empty()));
    }

    #[test]
    fn an_open_block_and_a_page_without_commands_are_errors() {
        assert!(steps("# A\n```sh\na\n").unwrap_err().to_string().contains("line 2"));
        assert!(steps("```bash\na\n```\n").unwrap_err().to_string().contains("no `sh` block"));
    }
}
