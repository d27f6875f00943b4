//! Turns a condition into a search of an inverted index.

use quorate_sql_types::inverted::{Operator, Search, TermClass, trigrams};
use quorate_sql_types::{Collation, Value};

use crate::FunctionContext;
use crate::regex::{Flags, required_trigrams};

/// A test of an indexed value against an operand.
#[derive(Clone, Copy, Debug)]
pub struct IndexTest {
    /// Such as `@>`.
    pub operator: Operator,
    /// It has ANY, so the operand is an array of operands.
    pub takes_list: bool,
    /// That of the operator's call.
    pub collation: Collation,
}

impl IndexTest {
    /// A test with one operand, which ignores the locale.
    pub fn new(operator: Operator) -> Self {
        Self { operator, takes_list: false, collation: Collation::C }
    }

    /// Whether an index with this class can find all values that pass.
    pub fn suits(self, class: TermClass) -> bool {
        class.serves(self.operator)
            && match (class, self.operator) {
                (TermClass::Trigrams(_), _) if !self.collation.is_deterministic() => false,
                // Another locale may equate letters that the index tells apart.
                (TermClass::Trigrams(locale), Operator::LikeIgnoringCase) => {
                    self.collation == locale || self.collation.has_ascii_case()
                }
                _ => true,
            }
    }

    /// The candidates. Without a session, it assumes the default thresholds of `pg_trgm`.
    pub fn search(
        self,
        class: TermClass,
        operand: &Value,
        context: &mut dyn FunctionContext,
    ) -> Search {
        let mut single = |operand: &Value| {
            self.search_trigrams(class, operand, context)
                .unwrap_or_else(|| class.search(self.operator, operand))
        };
        match operand {
            Value::Array(list) if self.takes_list => {
                Search::any(list.elements().iter().map(single))
            }
            _ => single(operand),
        }
    }

    /// The searches that need a setting, or the parser of regular expressions.
    fn search_trigrams(
        self,
        class: TermClass,
        operand: &Value,
        context: &mut dyn FunctionContext,
    ) -> Option<Search> {
        let TermClass::Trigrams(locale) = class else { return None };
        match self.operator {
            Operator::Similar(kind) => {
                let setting = context.setting(kind.setting()).ok();
                let threshold =
                    setting.as_deref().unwrap_or(kind.default_threshold()).parse().ok()?;
                Some(trigrams::similar_to(operand.as_str()?, threshold, locale))
            }
            Operator::Regex | Operator::RegexIgnoringCase => {
                let mut flags = Flags::new(self.collation).ok()?;
                flags.set(if self.operator == Operator::Regex { 'c' } else { 'i' }).ok()?;
                required_trigrams(operand.as_str()?, flags, locale)
            }
            _ => None,
        }
    }
}
