//! Recognizes hosts, email addresses, URLs and the paths of files.

use quorate_sql_types::work;

use super::characters::{before, digits, skip, skip_some};
use super::{Match, TokenType, Tokens, exponent};

/// Runs of ASCII letters and digits, with one `.`, `-` or `_` between them.
struct Labels<'a> {
    rest: &'a str,
    /// What follows the last label that could be a top-level domain, and its port.
    after_host: Option<&'a str>,
}

fn labels(text: &str) -> Option<Labels<'_>> {
    let label = |text| skip_some(text, |next| next.is_ascii_alphanumeric());
    let (mut rest, mut after_host) = (label(text)?, None);
    if digits(text).and_then(exponent).is_some() {
        return None;
    }
    while let Some(further) = rest.strip_prefix(['.', '-', '_']).and_then(label) {
        let domain = before(rest, further).strip_prefix('.').unwrap_or_default();
        if domain.len() >= 2 && domain.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            after_host = further.strip_prefix(':').and_then(digits).or(Some(further));
        }
        rest = further;
    }
    Some(Labels { rest, after_host })
}

pub(super) fn address(text: &str) -> Option<Match<'_>> {
    let Labels { rest, after_host } = labels(text)?;
    email(rest)
        .or_else(|| Some(TokenType::Url.until(url_path(after_host?)?)))
        .or_else(|| Some(TokenType::Host.until(after_host?)))
}

/// Continues an address at its `@`.
pub(super) fn email(text: &str) -> Option<Match<'_>> {
    Some(TokenType::Email.until(labels(text.strip_prefix('@')?)?.after_host?))
}

pub(super) fn url_path(text: &str) -> Option<&str> {
    skip_some(text.strip_prefix('/')?, |next| {
        next.is_ascii_graphic() && !"\"<>\\^`{|}".contains(next)
    })
}

pub(super) fn begins_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// A file's name with all its extensions.
fn file_name(text: &str) -> Option<&str> {
    fn part(text: &str) -> Option<&str> {
        text.starts_with(begins_name).then(|| skip(text, |next| begins_name(next) || next == '-'))
    }
    std::iter::successors(part(text), |rest| part(rest.strip_prefix('.')?)).last()
}

impl<'a> Tokens<'a> {
    /// Components with one slash between them. A path ends with a name or `..`, never with `.` or `~`.
    pub(super) fn path(&self, mut text: &'a str) -> Option<Match<'a>> {
        let ends_component = |rest: &&str| {
            rest.chars().next().is_none_or(|next| next == '/' || self.classes.is_space(next))
        };
        let mut end = None;
        loop {
            work::spend(1);
            let after_sign = text.strip_prefix(['.', '~']);
            let complete = file_name(after_sign.unwrap_or(text))
                .or_else(|| text.strip_prefix("..").filter(ends_component));
            end = complete.or(end);
            match complete.or(after_sign).and_then(|rest| rest.strip_prefix('/')) {
                Some(next) => text = next,
                None => return Some(TokenType::File.until(end?)),
            }
        }
    }
}
