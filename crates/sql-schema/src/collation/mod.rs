//! Locales, and the collations that name them.

mod built_in;

use std::sync::Arc;

use quorate_sql_types::collation::icu_language_tag;
use quorate_sql_types::{
    Collation, CollationId, Oid, Result, SqlError, SqlState, Type, quote_identifier,
};

use crate::{Catalog, Object, SearchPath, oids};

/// Whose names a locale has. ICU4X does the work for all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Provider {
    /// The C library's, such as `en_US.UTF-8`.
    #[default]
    Libc,
    /// PostgreSQL's own, such as `C.UTF-8`.
    Builtin,
    /// ICU's, such as `en-US`.
    Icu,
}

impl Provider {
    /// Reads the value of PROVIDER or LOCALE_PROVIDER.
    pub fn parse(word: &str) -> Option<Self> {
        let all = [("libc", Self::Libc), ("builtin", Self::Builtin), ("icu", Self::Icu)];
        all.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(word)).map(|(_, found)| found)
    }

    /// Its letter in the catalog.
    pub fn letter(self) -> u8 {
        match self {
            Self::Libc => b'c',
            Self::Builtin => b'b',
            Self::Icu => b'i',
        }
    }
}

/// The locale of a database or a collation: its names for the catalog and for dumps, and its rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Locale {
    /// It decides which of the names count.
    pub provider: Provider,
    /// `LC_COLLATE`. A database has one with every provider.
    pub collate: String,
    /// `LC_CTYPE`.
    pub ctype: String,
    /// The name for any provider but the C library.
    pub name: Option<String>,
    /// What the names meant when the object was created.
    pub rules: Collation,
}

impl Locale {
    /// The cluster's setting with the default for new databases.
    pub const SETTING: &str = "quorate.default_locale";
    /// What a cluster is founded with, unless its operator chooses another.
    pub const FOUNDING: &str = "C.UTF-8";

    /// The order of bytes, and the case of ASCII.
    pub fn c() -> Self {
        let (collate, ctype) = ("C".into(), "C".into());
        Self { provider: Provider::Libc, collate, ctype, name: None, rules: Collation::C }
    }

    /// # Errors
    /// 22023 for an unknown name.
    pub fn libc(collate: &str, ctype: &str) -> Result<Self> {
        let rules_of = |name: &str| {
            let is_known = |rules: &Collation| rules.language().is_none_or(built_in::has_language);
            Collation::of_libc(name).filter(is_known).ok_or_else(|| {
                SqlError::invalid_parameter(format!("invalid locale name: \"{name}\"")).with_hint(
                    "Give C, C.UTF-8, or a name such as en_US.UTF-8. A name such as en-US needs \
                     the provider icu.",
                )
            })
        };
        let rules = rules_of(collate)?.with_case_of(rules_of(ctype)?);
        Ok(Self { collate: collate.into(), ctype: ctype.into(), rules, ..Self::c() })
    }

    /// # Errors
    /// 42809 for an unknown name.
    pub fn builtin(name: &str) -> Result<Self> {
        let standard = if name == "C.UTF8" { "C.UTF-8" } else { name };
        let rules = Collation::of_builtin(standard).ok_or_else(|| {
            let message = format!("invalid locale name \"{name}\" for builtin provider");
            SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_hint("Give C, C.UTF-8 or PG_UNICODE_FAST.")
        })?;
        Ok(Self { provider: Provider::Builtin, name: Some(standard.into()), rules, ..Self::c() })
    }

    /// # Errors
    /// 22023 for an invalid name, and 0A000 for a setting that ICU4X lacks.
    pub fn icu(name: &str) -> Result<Self> {
        let tag = icu_language_tag(name)?;
        let rules = Collation::of_icu(&tag)?;
        Ok(Self { provider: Provider::Icu, name: Some(tag), rules, ..Self::c() })
    }

    /// Reads a default for new databases: a name of the C library, or one such as `de-x-icu`.
    ///
    /// # Errors
    /// 22023 for an unknown name.
    pub fn named(name: &str) -> Result<Self> {
        let locale = match name.strip_suffix(built_in::ICU_SUFFIX) {
            Some(tag) => Self::icu(tag).ok().filter(Self::has_known_language),
            None => Self::libc(name, name).ok(),
        };
        locale.ok_or_else(|| {
            SqlError::invalid_parameter(format!("invalid locale name: \"{name}\""))
                .with_hint("Give C, C.UTF-8, or a name such as en_US.UTF-8 or en-US-x-icu.")
        })
    }

    /// An unknown language sorts by the rules that all languages share.
    pub fn has_known_language(&self) -> bool {
        self.rules.language().is_none_or(built_in::has_language)
    }
}

/// A row of `pg_collation`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedCollation {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// For the collation `default`, this is a placeholder.
    pub locale: Locale,
}

