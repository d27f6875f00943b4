//! Checks that a text is well-formed XML 1.0.
//!
//! `quick-xml` finds the tokens, and matches end tags to start tags. It leaves the insides of tokens
//! and their places to this module. Nothing here expands an entity or reads a file. So a DOCTYPE with
//! declarations of its own is refused: without expanding them, no one can tell whether it is well-formed.

use quick_xml::Reader;
use quick_xml::events::Event;

use crate::{Result, SqlError, SqlState, work};

const BYTE_ORDER_MARK: char = '\u{FEFF}';

/// What a text must be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// Any mixture of text and elements. With a DOCTYPE, it must be a document.
    Content,
    /// One element, without text around it.
    Document,
}

/// `<?xml version="1.0" encoding="UTF-8" standalone="yes"?>`
pub(crate) struct Declaration<'a> {
    pub version: &'a str,
    pub encoding: Option<&'a str>,
    pub standalone: Option<&'a str>,
}

impl<'a> Declaration<'a> {
    pub(crate) const DEFAULT: Self = Self { version: "1.0", encoding: None, standalone: None };

    /// The declaration and the rest. `None` unless the text begins with a valid one.
    pub(crate) fn split(text: &'a str) -> Option<(Self, &'a str)> {
        let mut rest = text.strip_prefix("<?xml")?;
        let mut take = |wanted| {
            let mut after = rest;
            let (_, value) = take_attribute(&mut after).filter(|(name, _)| *name == wanted)?;
            rest = after;
            Some(value)
        };
        let version = take("version").filter(|version| version.chars().all(is_name_char))?;
        let declaration =
            Self { version, encoding: take("encoding"), standalone: take("standalone") };
        let body = rest.trim_start_matches(is_space).strip_prefix("?>")?;
        matches!(declaration.standalone, None | Some("yes" | "no")).then_some((declaration, body))
    }
}

/// Checks a text.
///
/// # Errors
/// 2200N if it is not well-formed, and 0A000 if its DOCTYPE has declarations.
pub fn check(text: &str, form: Form) -> Result<()> {
    let text =
        text.strip_prefix(BYTE_ORDER_MARK).filter(|_| form == Form::Document).unwrap_or(text);
    require(work::stepping(text.chars()).all(is_char), "It has a control character.")?;
    // An invalid declaration stays in the body, where it fails as a misplaced one.
    let (declaration, body) = Declaration::split(text).unwrap_or((Declaration::DEFAULT, text));
    let mut checker =
        Checker { is_standalone: declaration.standalone == Some("yes"), ..Checker::default() };

    // The reader would skip such a mark without counting its bytes.
    let body = body.trim_start_matches(BYTE_ORDER_MARK);
    let mut reader = Reader::from_str(body);
    reader.config_mut().check_comments = true;
    loop {
        let start = reader.buffer_position() as usize;
        let event = reader.read_event().map_err(|error| malformed(&format!("{error}.")))?;
        if event == Event::Eof {
            break;
        }
        let token = body.get(start..reader.buffer_position() as usize).unwrap_or_default();
        work::spend(1 + token.len() / work::BYTES_PER_STEP);
        checker.accept(&event, token)?;
    }

    require(checker.depth == 0, "An element has no end tag.")?;
    if form == Form::Document || checker.has_doctype {
        require(declaration.version.starts_with("1."), "The version of XML is unknown.")?;
        let has_one_root = checker.root_count == 1 && !checker.has_outer_text;
        require(has_one_root, "A document is one element, without text around it.")?;
    }
    Ok(())
}

/// What the tokens so far mean for later ones.
#[derive(Default)]
struct Checker {
    depth: usize,
    root_count: usize,
    has_outer_text: bool,
    has_doctype: bool,
    is_standalone: bool,
    /// The DOCTYPE names a file, which may declare any entity.
    has_external_entities: bool,
}

impl Checker {
    fn accept(&mut self, event: &Event<'_>, token: &str) -> Result<()> {
        let inside = |open, close| token.strip_prefix(open)?.strip_suffix(close);
        let is_text = match event {
            Event::CData(_) | Event::GeneralRef(_) => true,
            Event::Text(_) => !token.chars().all(is_space),
            _ => false,
        };
        self.has_outer_text |= is_text && self.depth == 0;
        match event {
            Event::Start(_) | Event::Empty(_) => {
                let is_start = matches!(event, Event::Start(_));
                self.root_count += usize::from(self.depth == 0);
                self.depth += usize::from(is_start);
                let tag = inside("<", if is_start { ">" } else { "/>" });
                let is_valid = tag.and_then(|tag| self.check_tag(tag)).is_some();
                require(is_valid, "A tag has an invalid name, or an invalid or repeated attribute.")
            }
            Event::End(_) => {
                self.depth = self.depth.saturating_sub(1);
                Ok(())
            }
            Event::Text(_) => require(!token.contains("]]>"), "\"]]>\" ends no CDATA section."),
            Event::GeneralRef(_) => {
                require(self.has_valid_references(token), "A reference is invalid or undeclared.")
            }
            Event::PI(_) | Event::Decl(_) => {
                let target = inside("<?", "?>").and_then(|inner| inner.split(is_space).next());
                let is_valid =
                    target.is_some_and(|name| is_name(name) && !name.eq_ignore_ascii_case("xml"));
                require(
                    is_valid,
                    "A declaration or processing instruction is invalid or misplaced.",
                )
            }
            Event::DocType(_) => self.accept_doctype(inside("<!DOCTYPE", ">").unwrap_or_default()),
            Event::CData(_) | Event::Comment(_) | Event::Eof => Ok(()),
        }
    }

