//! The expressions of `?filter`, such as `"v1" in Service.Tags and not Node.Meta.zone == a`.

use regex_lite::Regex;
use serde_json::Value;
use thiserror::Error;

use super::hcl::quoted;
use super::parse_bool;
use super::pattern::{PatternError, Patterns};
use crate::work::Work;

const BYTES_MAX: usize = 4096;
const DEPTH_MAX: usize = 32;
/// Fields that answers omit while they are empty.
const OPTIONAL: [&str; 8] = [
    "SocketPath",
    "ServiceSocketPath",
    "Kind",
    "TaggedAddresses",
    "ServiceTaggedAddresses",
    "Proxy",
    "ServiceProxy",
    "Connect",
];
/// Maps that answers have as `null`, or omit, while they are empty.
const MAPS: [&str; 4] = ["Meta", "NodeMeta", "TaggedAddresses", "ServiceTaggedAddresses"];

#[derive(Debug, Error)]
pub enum FilterError {
    /// Something else stands where this should.
    #[error("expected {0}")]
    Expected(&'static str),
    /// The items have no such field.
    #[error("Selector {0:?} is not valid")]
    Selector(String),
    /// No value of the field could pass the test.
    #[error("Selector {selector:?} is {remedy}")]
    Mismatch { selector: String, remedy: &'static str },
    #[error("invalid regular expression: {0}")]
    Pattern(#[from] PatternError),
}

/// A parsed expression.
#[derive(Debug)]
pub enum Filter {
    /// `and`.
    All(Vec<Filter>),
    /// `or`.
    Any(Vec<Filter>),
    /// `not`.
    Not(Box<Filter>),
    /// A test of the field at a path.
    Field(Vec<String>, Test),
}

/// What a filter asks of one field.
#[derive(Debug)]
pub enum Test {
    /// `==`.
    Equals(String),
    /// `in` and `contains`.
    Contains(String),
    /// `matches`.
    Matches(Regex),
    /// `is empty`.
    IsEmpty,
}

impl Filter {
    /// Parses an expression for values with the fields of `sample`. An empty one accepts everything.
    pub fn parse(text: &str, sample: &Value) -> Result<Self, FilterError> {
        if text.trim().is_empty() {
            return Ok(Self::All(Vec::new()));
        }
        if text.len() > BYTES_MAX {
            return Err(FilterError::Expected("at most 4096 bytes"));
        }
        let mut parser = Parser { rest: text, sample, patterns: Patterns::default() };
        let filter = parser.any(0)?;
        if parser.rest.trim().is_empty() {
            Ok(filter)
        } else {
            Err(FilterError::Expected("`and` or `or`"))
        }
    }

    /// Whether a rendered item passes.
    pub fn accepts(&self, work: &Work, value: &Value) -> bool {
        self.accepts_by(&|path, test| work.goes_on() && test.holds_at(path, value))
    }

    /// For a value that is too large to build: `holds` applies a test to the field at a path.
    pub fn accepts_by(&self, holds: &impl Fn(&[String], &Test) -> bool) -> bool {
        match self {
            Self::All(filters) => filters.iter().all(|filter| filter.accepts_by(holds)),
            Self::Any(filters) => filters.iter().any(|filter| filter.accepts_by(holds)),
            Self::Not(filter) => !filter.accepts_by(holds),
            Self::Field(path, test) => holds(path, test),
        }
    }
}

impl Test {
    /// A list of objects matches if any of its objects matches.
    pub fn holds_at(&self, path: &[String], value: &Value) -> bool {
        match (path, value) {
            ([_, ..], Value::Array(items)) => items.iter().any(|item| self.holds_at(path, item)),
            ([name, rest @ ..], _) => self.holds_at(rest, &value[name]),
            ([], _) => self.holds(value),
        }
    }

    fn holds(&self, value: &Value) -> bool {
        match (self, value) {
            (Self::Equals(wanted), _) => is_equal(value, wanted),
            (Self::Contains(part), Value::String(text)) => text.contains(part),
            (Self::Contains(key), Value::Object(entries)) => entries.contains_key(key),
            (Self::Contains(wanted), Value::Array(items)) => {
                items.iter().any(|item| is_equal(item, wanted))
            }
            (Self::Matches(pattern), Value::String(text)) => pattern.is_match(text),
            (Self::IsEmpty, Value::Array(items)) => items.is_empty(),
            (Self::IsEmpty, Value::Object(entries)) => entries.is_empty(),
            (Self::IsEmpty, _) => is_equal(value, ""),
            _ => false,
        }
    }

    /// What to write instead, if no value of this type could pass. Some tests that Consul refuses
    /// have a meaning here, and released scripts may use them.
    fn mismatch(&self, field: Type) -> Option<&'static str> {
        let equals = |is_fitting: fn(&Value) -> bool| {
            matches!(self, Self::Equals(wanted) if is_equal(&Value::Null, wanted)
                || wanted.parse().is_ok_and(|wanted| is_fitting(&wanted)))
        };
        let is_for_collections = matches!(self, Self::Contains(_) | Self::IsEmpty);
        let (fits, remedy) = match field {
            Type::Any => return None,
            Type::List => (
                is_for_collections || equals(Value::is_array),
                "a list: use `VALUE in SELECTOR`, or `is empty`",
            ),
            Type::Map => (
                is_for_collections || equals(Value::is_object),
                "a map: use `SELECTOR.KEY`, `KEY in SELECTOR`, or `is empty`",
            ),
            Type::Number => (equals(Value::is_number), "a number: compare it with a number"),
            Type::Switch => (
                matches!(self, Self::Equals(wanted) if parse_bool(wanted).is_some()),
                "a boolean: compare it with true or false",
            ),
        };
        (!fits).then_some(remedy)
    }
}

/// Of a field in a sample.
#[derive(Clone, Copy)]
enum Type {
    /// A text, which takes every test, or a field of which the sample says nothing.
    Any,
    List,
    Map,
    Number,
    Switch,
}

impl Type {
    /// `None` if the sample has no such field.
    fn at(path: &[String], sample: &Value) -> Option<Self> {
        match (path, sample) {
            (_, Value::Null) | ([], Value::String(_)) => Some(Self::Any),
            ([], Value::Array(_)) => Some(Self::List),
            ([], Value::Object(_)) => Some(Self::Map),
            ([], Value::Number(_)) => Some(Self::Number),
            ([], Value::Bool(_)) => Some(Self::Switch),
            (_, Value::Array(items)) => Self::at(path, items.first()?),
            (_, Value::Object(fields)) if fields.is_empty() => Some(Self::Any),
            ([name, rest @ ..], Value::Object(fields)) => {
                let field = match OPTIONAL.contains(&name.as_str()) {
                    true => &Value::Null,
                    false => fields.get(name)?,
                };
                let is_map = rest.is_empty() && MAPS.contains(&name.as_str());
                if is_map { Some(Self::Map) } else { Self::at(rest, field) }
            }
            _ => None,
        }
    }
}

fn is_equal(value: &Value, wanted: &str) -> bool {
    match value {
        Value::String(text) => text == wanted,
        // An omitted field has Go's zero value.
        Value::Null => ["", "0", "false"].contains(&wanted),
        Value::Bool(is_on) => parse_bool(wanted) == Some(*is_on),
        _ => wanted.parse::<Value>().is_ok_and(|wanted| wanted == *value),
    }
}

struct Parser<'a> {
    rest: &'a str,
    sample: &'a Value,
    patterns: Patterns,
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || "_-".contains(c)
}

impl Parser<'_> {
    fn take(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(token);
        let rest =
            rest.filter(|rest| !(token.ends_with(is_in_word) && rest.starts_with(is_in_word)));
        rest.map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &'static str) -> Result<(), FilterError> {
        if self.take(token) { Ok(()) } else { Err(FilterError::Expected(token)) }
    }