impl NamedCollation {
    /// Those of `pg_catalog`.
    pub fn built_in() -> impl Iterator<Item = Self> {
        built_in::all_oids().filter_map(built_in::with_oid)
    }

    /// The collation of `pg_catalog` with this name.
    pub fn built_in_named(name: &str) -> Option<CollationId> {
        built_in::oid_of(name).map(CollationId)
    }

    /// The name of a collation that format level 1 knows. All of those have the order of bytes.
    pub fn name_at_level_1(id: CollationId) -> Option<&'static str> {
        built_in::OF_LEVEL_1.into_iter().find(|name| built_in::oid_of(name) == Some(id.0))
    }
}

impl Catalog {
    /// The collations that users have created, in all databases.
    pub fn user_collations(&self) -> impl Iterator<Item = &Arc<NamedCollation>> {
        self.members().filter_map(as_collation)
    }

    /// A built-in collation, or a user's.
    pub fn collation(&self, id: CollationId) -> Option<Arc<NamedCollation>> {
        self.member(id.0)
            .and_then(as_collation)
            .cloned()
            .or_else(|| built_in::with_oid(id.0).map(Arc::new))
    }

    /// The locale of a new database for which CREATE DATABASE gives none.
    pub fn default_locale(&self) -> Locale {
        let name = self.settings().0.get(Locale::SETTING);
        name.and_then(|name| Locale::named(name).ok()).unwrap_or_else(Locale::c)
    }

    /// The rules of a database's own locale.
    pub fn default_collation(&self, database: Oid) -> Collation {
        if database == crate::oids::TEMPLATE {
            return self.default_locale().rules;
        }
        let locale = self.database(database).and_then(|database| database.locale.as_ref());
        locale.map_or(Collation::C, |locale| locale.rules)
    }

    /// What a collation does in a database with this default.
    ///
    /// # Errors
    /// 42704 if it no longer exists.
    pub fn collation_rules(&self, id: CollationId, default: Collation) -> Result<Collation> {
        match id {
            CollationId::DEFAULT => Ok(default),
            CollationId::C => Ok(Collation::C),
            _ => self.collation(id).map(|found| found.locale.rules).ok_or_else(|| {
                let message = format!("collation with OID {} does not exist", id.0);
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            }),
        }
    }

    /// How the values of a column sort. Fails like [`collation_rules`](Self::collation_rules).
    pub fn order_of(
        &self,
        database: Oid,
        ty: Type,
        declared: Option<CollationId>,
    ) -> Result<Collation> {
        if !ty.is_collatable() {
            return Ok(Collation::C);
        }
        let default = self.default_collation(database);
        let id = declared.unwrap_or(CollationId::of_type(ty));
        Ok(ty.compares_by(self.collation_rules(id, default)?, default).for_order())
    }

    /// The collation with this name in a schema.
    pub fn collation_named(&self, schema: Oid, name: &str) -> Option<CollationId> {
        if schema == oids::PG_CATALOG {
            return NamedCollation::built_in_named(name);
        }
        let mut members = self.members_named(Some(schema), name);
        members.find(|own| own.class == crate::Class::Collation).map(|own| CollationId(own.oid))
    }

    /// Finds a collation by its name.
    ///
    /// # Errors
    /// 42704 or 3F000 if the collation or schema is missing, and those of
    /// [`usable_schema`](Self::usable_schema).
    pub fn resolve_collation(
        &self,
        path: &SearchPath,
        schema: Option<&str>,
        name: &str,
    ) -> Result<CollationId> {
        let found = match schema {
            None => {
                let mut lasting = path.searched().filter(|schema| Some(*schema) != path.temporary);
                lasting.find_map(|schema| self.collation_named(schema, name))
            }
            Some(schema) => {
                let missing = || {
                    let message = format!("schema \"{schema}\" does not exist");
                    SqlError::new(SqlState::INVALID_SCHEMA_NAME, message)
                };
                self.collation_named(
                    self.usable_schema(path, schema)?.ok_or_else(missing)?.oid,
                    name,
                )
            }
        };
        found.ok_or_else(|| {
            let name = schema.map_or(name.into(), |schema| format!("{schema}.{name}"));
            let message = format!("collation \"{name}\" for encoding \"UTF8\" does not exist");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    /// Its name in SQL, with its schema unless the path finds it.
    pub fn format_collation(&self, path: &SearchPath, id: CollationId) -> Option<String> {
        let found = self.collation(id)?;
        let name = quote_identifier(&found.name);
        Some(match self.resolve_collation(path, None, &found.name) {
            Ok(visible) if visible == id => name.into(),
            _ => format!("{}.{name}", quote_identifier(&self.schema(found.schema)?.name)),
        })
    }
}

fn as_collation(object: &Object) -> Option<&Arc<NamedCollation>> {
    if let Object::NamedCollation(collation) = object { Some(collation) } else { None }
}
