//! The types and extensions that users create.

use quorate_sql_types::search::{DictionarySettings, Mapping};
use quorate_sql_types::vector::Precision;
use quorate_sql_types::{Attribute, NAME_BYTES_MAX, UserTypes, quote_identifier, truncate_name};
use quorate_sql_types::{CollationId, EnumLabel, Oid, Result, SqlError, SqlState, Type, Typmod};

use crate::{Catalog, Class, Extension, Object, Relation, SearchPath, oids};

/// The result of CREATE TYPE … AS ENUM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enum {
    /// Its OID, which is even. Its array has the next one.
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// In ascending order.
    pub labels: Vec<EnumLabel>,
    /// The cluster's count of forced recoveries at its creation. A later one may have undone an ADD VALUE.
    pub known_recoveries: u32,
}

impl Enum {
    pub fn ty(&self) -> Type {
        Type::of_enum(self.oid)
    }
}

/// The result of CREATE TYPE … AS RANGE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeType {
    /// Its OID, which is even. Its array has the next one.
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// The type of its bounds, which is built in.
    pub subtype: Type,
    /// The option COLLATION. It orders strings by their bytes.
    pub collation: Option<CollationId>,
    /// The function of SUBTYPE_DIFF. Only the catalog shows it.
    pub difference: Option<Oid>,
}

impl RangeType {
    pub fn ty(&self) -> Type {
        Type::of_range(self.oid, self.subtype)
    }
}

impl Extension {
    /// Every database of PostgreSQL has `plpgsql`, so migrations request it without using it.
    /// `pg_dump` skips it because of its low OID.
    pub fn always_present() -> Self {
        Self { oid: 13_678, name: "plpgsql".into(), schema: oids::PG_CATALOG, since_level: None }
    }
}

impl Catalog {
    pub fn range_type(&self, oid: Oid) -> Option<&RangeType> {
        if let Object::RangeType(own) = self.member(oid)? { Some(own) } else { None }
    }

    /// The enum, domain, range type or row type with this name in a schema.
    pub fn type_named(&self, schema: Oid, name: &str) -> Option<Type> {
        let member = || {
            let mut members = self.members_named(Some(schema), name);
            self.type_defined_by(members.find(|own| own.class == Class::Type)?.oid)
        };
        self.relation_named(schema, name).and_then(Relation::row_type).or_else(member)
    }

    pub fn type_defined_by(&self, object: Oid) -> Option<Type> {
        (self.relation(object).and_then(Relation::row_type))
            .or_else(|| Some(self.enum_type(object)?.ty()))
            .or_else(|| Some(self.domain(object)?.ty()))
            .or_else(|| Some(self.range_type(object)?.ty()))
    }

    /// The schema of an extension's type, if the database has installed it.
    pub fn extension_schema(&self, database: Oid, ty: Type) -> Option<Oid> {
        let (name, installed) = (ty.extension()?, &self.database(database)?.extensions);
        installed.iter().find(|extension| extension.name == name).map(|extension| extension.schema)
    }

    /// The type or array type with this name that an extension has put into a schema.
    pub fn extension_type_named(&self, database: Oid, schema: Oid, name: &str) -> Option<Type> {
        let installed =
            self.database(database)?.extensions.iter().filter(|own| own.schema == schema);
        installed.flat_map(|own| Type::of_extension(&own.name)).find(|ty| ty.name() == name)
    }

    /// A type of `pg_catalog`, or a type of this database.
    pub fn type_with_oid(&self, database: Oid, oid: Oid) -> Option<Type> {
        let owner = |ty: &Type| self.database_with(ty.definition()?);
        let is_installed =
            |ty: &Type| ty.extension().is_none() || self.extension_schema(database, *ty).is_some();
        self.handle(oid)
            .filter(|ty| owner(ty).is_none_or(|own| own == database))
            .filter(is_installed)
    }

    /// The schema of any type, and its name in `pg_type`.
    pub fn type_name(&self, database: Oid, ty: Type) -> Option<(Oid, String)> {
        if ty.is_user_defined() {
            return self.user_type_name(ty);
        }
        Some((self.extension_schema(database, ty).unwrap_or(oids::PG_CATALOG), ty.name().into()))
    }

    fn user_type_name(&self, ty: Type) -> Option<(Oid, String)> {
        let header = self.header(ty.definition()?)?;
        let (schema, mut name) = (header.parent?, header.name.to_owned());
        if !ty.is_array() {
            return Some((schema, name));
        }
        // The array of `a` takes `__a` if `_a` is a type too, so the array of `_a` needs a number.
        let rivals = stems(&name).map_while(|stem| self.type_named(schema, stem)).count();
        if rivals > 0 {
            name = format!("{name}_{rivals}");
        }
        // As in PostgreSQL, an array's name yields to a type that a user has named.
        for _ in 0..NAME_BYTES_MAX {
            name = truncate_name(&format!("_{name}")).into();
            if self.type_named(schema, &name).is_none() {
                break;
            }
        }
        Some((schema, name))
    }