    fn any(&mut self, depth: usize) -> Result<Filter, FilterError> {
        let mut alternatives = Vec::new();
        while alternatives.is_empty() || self.take("or") {
            let mut all = vec![self.single(depth)?];
            while self.take("and") {
                all.push(self.single(depth)?);
            }
            alternatives.push(Filter::All(all));
        }
        Ok(Filter::Any(alternatives))
    }

    fn single(&mut self, depth: usize) -> Result<Filter, FilterError> {
        if depth > DEPTH_MAX {
            Err(FilterError::Expected("fewer nested expressions"))
        } else if self.take("not") {
            Ok(Filter::Not(Box::new(self.single(depth + 1)?)))
        } else if self.take("(") {
            let inner = self.any(depth + 1)?;
            self.expect(")").map(|()| inner)
        } else {
            self.comparison()
        }
    }

    fn comparison(&mut self) -> Result<Filter, FilterError> {
        let mut path = self.operand()?;
        let mut is_negated = self.take("not");
        let test = if self.take("in") {
            Test::Contains(std::mem::replace(&mut path, self.operand()?).join("."))
        } else if self.take("contains") {
            Test::Contains(self.operand()?.join("."))
        } else if self.take("matches") {
            let pattern = self.operand()?.join(".");
            Test::Matches(self.patterns.compile(&pattern)?)
        } else if !is_negated && self.take("is") {
            is_negated = self.take("not");
            self.expect("empty").map(|()| Test::IsEmpty)?
        } else if !is_negated && self.take("==") {
            Test::Equals(self.operand()?.join("."))
        } else if !is_negated && self.take("!=") {
            is_negated = true;
            Test::Equals(self.operand()?.join("."))
        } else {
            return Err(FilterError::Expected("==, !=, in, contains, matches or is"));
        };
        let field =
            Type::at(&path, self.sample).ok_or_else(|| FilterError::Selector(path.join(".")))?;
        if let Some(remedy) = test.mismatch(field) {
            return Err(FilterError::Mismatch { selector: path.join("."), remedy });
        }
        let filter = Filter::Field(path, test);
        Ok(if is_negated { Filter::Not(Box::new(filter)) } else { filter })
    }

