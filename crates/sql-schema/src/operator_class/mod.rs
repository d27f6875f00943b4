//! PostgreSQL's index methods and operator classes, and how Quorate builds each.
//!
//! `classes.txt` lists all classes except the built-in ones of `btree` and `hash`, which follow from
//! their types. Descriptors store its OIDs, so they never change.

use std::sync::LazyLock;

use quorate_sql_types::inverted::TermClass;
use quorate_sql_types::vector::Metric;
use quorate_sql_types::{Collation, Oid, Type};

use crate::{IndexColumn, IndexMethod, Table};

/// The method that CREATE INDEX names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeclaredMethod {
    Btree,
    Hash,
    Gin,
    Gist,
    SpGist,
    Brin,
    Hnsw,
    IvfFlat,
}

impl DeclaredMethod {
    /// The methods that the extension `vector` brings.
    pub const OF_VECTORS: [Self; 2] = [Self::Hnsw, Self::IvfFlat];

    /// The word after USING.
    pub fn name(self) -> &'static str {
        match self {
            Self::Btree => "btree",
            Self::Hash => "hash",
            Self::Gin => "gin",
            Self::Gist => "gist",
            Self::SpGist => "spgist",
            Self::Brin => "brin",
            Self::Hnsw => "hnsw",
            Self::IvfFlat => "ivfflat",
        }
    }

    /// The reverse of [`name`](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::Btree, Self::Hash, Self::Gin, Self::Gist, Self::SpGist, Self::Brin];
        all.into_iter().chain(Self::OF_VECTORS).find(|method| method.name() == name)
    }

    /// Our nearest method for an index with this key. A B-tree is best for ranges, but it serves only
    /// its first column alone, and it limits the size of values.
    pub fn built_as(self, key: &[IndexColumn], table: &Table) -> IndexMethod {
        match (self, key) {
            (Self::Btree, _) => IndexMethod::Btree,
            (Self::Hash, _) => IndexMethod::Hash,
            (Self::Hnsw | Self::IvfFlat, _) => IndexMethod::Vector,
            (Self::Gist | Self::Brin, [only]) if only.ty(table).length() > 0 => IndexMethod::Btree,
            _ => IndexMethod::Gin,
        }
    }
}

/// A row of `pg_opclass`.
#[derive(Debug)]
pub struct OperatorClass {
    /// PostgreSQL's, for a built-in class. The family of an extension's class has the next one.
    pub oid: Oid,
    pub method: DeclaredMethod,
    /// Unique within its method.
    pub name: &'static str,
    /// The name of the type that it indexes. Quorate may lack that type.
    pub input: &'static str,
    /// Whether that type gets it without asking.
    pub is_default: bool,
    /// The extension that brings it.
    pub extension: Option<&'static str>,
}

static CLASSES: LazyLock<Vec<OperatorClass>> = LazyLock::new(|| {
    let lines = include_str!("classes.txt").lines();
    lines.map(|line| OperatorClass::parse(line).expect("the list is valid")).collect()
});

impl OperatorClass {
    /// In the order of their OIDs.
    pub fn all() -> &'static [Self] {
        &CLASSES
    }

    /// `None` if the list lacks it.
    pub fn with_oid(oid: Oid) -> Option<&'static Self> {
        CLASSES.get(CLASSES.binary_search_by_key(&oid, |class| class.oid).ok()?)
    }

    fn parse(line: &'static str) -> Option<Self> {
        let mut fields = line.split('|');
        Some(Self {
            oid: fields.next()?.parse().ok()?,
            method: DeclaredMethod::named(fields.next()?)?,
            name: fields.next()?,
            input: fields.next()?,
            is_default: fields.next()? == "default",
            extension: fields.next().filter(|name| !name.is_empty()),
        })
    }

    /// Whether it can index a type: its own, or another with the same values.
    pub fn accepts(&self, ty: Type) -> bool {
        let ty = ty.base();
        match self.input {
            "anyarray" => ty.is_array() && ty.is_ordered(),
            "anyenum" => ty.is_enum(),
            "anyrange" => ty.is_range(),
            "text" | "varchar" => {
                matches!(ty, Type::TEXT | Type::VARCHAR) || ty.is_string_of_extension()
            }
            "inet" => matches!(ty, Type::INET | Type::CIDR),
            "oid" => ty == Type::OID || ty.is_oid_alias(),
            own => own == ty.name(),
        }
    }

    /// The distance that it serves in a vector index.
    pub fn metric(&self) -> Option<Metric> {
        Some(match self.name.split_once('_')?.1 {
            "l2_ops" => Metric::Euclidean,
            "ip_ops" => Metric::NegativeInnerProduct,
            "cosine_ops" => Metric::Cosine,
            "l1_ops" => Metric::Taxicab,
            "hamming_ops" => Metric::Hamming,
            _ => return None,
        })
    }

    /// How it divides values in an inverted index, in a database with this locale.
    pub fn terms(&self, locale: Collation) -> TermClass {
        match (self.name, self.input) {
            ("gin_trgm_ops" | "gist_trgm_ops", _) => TermClass::Trigrams(locale),
            ("jsonb_path_ops", _) => TermClass::JsonbPath,
            (_, "jsonb") => TermClass::Jsonb,
            (_, "hstore") => TermClass::Pairs,
            (_, "anyarray") => TermClass::Array,
            (_, "anyrange") => TermClass::Range,
            (_, "tsvector") => TermClass::Lexemes,
            (_, "tsquery") => TermClass::QueryLexemes,
            (_, "ltree") => TermClass::Path,
            (_, "_ltree") => TermClass::Paths,
            (_, "inet" | "cidr") => TermClass::Network,
            _ => TermClass::Scalar,
        }
    }
}
