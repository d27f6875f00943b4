//! The built-in extensions. Each is one module.
//!
//! Their functions are always in the registry. CREATE EXTENSION only gives them a schema.

use quorate_sql_types::{BASE_LEVEL, CastContext, Oid};

pub(crate) use self::vector::{Total as VectorTotal, cast as cast_vector};
use crate::registry::{Definition, cast_of_line};

/// Declares each module, and lists its `EXTENSION`.
macro_rules! extensions {
    ($($module:ident,)*) => {
        $(pub(crate) mod $module;)*

        /// The extensions that CREATE EXTENSION accepts.
        pub static EXTENSIONS: &[Extension] = &[$($module::EXTENSION),*];
    };
}

extensions! {
    amcheck,
    btree_gin,
    btree_gist,
    citext,
    fuzzystrmatch,
    hstore,
    ltree,
    pg_stat_statements,
    pg_trgm,
    pgcrypto,
    plpgsql,
    unaccent,
    uuid_ossp,
    vector,
}

/// An extension that a database can install.
pub struct Extension {
    /// As in CREATE EXTENSION.
    pub name: &'static str,
    /// Its version in PostgreSQL 18.
    pub version: &'static str,
    /// Its description in the catalog.
    pub comment: &'static str,
    /// The format level that it and its functions need.
    pub since_level: u32,
    /// Its functions and operators, as lines of `postgres/signatures.txt`. Their OIDs lie between
    /// 15000 and 16383, and never change, because `regproc` values can be stored.
    pub(crate) signatures: &'static [&'static str],
    /// As lines of `postgres/casts.txt`. `Cast::apply` converts their values.
    pub(crate) casts: &'static [&'static str],
    pub(crate) definitions: &'static [Definition],
}

/// A cast that an extension brings.
pub struct ExtensionCast {
    pub source: Oid,
    pub target: Oid,
    pub context: CastContext,
}

impl Extension {
    /// The defaults for the parts that an extension lacks.
    const EMPTY: Self = Self {
        name: "",
        version: "",
        comment: "",
        since_level: BASE_LEVEL,
        signatures: &[],
        casts: &[],
        definitions: &[],
    };

    /// The extension with this name, if Quorate has it.
    pub fn named(name: &str) -> Option<&'static Self> {
        EXTENSIONS.iter().find(|extension| extension.name == name)
    }

    /// Its rows of `pg_cast`.
    pub fn casts(&self) -> impl Iterator<Item = ExtensionCast> {
        self.casts.iter().map(|line| cast_of_line(line))
    }
}

impl PartialEq for Extension {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Extension {}
