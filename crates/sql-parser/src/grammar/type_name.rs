//! The names of types.

use quorate_sql_types::{Result, SqlError, Typmod};

use crate::Tokens;
use crate::ast::{ExprKind, QualifiedName, TypeName};
use crate::lexer::Kind;

/// The fields of an interval, each with its bit in the type modifier that clients see.
const INTERVAL_FIELDS: [(&str, u8); 6] =
    [("year", 2), ("month", 1), ("day", 3), ("hour", 10), ("minute", 11), ("second", 12)];
const ALL_INTERVAL_FIELDS: i32 = 0x7fff;

impl Tokens<'_> {
    /// A type, with its modifiers and array brackets.
    pub fn type_name(&mut self) -> Result<TypeName> {
        let mut ty = if let Some(mut ty) = self.keyword_type()? {
            match (ty.name.name.as_str(), ty.modifiers.is_empty()) {
                ("bpchar" | "bit", true) => ty.modifiers.push(1),
                ("interval", true) => ty.modifiers = self.interval_fields()?,
                _ => {}
            }
            ty
        } else {
            let name = self.function_name()?;
            TypeName { name, modifiers: self.modifiers_or_words()?, is_array: false }
        };
        ty.is_array = self.array_brackets()?;
        Ok(ty)
    }

    /// Consumes ARRAY and brackets, and returns whether there were any.
    pub(crate) fn array_brackets(&mut self) -> Result<bool> {
        let mut is_array = self.eat("array");
        while self.eat("[") {
            if self.kind(0) == Kind::Number {
                self.integer()?;
            }
            self.expect("]")?;
            is_array = true;
        }
        Ok(is_array)
    }

    /// A constant such as `timestamp with time zone '…'`, if one is next.
    pub(super) fn keyword_constant(&mut self) -> Result<Option<ExprKind>> {
        let start = self.mark();
        let Some(mut ty) = self.keyword_type()?.filter(|_| self.kind(0) == Kind::String) else {
            // A column can have a name such as `time`.
            self.reset(start);
            return Ok(None);
        };
        let text = self.operand()?;
        if ty.name.name == "interval" && ty.modifiers.is_empty() {
            ty.modifiers = self.interval_fields()?;
        }
        Ok(Some(ExprKind::Cast(text.into(), ty.into())))
    }

    /// A type that standard SQL spells with keywords, if one is next.
    fn keyword_type(&mut self) -> Result<Option<TypeName>> {
        let (start, position, word) = (self.mark(), self.position(), self.symbol(0));
        self.advance();
        let (name, modifiers) = match word {
            "int" | "integer" => ("int4", Vec::new()),
            "smallint" => ("int2", Vec::new()),
            "bigint" => ("int8", Vec::new()),
            "real" => ("float4", Vec::new()),
            "boolean" => ("bool", Vec::new()),
            "json" => ("json", Vec::new()),
            "double" if self.eat("precision") => ("float8", Vec::new()),
            "float" => (self.float_type()?, Vec::new()),
            "dec" | "decimal" | "numeric" => ("numeric", self.modifiers_or_words()?),
            "bit" => (if self.eat("varying") { "varbit" } else { "bit" }, self.modifiers()?),
            "varchar" => ("varchar", Vec::from_iter(self.precision()?)),
            "char" | "character" | "nchar" => self.character_type()?,
            "national" if self.eat_any(&["char", "character"]).is_some() => {
                self.character_type()?
            }
            "time" | "timestamp" => {
                let modifiers = Vec::from_iter(self.precision()?);
                if self.eat_all(&["with", "time", "zone"]) {
                    (if word == "time" { "timetz" } else { "timestamptz" }, modifiers)
                } else {
                    self.eat_all(&["without", "time", "zone"]);
                    (word, modifiers)
                }
            }
            "interval" => (
                word,
                self.precision()?.map_or(Vec::new(), |digits| vec![ALL_INTERVAL_FIELDS, digits]),
            ),
            _ => {
                self.reset(start);
                return Ok(None);
            }
        };
        Ok(Some(TypeName {
            name: QualifiedName::built_in(name, position),
            modifiers,
            is_array: false,
        }))
    }

    fn character_type(&mut self) -> Result<(&'static str, Vec<i32>)> {
        let name = if self.eat("varying") { "varchar" } else { "bpchar" };
        Ok((name, Vec::from_iter(self.precision()?)))
    }

    fn float_type(&mut self) -> Result<&'static str> {
        let position = self.token(1).position;
        let bound = match self.precision()? {
            Some(1..=24) => return Ok("float4"),
            Some(25..=53) | None => return Ok("float8"),
            Some(..1) => "at least 1 bit",
            Some(_) => "less than 54 bits",
        };
        let message = format!("precision for type float must be {bound}");
        Err(SqlError::invalid_parameter(message).with_position(position))
    }

    /// The modifiers for an optional range such as `DAY TO SECOND(3)`.
    fn interval_fields(&mut self) -> Result<Vec<i32>> {
        let field = |tokens: &Self| INTERVAL_FIELDS.iter().position(|(name, _)| tokens.peek(name));
        let Some(first) = field(self) else { return Ok(Vec::new()) };
        self.advance();
        let mut last = first;
        if self.eat("to") {
            // A range stays within years and months, or within days and smaller fields.
            let valid = |&last: &usize| first < last && (first < 2) == (last < 2);
            last = field(self).filter(valid).ok_or_else(|| self.syntax_error())?;
            self.advance();
        }
        let mut modifiers =
            vec![INTERVAL_FIELDS[first..=last].iter().map(|(_, bit)| 1 << bit).sum()];
        if INTERVAL_FIELDS[last].0 == "second" {
            modifiers.extend(self.precision()?);
        }
        Ok(modifiers)
    }

    /// `[(digits)]`.
    pub(super) fn precision(&mut self) -> Result<Option<i32>> {
        if !self.peek("(") {
            return Ok(None);
        }
        self.parenthesized(|tokens| match tokens.kind(0) {
            Kind::Number => tokens.modifier().map(Some),
            _ => Err(tokens.syntax_error()),
        })
    }

    fn modifiers(&mut self) -> Result<Vec<i32>> {
        if self.peek("(") { self.parenthesized_list(Self::modifier) } else { Ok(Vec::new()) }
    }

    /// As in PostGIS's `geometry(Point, 4326)`, whose error should name the missing type.
    fn modifiers_or_words(&mut self) -> Result<Vec<i32>> {
        if !self.peek("(") {
            return Ok(Vec::new());
        }
        self.parenthesized_list(|tokens| match tokens.kind(0) {
            Kind::Word | Kind::QuotedIdentifier => {
                tokens.advance();
                Ok(Typmod::WORD)
            }
            _ => tokens.modifier(),
        })
    }

    fn modifier(&mut self) -> Result<i32> {
        i32::try_from(self.integer()?).map_err(|_| self.error("type modifier is too large"))
    }
}