    fn check_tag(&self, mut rest: &str) -> Option<()> {
        take_name(&mut rest)?;
        let mut names = Vec::new();
        while !rest.chars().all(is_space) {
            work::spend(1);
            let (name, value) = take_attribute(&mut rest)?;
            (!value.contains('<') && self.has_valid_references(value)).then(|| names.push(name))?;
        }
        work::sort(&mut names);
        names.windows(2).all(|pair| pair[0] != pair[1]).then_some(())
    }

    fn has_valid_references(&self, text: &str) -> bool {
        let is_code = |digits: &str, radix| {
            let code = u32::from_str_radix(digits, radix).ok().and_then(char::from_u32);
            !digits.starts_with('+') && code.is_some_and(is_char)
        };
        work::stepping(text.split('&').skip(1)).all(|rest| match rest.split_once(';') {
            Some(("lt" | "gt" | "amp" | "quot" | "apos", _)) => true,
            Some((name, _)) if let Some(digits) = name.strip_prefix("#x") => is_code(digits, 16),
            Some((name, _)) if let Some(digits) = name.strip_prefix('#') => is_code(digits, 10),
            Some((name, _)) => self.has_external_entities && is_name(name),
            None => false,
        })
    }

    /// Takes what follows the keyword: a name, and perhaps `SYSTEM "file"` or `PUBLIC "id" "file"`.
    fn accept_doctype(&mut self, mut rest: &str) -> Result<()> {
        let invalid = || malformed("The DOCTYPE is invalid or misplaced.");
        let is_first = !std::mem::replace(&mut self.has_doctype, true) && self.root_count == 0;
        take_space(&mut rest).and_then(|()| take_name(&mut rest)).ok_or_else(invalid)?;
        let literal_count = match take_space(&mut rest).and_then(|()| take_name(&mut rest)) {
            None => 0,
            Some("SYSTEM") => 1,
            Some("PUBLIC") => 2,
            Some(_) => return Err(invalid()),
        };
        for _ in 0..literal_count {
            take_space(&mut rest).and_then(|()| take_quoted(&mut rest)).ok_or_else(invalid)?;
        }
        self.has_external_entities = literal_count > 0 && !self.is_standalone;
        match rest.trim_start_matches(is_space).chars().next() {
            None if is_first => Ok(()),
            Some('[') if is_first => Err(SqlError::unsupported("a DOCTYPE with declarations")
                .with_hint("Store such a document as text.")),
            _ => Err(invalid()),
        }
    }
}

fn malformed(detail: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_XML_CONTENT, "invalid XML content").with_detail(detail)
}

fn require(condition: bool, detail: &str) -> Result<()> {
    if condition { Ok(()) } else { Err(malformed(detail)) }
}

/// Takes ` name="value"`, with the space before it.
fn take_attribute<'a>(rest: &mut &'a str) -> Option<(&'a str, &'a str)> {
    take_space(rest)?;
    let name = take_name(rest)?;
    *rest = rest.trim_start_matches(is_space).strip_prefix('=')?.trim_start_matches(is_space);
    Some((name, take_quoted(rest)?))
}

fn take_space(rest: &mut &str) -> Option<()> {
    *rest = rest.strip_prefix(is_space)?.trim_start_matches(is_space);
    Some(())
}

fn take_name<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let (name, after) = rest.split_at(rest.find(|c| !is_name_char(c)).unwrap_or(rest.len()));
    name.starts_with(is_name_start).then(|| *rest = after)?;
    Some(name)
}

fn take_quoted<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let quote = rest.chars().next().filter(|first| matches!(first, '"' | '\''))?;
    let (value, after) = rest[1..].split_once(quote)?;
    *rest = after;
    Some(value)
}

fn is_name(mut text: &str) -> bool {
    take_name(&mut text).is_some() && text.is_empty()
}

// These four are the productions S, Char, NameStartChar and NameChar of XML 1.0, fifth edition.

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r')
}

fn is_char(c: char) -> bool {
    is_space(c) || matches!(c, ' '..='\u{FFFD}' | '\u{10000}'..)
}

#[rustfmt::skip]
fn is_name_start(c: char) -> bool {
    matches!(c,
        ':' | '_' | 'A'..='Z' | 'a'..='z' | '\u{C0}'..='\u{D6}' | '\u{D8}'..='\u{F6}'
        | '\u{F8}'..='\u{2FF}' | '\u{370}'..='\u{37D}' | '\u{37F}'..='\u{1FFF}'
        | '\u{200C}'..='\u{200D}' | '\u{2070}'..='\u{218F}' | '\u{2C00}'..='\u{2FEF}'
        | '\u{3001}'..='\u{D7FF}' | '\u{F900}'..='\u{FDCF}' | '\u{FDF0}'..='\u{FFFD}'
        | '\u{10000}'..='\u{EFFFF}')
}

fn is_name_char(c: char) -> bool {
    is_name_start(c)
        || matches!(c, '-' | '.' | '0'..='9' | '\u{B7}' | '\u{300}'..='\u{36F}' | '‿' | '⁀')
}
