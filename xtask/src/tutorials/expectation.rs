//! Compares a line that a tutorial shows with the real output.

const WILDCARD: &str = "...";

/// Whether a whole line of the output matches. The amount of white space does not count, because
/// the widths of columns depend on their values.
pub(super) fn is_met(expected: &str, output: &str) -> bool {
    let pattern = single_spaced(expected);
    output.lines().any(|line| matches(&pattern, &single_spaced(line)))
}

fn single_spaced(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn matches(pattern: &str, line: &str) -> bool {
    let Some((beginning, pattern)) = pattern.split_once(WILDCARD) else { return pattern == line };
    let Some(rest) = line.strip_prefix(beginning) else { return false };
    (0..=rest.len()).filter_map(|skipped| rest.get(skipped..)).any(|rest| matches(pattern, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_matches_as_a_whole() {
        assert!(is_met("a  b", "first\n a\tb \nlast\n"));
        assert!(!is_met("a", "a b\nb a\n"));
        assert!(!is_met("a b", "a\nb\n"));
    }

    #[test]
    fn a_wildcard_stands_for_any_part_of_one_line() {
        assert!(is_met("lease ... lasts ...s", "lease 7é lasts 60s"));
        assert!(is_met("a...b", "ab"));
        assert!(is_met("...b", "b and b"));
        assert!(!is_met("a...b", "a\nb"));
        assert!(!is_met("a...b", "a b c"));
        assert!(!is_met("ab...bc", "abc"));
    }
}