    /// The parts of a selector such as `Meta.a["b c"]`, or of a value.
    fn operand(&mut self) -> Result<Vec<String>, FilterError> {
        let mut parts = vec![self.atom()?];
        loop {
            if self.take(".") {
                parts.push(self.atom()?);
            } else if self.take("[") {
                parts.push(self.atom()?);
                self.expect("]")?;
            } else {
                return Ok(parts);
            }
        }
    }

    fn atom(&mut self) -> Result<String, FilterError> {
        let text = self.rest.trim_start();
        let atom = if text.starts_with('"') {
            quoted(text)
        } else if let Some(raw) = text.strip_prefix('`') {
            raw.split_once('`').map(|(atom, rest)| (atom.to_owned(), rest))
        } else {
            let (word, rest) = text.split_at(text.find(|c| !is_in_word(c)).unwrap_or(text.len()));
            (!word.is_empty()).then(|| (word.to_owned(), rest))
        };
        let (atom, rest) = atom.ok_or(FilterError::Expected("a selector or a value"))?;
        self.rest = rest;
        Ok(atom)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn sample() -> Value {
        json!({"Name": "", "Port": 0, "Tags": [], "Meta": null, "Checks": [{"Status": ""}]})
    }

    #[test]
    fn every_operator_accepts_and_rejects() {
        let work = Work::lasting(std::time::Duration::from_secs(600));
        let checks = json!([{"Status": "passing"}, {"Status": "warning"}]);
        let value = json!({"Name": "notes", "Port": 80, "Tags": ["v1"], "Meta": {"a b": "1.5"}, "Checks": checks});
        for (accepted, rejected) in [
            ("Name == notes", "Name != `notes`"),
            ("Port==80", "Port == 8"),
            ("v1 in Tags", "\"v\" in Tags"),
            ("\"ote\" in Name", "Name not contains ote"),
            ("Meta contains `a b`", "`a b` not in Meta"),
            ("Meta[\"a b\"] == 1.5", "Meta.other == 1.5"),
            ("Name matches `^n.*s$`", "Name not matches o"),
            ("Tags is not empty and Kind is empty", "Meta is empty"),
            ("Checks.Status == warning", "Checks.Status == critical"),
            ("Port == 1 and Port == 2 or Port == 80", "Port == 1 and (Port == 2 or Port == 80)"),
            ("not Port == 1 and Port == 80", "not (Port == 1 or Port == 80)"),
        ] {
            assert!(
                Filter::parse(accepted, &sample()).unwrap().accepts(&work, &value),
                "{accepted}"
            );
            assert!(
                !Filter::parse(rejected, &sample()).unwrap().accepts(&work, &value),
                "{rejected}"
            );
        }
    }

    #[test]
    fn a_test_that_no_value_could_pass_is_refused() {
        let mut sample = sample();
        sample["On"] = false.into();
        for (text, field) in [
            ("Tags == v1", "a list"),
            ("Tags != v1", "a list"),
            ("Tags matches v", "a list"),
            ("Checks == passing", "a list"),
            ("Meta == a", "a map"),
            ("Port == http", "a number"),
            ("8 in Port", "a number"),
            ("On == yes", "a boolean"),
        ] {
            let error = Filter::parse(text, &sample).unwrap_err().to_string();
            assert!(error.contains(&format!("\" is {field}: ")), "{text}: {error}");
        }
        let work = Work::lasting(std::time::Duration::from_secs(600));
        for text in ["Name is empty", "Meta == ``", "Tags == `[]`", "On == 0", "Meta.Meta != a"] {
            assert!(Filter::parse(text, &sample).unwrap().accepts(&work, &sample), "{text}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (text, error) in [
            ("name == a", "Selector \"name\" is not valid"),
            ("Checks.Other == a", "Selector \"Checks.Other\" is not valid"),
            ("Name = a", "expected ==, !=, in, contains, matches or is"),
            ("(Name == a", "expected )"),
            ("Name == a b", "expected `and` or `or`"),
            (&"(".repeat(100), "expected fewer nested expressions"),
        ] {
            assert_eq!(Filter::parse(text, &sample()).unwrap_err().to_string(), error);
        }
    }
}