    fn type_or_array_named(&self, schema: Oid, name: &str) -> Option<Type> {
        self.type_named(schema, name).or_else(|| {
            let unnumbered = name.rsplit_once('_').map_or("", |(start, _)| start);
            let stems = stems(name).chain(stems(unnumbered));
            let mut arrays = stems.filter_map(|stem| self.type_named(schema, stem)?.array());
            arrays.find(|array| self.user_type_name(*array).is_some_and(|(_, own)| own == name))
        })
    }

    /// Finds a type or an array type by its name in `pg_type`.
    ///
    /// # Errors
    /// 42704 or 3F000 if the type or schema is missing, 0A000 for a type that only PostgreSQL has,
    /// and those of [`usable_schema`](Self::usable_schema).
    pub fn resolve_type(
        &self,
        path: &SearchPath,
        schema: Option<&str>,
        name: &str,
    ) -> Result<Type> {
        let missing = |code, noun, name: &str| {
            SqlError::new(code, format!("{noun} \"{name}\" does not exist"))
        };
        let within = |schema| {
            let built_in = (schema == oids::PG_CATALOG).then(|| Type::from_name(name));
            built_in
                .filter(|found| !matches!(found, Err(it) if it.code == SqlState::UNDEFINED_OBJECT))
                .or_else(|| self.extension_type_named(path.database, schema, name).map(Ok))
                .or_else(|| self.type_or_array_named(schema, name).map(Ok))
        };
        let undefined = |name: &str| Err(missing(SqlState::UNDEFINED_OBJECT, "type", name));
        let Some(schema) = schema else {
            return path.searched().find_map(within).unwrap_or_else(|| undefined(name));
        };
        match self.usable_schema(path, schema)? {
            Some(found) => {
                within(found.oid).unwrap_or_else(|| undefined(&format!("{schema}.{name}")))
            }
            None => Err(missing(SqlState::INVALID_SCHEMA_NAME, "schema", schema)),
        }
    }

    /// A type as `format_type` prints it. A user's type has its schema unless the path finds it.
    pub fn format_type(&self, path: &SearchPath, ty: Type, typmod: Typmod) -> String {
        if ty.is_in_pg_catalog() {
            return typmod.format(ty);
        }
        let element = ty.element().unwrap_or(ty);
        let Some((schema, own)) = self.type_name(path.database, element) else {
            return "???".into();
        };
        let name = match Precision::of(element) {
            Some(_) if !element.is_domain() => typmod.format(ty).into(),
            _ => quote_identifier(&own) + if ty.is_array() { "[]" } else { "" },
        };
        let is_visible =
            self.resolve_type(path, None, &own).is_ok_and(|found| found.oid() == element.oid());
        match self.schema(schema).filter(|_| !is_visible) {
            Some(schema) => format!("{}.{name}", quote_identifier(&schema.name)),
            None => name.into(),
        }
    }
}

impl UserTypes for Catalog {
    fn handle(&self, oid: Oid) -> Option<Type> {
        let ty = Type::try_from(oid).ok()?;
        let Some(definition) = ty.definition() else { return Some(ty) };
        let element = self.type_defined_by(definition)?;
        [element].into_iter().chain(element.array()).find(|found| found.oid() == oid)
    }

    fn search_mappings(&self, configuration: Oid) -> Option<&[Mapping]> {
        let Object::SearchConfiguration(own) = self.member(configuration)? else { return None };
        Some(&own.mappings)
    }

    fn search_dictionary(&self, dictionary: Oid) -> Option<&DictionarySettings> {
        let Object::SearchDictionary(own) = self.member(dictionary)? else { return None };
        Some(&own.settings)
    }

    fn labels(&self, ty: Type) -> Option<&[EnumLabel]> {
        Some(&self.enum_type(ty.oid())?.labels)
    }

    fn attributes(&self, ty: Type) -> Option<Vec<Attribute<'_>>> {
        let columns = self.relation(ty.definition()?)?.columns().iter();
        Some(
            columns
                .map(|own| Attribute { name: &own.name, ty: own.ty, typmod: own.typmod })
                .collect(),
        )
    }

    fn domain_base(&self, ty: Type) -> Option<(Type, Typmod)> {
        self.domain(ty.oid()).map(|_| self.base_type(ty, Typmod::NONE))
    }
}

/// The name without its first underscore, without the first two, and so on.
fn stems(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(name.strip_prefix('_'), |stem| stem.strip_prefix('_'))
}
