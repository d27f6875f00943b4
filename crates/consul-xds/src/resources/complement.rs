//! Regular expressions for "any name except these". Envoy can only list the certificates that it
//! accepts, and its expressions (RE2) have no negation.
//!
//! Think of the excepted names as a tree of their letters. Any other name either leaves the tree at
//! some node, or ends at a node where no excepted name ends. For `ab` and `ac`:
//!
//! ```text
//! (?:$|[^a]|a(?:$|[^bc]|b(?:.))).*      the nodes "", "a" and "ab"
//! ac(?:.).*                             the node "ac"
//! ```
//!
//! Each name gets one expression, for the nodes that it adds to the tree. So the size of an expression
//! depends on one name only, and no number of names can make Envoy reject it.

/// Expressions that together match `prefix` followed by any text other than the names.
pub(super) fn patterns(prefix: &str, names: &[&str]) -> Vec<String> {
    let mut names = Vec::from_iter(names.iter().map(|name| Vec::from_iter(name.chars())));
    names.sort();
    names.dedup();
    let prefix = escape(prefix.chars());
    if names.is_empty() {
        return vec![format!("^{prefix}.*")];
    }
    let pattern_of = |(position, name): (usize, &Vec<char>)| {
        // The previous name shares more letters with this one than any earlier name does.
        let first_new = names[..position].last().map_or(0, |previous| {
            1 + previous.iter().zip(name).take_while(|(one, other)| one == other).count()
        });
        let mut pattern = format!("^{prefix}{}", escape(name[..first_new].iter().copied()));
        for depth in first_new..=name.len() {
            let leaves = leaving(&name[..depth], &names[position..]);
            pattern += &match name.get(depth) {
                Some(&letter) => format!("(?:$|{leaves}|{}", escape([letter])),
                None => format!("(?:{leaves}"),
            };
        }
        pattern + &")".repeat(name.len() + 1 - first_new) + ".*"
    };
    names.iter().enumerate().map(pattern_of).collect()
}

/// Matches a letter that leaves the tree at a node. The sorted names begin with those below the node.
fn leaving(node: &[char], names: &[Vec<char>]) -> String {
    let below = names.iter().take_while(|name| name.starts_with(node));
    let mut letters = Vec::from_iter(below.filter_map(|name| name.get(node.len()).copied()));
    letters.dedup();
    if letters.is_empty() { ".".to_owned() } else { format!("[^{}]", escape(letters)) }
}

/// Makes letters literal, both inside a class and outside.
fn escape(letters: impl IntoIterator<Item = char>) -> String {
    let mut escaped = String::new();
    for letter in letters {
        if r"\.+*?()|[]{}^$-&~".contains(letter) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use regex_lite::Regex;

    use super::*;

    fn check(excepted: &[&str], candidates: &[&str]) {
        let whole = Regex::new(&format!("(?:{})$", patterns("a.b/", excepted).join("|"))).unwrap();
        for name in candidates {
            let is_matched = whole.is_match(&format!("a.b/{name}"));
            assert_eq!(is_matched, !excepted.contains(name), "{name:?} against {excepted:?}");
            assert!(!whole.is_match(&format!("axb/{name}")));
        }
    }

    #[test]
    fn every_set_of_short_names_is_excepted_exactly() {
        let names = ["b", "a", "ab", "aa", "aba", "abb", "bab", "ba", "A", "abab", "c", ""];
        for set in 0..1 << 7 {
            let chosen = (0..7).filter(|bit| set >> bit & 1 == 1);
            check(&Vec::from_iter(chosen.map(|bit| names[bit])), &names);
        }
    }

    #[test]
    fn punctuation_in_names_is_literal() {
        let names = Vec::from_iter((' '..='~').map(|letter| format!("a{letter}")));
        let names = Vec::from_iter(names.iter().map(String::as_str));
        for start in 0..2 {
            check(&Vec::from_iter(names[start..].iter().copied().step_by(2)), &names);
        }
    }
}
