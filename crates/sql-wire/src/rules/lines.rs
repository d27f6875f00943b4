//! Cuts files into lines, fields and tokens, and follows `include` and `@file`.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Parsed;

/// As in PostgreSQL.
const DEPTH_MAX: usize = 10;
/// Both count all included files.
const BYTES_MAX: usize = 4 << 20;
const FILES_MAX: usize = 1000;
const SEPARATORS: [char; 4] = [' ', '\t', '\r', ','];

pub(super) struct Token {
    pub(super) text: String,
    is_quoted: bool,
}

impl Token {
    /// Quotes turn a keyword into a name, so a quoted token yields the empty text.
    pub(super) fn keyword(&self) -> &str {
        if self.is_quoted { "" } else { &self.text }
    }
}

/// Tokens with commas between them. Never empty.
pub(super) type Field = Vec<Token>;

#[derive(Clone)]
pub(super) struct Place {
    pub(super) file: Arc<Path>,
    pub(super) line: usize,
}

impl std::fmt::Display for Place {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "line {} of \"{}\"", self.line, self.file.display())
    }
}

pub(super) struct Line {
    pub(super) place: Place,
    pub(super) fields: Parsed<Vec<Field>>,
}

#[derive(Default)]
pub(super) struct Reader {
    depth: usize,
    files: usize,
    bytes: usize,
}

impl Reader {
    pub(super) fn read(&mut self, path: &Path) -> Parsed<Vec<Line>> {
        let text = self.load(path).map_err(|error| {
            let reason = error.to_string();
            let reason = reason.split(" (os error").next().unwrap_or_default();
            format!("could not open file \"{}\": {reason}", path.display())
        })?;
        self.depth += 1;
        let lines = self.split(path, &text);
        self.depth -= 1;
        Ok(lines)
    }

    fn load(&mut self, path: &Path) -> io::Result<String> {
        if self.depth > DEPTH_MAX {
            return Err(io::Error::other("maximum nesting depth exceeded"));
        }
        // Opening a pipe could block for ever.
        if !fs::metadata(path)?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        let (mut bytes, room) = (Vec::new(), BYTES_MAX.saturating_sub(self.bytes));
        self.bytes += File::open(path)?.take(room as u64 + 1).read_to_end(&mut bytes)?;
        self.files += 1;
        if self.bytes > BYTES_MAX || self.files > FILES_MAX {
            return Err(io::Error::other(format!(
                "the rules exceed {BYTES_MAX} bytes or {FILES_MAX} files"
            )));
        }
        if bytes.contains(&0) {
            return Err(io::Error::other("it contains NUL bytes: save it as UTF-8"));
        }
        // Old files have comments in other encodings.
        Ok(encoding_rs::UTF_8.decode_with_bom_removal(&bytes).0.into())
    }

    pub(super) fn split(&mut self, path: &Path, text: &str) -> Vec<Line> {
        let (file, folder) = (Arc::<Path>::from(path), path.parent().unwrap_or(path));
        let mut physical = (1..).zip(text.split('\n').map(|line| line.trim_end_matches('\r')));
        let mut lines = Vec::new();
        while let Some((line, mut part)) = physical.next() {
            // A backslash continues the line, even within a comment or quotes.
            let mut joined = String::new();
            while let Some(start) = part.strip_suffix('\\') {
                joined.push_str(start);
                part = physical.next().map_or("", |(_, next)| next);
            }
            joined.push_str(part);
            let place = Place { file: Arc::clone(&file), line };
            match self.expand(&joined, folder, &place) {
                Ok(expanded) => lines.extend(expanded),
                Err(error) => lines.push(Line { place, fields: Err(error) }),
            }
        }
        lines
    }

    /// The line itself, or the lines that it includes.
    fn expand(&mut self, mut rest: &str, folder: &Path, place: &Place) -> Parsed<Vec<Line>> {
        let mut fields = Vec::new();
        while !rest.is_empty() {
            fields.extend(
                Some(self.next_field(&mut rest, folder)?).filter(|field| !field.is_empty()),
            );
        }
        if let [directive, name] = &fields[..] {
            let path = folder.join(&name[0].text);
            let is_missing =
                || fs::metadata(&path).is_err_and(|error| error.kind() == ErrorKind::NotFound);
            match &*directive[0].text {
                "include_if_exists" if is_missing() => return Ok(Vec::new()),
                "include" | "include_if_exists" => return self.read(&path),
                "include_dir" if name[0].text.trim().is_empty() => {
                    return Err("empty configuration directory name".into());
                }
                "include_dir" => return self.read_folder(&path),
                _ => {}
            }
        }
        Ok(Vec::from_iter(
            (!fields.is_empty()).then(|| Line { place: place.clone(), fields: Ok(fields) }),
        ))
    }

    fn read_folder(&mut self, folder: &Path) -> Parsed<Vec<Line>> {
        let paths = configuration_files(folder)
            .map_err(|_| format!("could not open directory \"{}\"", folder.display()))?;
        let mut lines = Vec::new();
        for path in paths {
            lines.extend(self.read(&path)?);
        }
        Ok(lines)
    }

    fn next_field(&mut self, rest: &mut &str, folder: &Path) -> Parsed<Field> {
        let mut field = Field::new();
        while let Some(token) = next_token(rest) {
            match token.keyword().strip_prefix('@').filter(|name| !name.is_empty()) {
                Some(name) => {
                    for line in self.read(&folder.join(name))? {
                        field.extend(line.fields?.into_iter().flatten());
                    }
                }
                None => field.push(token),
            }
            if !rest.starts_with(',') {
                break;
            }
        }
        Ok(field)
    }
}

fn configuration_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (name, path) = (entry.file_name().into_encoded_bytes(), entry.path());
        if name.ends_with(b".conf") && !name.starts_with(b".") && !path.is_dir() {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}

/// Leaves the separator after the token. `None` at the end of the line.
fn next_token(rest: &mut &str) -> Option<Token> {
    *rest = rest.trim_start_matches(SEPARATORS);
    let mut token = Token { text: String::new(), is_quoted: rest.starts_with('"') };
    let mut is_in_quotes = false;
    while let Some(character) = rest.chars().next() {
        if !is_in_quotes && SEPARATORS.contains(&character) {
            break;
        }
        *rest = &rest[character.len_utf8()..];
        match character {
            '#' if !is_in_quotes => *rest = "",
            '"' if is_in_quotes && rest.starts_with('"') => {
                token.text.push('"');
                *rest = &rest[1..];
            }
            '"' => is_in_quotes = !is_in_quotes,
            _ => token.text.push(character),
        }
    }
    (token.is_quoted || !token.text.is_empty()).then_some(token)
}
