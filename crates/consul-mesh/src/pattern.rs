//! Accepts only regular expressions that Envoy can compile, once [`for_bytes`] has rewritten them.
//!
//! Our own engine checks the syntax. This module refuses what that engine has beyond RE2.

mod bytes;

use std::iter::Peekable;
use std::str::Chars;

use quorate_consul_catalog::formats::pattern::Patterns;

pub use self::bytes::for_bytes;

const BYTES_MAX: usize = 1024;
/// Each proxy of a caller gets this form.
const REWRITTEN_BYTES_MAX: usize = 16 << 10;
/// RE2's limit for a counted repetition, and for the product of nested ones.
const REPETITIONS_MAX: u32 = 1000;
/// The letters that mean the same after a backslash in both engines.
const ESCAPES: &str = "dDsSwWtnrfvx";
/// Likewise, but only outside a class.
const ASSERTIONS: &str = "bBAz";

pub(crate) fn check(pattern: &str) -> Result<(), String> {
    if pattern.len() > BYTES_MAX || pattern.contains(char::is_control) {
        return Err(format!("use at most {BYTES_MAX} bytes of printable text"));
    }
    Patterns::default().compile(pattern).map_err(|error| error.to_string())?;
    Scanner { rest: pattern.chars().peekable() }.group()?;
    if for_bytes(pattern).len() > REWRITTEN_BYTES_MAX {
        return Err("use fewer classes with letters outside ASCII".into());
    }
    Ok(())
}

struct Scanner<'a> {
    rest: Peekable<Chars<'a>>,
}

impl Scanner<'_> {
    /// Reads to the end of a group. Returns the highest product of nested repetitions in it.
    fn group(&mut self) -> Result<u32, &'static str> {
        let mut highest = 1;
        while let Some(letter) = self.rest.next() {
            let inner = match letter {
                ')' => break,
                '(' => self.flags().and_then(|()| self.group())?,
                '[' => self.class().map(|()| 1)?,
                '\\' => match self.rest.next_if(|&next| ASSERTIONS.contains(next)) {
                    Some(_) if self.rest.peek() == Some(&'{') => return Err("RE2 has no \\b{...}"),
                    Some(_) => 1,
                    None => self.escape().map(|()| 1)?,
                },
                '*' | '+' | '?' | '{' => {
                    return Err("put a repetition into parentheses to repeat it");
                }
                _ => 1,
            };
            highest = highest.max(self.repetition()?.saturating_mul(inner));
            if highest > REPETITIONS_MAX {
                return Err("RE2 repeats at most 1000 times");
            }
        }
        Ok(highest)
    }

    fn flags(&mut self) -> Result<(), &'static str> {
        if self.rest.next_if_eq(&'?').is_none() {
            return Ok(());
        }
        while self.rest.next_if(|&flag| "imsU-".contains(flag)).is_some() {}
        let has_ended = self.rest.next_if_eq(&':').is_some() || self.rest.peek() == Some(&')');
        if has_ended { Ok(()) } else { Err("use no names for groups, and only the flags imsU") }
    }

    fn class(&mut self) -> Result<(), &'static str> {
        self.rest.next_if_eq(&'^');
        self.rest.next_if_eq(&']');
        while let Some(letter) = self.rest.next() {
            match letter {
                ']' => break,
                '\\' => self.escape()?,
                // A name such as `[:alpha:]`.
                '[' if self.rest.peek() == Some(&':') => {
                    while self.rest.next().is_some_and(|next| next != ']') {}
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn escape(&mut self) -> Result<(), &'static str> {
        match self.rest.next() {
            Some('x') if self.rest.next_if_eq(&'{').is_some() => {
                while self.rest.next().is_some_and(|next| next != '}') {}
                Ok(())
            }
            Some(letter) if ESCAPES.contains(letter) => Ok(()),
            Some(letter) if letter.is_ascii_punctuation() && !"<>".contains(letter) => Ok(()),
            _ => Err("it has an escape that RE2 reads differently"),
        }
    }

    /// The count of the repetition that follows; 1 if there is none, or it has no count.
    fn repetition(&mut self) -> Result<u32, &'static str> {
        let count = match self.rest.next_if(|&next| "*+?{".contains(next)) {
            None => return Ok(1),
            Some('{') => {
                let bounds = String::from_iter(self.rest.by_ref().take_while(|&next| next != '}'));
                let highest = bounds.trim_end_matches(',').rsplit(',').next().unwrap_or_default();
                highest.parse().map_err(|_| "write a count as {2} or {2,5}")?
            }
            Some(_) => 1,
        };
        self.rest.next_if_eq(&'?');
        Ok(count.max(1))
    }
}
