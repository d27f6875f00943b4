//! Rewrites an expression for Envoy, which runs RE2 on bytes (Latin-1). It would reject a code above
//! `\xFF`, and take a letter outside ASCII for several letters.
//!
//! Without the fix of CVE-2026-73552, Envoy reads UTF-8 instead. Only letters that stand for themselves
//! mean the same in both modes, so the rewrite uses codes of bytes only for long ranges.

use std::collections::BTreeSet;

use quorate_consul_catalog::formats::pattern::Patterns;
use regex_syntax::utf8::{Utf8Range, Utf8Sequences};

const FIRST_BEYOND_ASCII: char = '\u{80}';
/// A longer range is not spelled out. The alphabets of Greek and Russian fit in both cases.
const SPELLED_LETTERS_MAX: usize = 96;

/// An expression in which each letter outside ASCII, and each class with such a letter, matches UTF-8.
pub fn for_bytes(pattern: &str) -> String {
    let (mut rewritten, mut rest) = (String::new(), pattern);
    while let Some(first) = Token::first_of(rest) {
        let (text, replacement) = if first.text == "[" {
            let tokens = class_tokens(rest);
            let text = &rest[..tokens.iter().map(|token| token.text.len()).sum()];
            (text, class(text, &tokens))
        } else {
            (first.text, first.wide_letter().map(|letter| encodings(letter, letter)))
        };
        rewritten.push_str(replacement.as_deref().unwrap_or(text));
        rest = &rest[text.len()..];
    }
    rewritten
}

/// A letter or an escape.
struct Token<'a> {
    text: &'a str,
    /// `None` for an escape such as `\d`.
    letter: Option<char>,
}

impl<'a> Token<'a> {
    fn first_of(rest: &'a str) -> Option<Self> {
        let mut letters = rest.chars();
        let (length, letter) = match (letters.next()?, letters.next()) {
            ('\\', Some('x')) => {
                let is_braced = letters.next() == Some('{');
                let length = if is_braced { rest.find('}').map_or(2, |end| end + 1) } else { 4 };
                let digits = rest.get(2..length).unwrap_or_default().trim_matches(['{', '}']);
                (length, u32::from_str_radix(digits, 16).ok().and_then(char::from_u32))
            }
            ('\\', Some(escaped)) => {
                (1 + escaped.len_utf8(), Some(escaped).filter(char::is_ascii_punctuation))
            }
            (letter, _) => (letter.len_utf8(), Some(letter)),
        };
        Some(Self { text: rest.get(..length).unwrap_or(rest), letter })
    }

    /// A code up to `\xFF` stands for a byte.
    fn wide_letter(&self) -> Option<char> {
        self.letter.filter(|&letter| !self.text.is_ascii() || letter > '\u{ff}')
    }
}

/// The class with which `rest` begins, with its brackets.
fn class_tokens(mut rest: &str) -> Vec<Token<'_>> {
    let first_member = if rest.starts_with("[^") { 2 } else { 1 };
    let (mut tokens, mut is_in_name) = (Vec::new(), false);
    while let Some(token) = Token::first_of(rest) {
        // Such as `[:alpha:]`.
        is_in_name |= !tokens.is_empty() && rest.starts_with("[:");
        let closes = token.text == "]" && tokens.len() > first_member;
        rest = &rest[token.text.len()..];
        tokens.push(token);
        if closes && !std::mem::take(&mut is_in_name) {
            break;
        }
    }
    tokens
}

/// `None` if Envoy can take the class as it is. Our own engine says what the members are.
fn class(text: &str, tokens: &[Token<'_>]) -> Option<String> {
    let is_negated = text.starts_with("[^");
    // Our engine takes these signs literally, where RE2 reads a range. It must not run backwards.
    let may_be_reversed = matches!(
        &tokens[1 + usize::from(is_negated)..],
        [Token { letter: Some(start @ (']' | '-')), text: "]" | "-" }, Token { text: "-", .. }, end, _, ..]
            if end.letter.is_none_or(|end| end < *start)
    );
    if !may_be_reversed && tokens.iter().all(|token| token.wide_letter().is_none()) {
        return None;
    }
    let class = Patterns::default().compile(text).ok()?;
    let has = |letter: char| class.is_match(letter.encode_utf8(&mut [0; 4]));
    // A negation must stay one, for the flag `i`.
    let listed = Vec::from_iter((0..0x80_u8).filter(|&byte| has(char::from(byte)) != is_negated));
    let runs = listed.chunk_by(|byte, next| byte + 1 == *next);
    let listed = String::from_iter(runs.map(|run| match run {
        [first, .., last] => format!(r"\x{first:02X}-\x{last:02X}"),
        _ => format!(r"\x{:02X}", run[0]),
    }));
    let mut choices = Vec::new();
    if is_negated {
        choices.push(format!(r"[^{listed}\x80-\xFF]"));
    } else if !listed.is_empty() {
        choices.push(format!("[{listed}]"));
    }
    // Membership changes only at a letter that the class names, or just after it.
    let named = tokens.iter().filter_map(|token| token.letter).filter(|letter| !letter.is_ascii());
    let mut starts = BTreeSet::from_iter(named.flat_map(|letter| (letter..=char::MAX).take(2)));
    starts.insert(FIRST_BEYOND_ASCII);
    for &start in starts.iter().filter(|&&start| has(start)) {
        let next = starts.range(start..).nth(1);
        let end = next.and_then(|&next| (start..next).next_back()).unwrap_or(char::MAX);
        choices.push(encodings(start, end));
    }
    Some(format!("(?:{})", choices.join("|")))
}

/// A group for the UTF-8 of these letters. The flag `i` would take its bytes for letters of Latin-1.
fn encodings(start: char, end: char) -> String {
    if (start..=end).nth(SPELLED_LETTERS_MAX).is_none() {
        return format!("(?-i:{})", Vec::from_iter((start..=end).map(String::from)).join("|"));
    }
    let byte = |&Utf8Range { start, end }: &Utf8Range| {
        if start == end {
            format!(r"\x{start:02X}")
        } else {
            format!(r"[\x{start:02X}-\x{end:02X}]")
        }
    };
    let choices = Utf8Sequences::new(start, end)
        .map(|sequence| String::from_iter(sequence.as_slice().iter().map(byte)));
    format!("(?-i:{})", Vec::from_iter(choices).join("|"))
}
