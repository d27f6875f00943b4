//! `pg_describe_object`, `pg_identify_object` and their relatives, which translate between rows of
//! the catalog and the names of objects.

mod find;
mod listed;

use quorate_sql_bind::RoutineSignature;
use quorate_sql_schema::{Address, Class, Part, Relation, SearchPath, oids};
use quorate_sql_types::{Oid, Result, SqlError, Type, Value, quote_identifier};

use crate::fixed::Fixed;
use crate::pg::routines::listed_function;
use crate::{Objects, SqlText, Viewer};

const PG_PROC: Oid = Class::Routine as Oid;

/// The tables that the functions accept, with the word for an object that does not exist.
const CLASSES: &[(Oid, &str)] = &[
    (Class::Type as Oid, "type"),
    (Class::Relation as Oid, "relation"),
    (Class::Role as Oid, "role"),
    (Class::Database as Oid, "database"),
    (Class::Default as Oid, "default value"),
    (Class::Constraint as Oid, "constraint"),
    (Class::Schema as Oid, "schema"),
    (Class::Collation as Oid, "collation"),
    (Class::SearchConfiguration as Oid, "text search configuration"),
    (Class::SearchDictionary as Oid, "text search dictionary"),
    (Class::Statistics as Oid, "statistics object"),
    (Class::Rule as Oid, "rule"),
    (Class::Extension as Oid, "extension"),
    (Class::Publication as Oid, "publication"),
    (Class::PublicationEntry as Oid, "publication relation"),
    (Class::Trigger as Oid, "trigger"),
    (Class::Policy as Oid, "policy"),
    (Class::Cast as Oid, "cast"),
    (PG_PROC, "routine"),
];

/// The arguments `classid`, `objid` and `objsubid`. They may name nothing.
#[derive(Clone, Copy)]
pub(crate) struct RowId {
    pub(crate) class: Oid,
    pub(crate) oid: Oid,
    pub(crate) column: i64,
}

/// The names of an object, independent of the search path.
#[derive(Default)]
struct Identity {
    kind: String,
    schema: Option<Oid>,
    /// Present if it names the object within the schema or the database.
    name: Option<String>,
    text: String,
    /// With `arguments`, what `pg_get_object_address` takes.
    names: Vec<String>,
    arguments: Vec<String>,
}

impl Identity {
    /// For an object that is in no schema.
    fn plain(kind: &str, name: &str) -> Self {
        let (text, names) = (quote_identifier(name).into(), vec![name.into()]);
        Self { kind: kind.into(), name: Some(name.into()), text, names, ..Self::default() }
    }

    /// For a constraint or a rule of this relation.
    fn part(mut self, kind: &str, name: &str) -> Self {
        self.names.push(name.into());
        let text = format!("{} on {}", quote_identifier(name), self.text);
        Self { kind: kind.into(), name: None, text, ..self }
    }
}

fn class_noun(class: Oid) -> Result<&'static str> {
    let found =
        CLASSES.iter().chain(listed::CLASSES).find(|(oid, _)| *oid == class).map(|(_, noun)| *noun);
    found.ok_or_else(|| SqlError::unsupported(format_args!("an object of the class {class}")))
}

impl Viewer<'_> {
    pub(crate) fn describe_object(self, row: RowId) -> Result<Option<String>> {
        if (row.class, row.oid) == (0, 0) {
            return Ok(None);
        }
        if row.class == oids::PG_LARGEOBJECT {
            return Ok(Some(format!("large object {}", row.oid)));
        }
        class_noun(row.class)?;
        if let Some(listed) = self.listed(row) {
            return Ok(Some(listed.description));
        }
        let is_composite =
            |oid| matches!(self.objects().relation(oid), Some(Relation::Composite(_)));
        Ok(match self.objects().visible_address(row) {
            Some(Address { object, part: Part::Whole }) if is_composite(object) => self
                .catalog
                .describe(self.path, Address::of(object))
                .map(|own| format!("composite {own}")),
            Some(address) => self.catalog.describe(self.path, address),
            None if row.class == PG_PROC => self
                .sql_text()
                .object_name(Type::REGPROCEDURE, row.oid)
                .map(|name| format!("function {name}")),
            None if row.class == Class::Type as Oid => {
                self.sql_text().type_name(row.oid, None).map(|name| format!("type {name}"))
            }
            None => None,
        })
    }

    pub(crate) fn identify_object(self, row: RowId) -> Result<Value> {
        let quoted = |name: &str| Value::text(quote_identifier(name));
        let values = match self.identity(row) {
            Some(Identity { kind, schema, name, text, .. }) => {
                let schema = schema.map(|oid| quoted(self.objects().schema_name(oid)));
                vec![kind.into(), schema.into(), name.as_deref().map(quoted).into(), text.into()]
            }
            None => vec![class_noun(row.class)?.into(), Value::Null, Value::Null, Value::Null],
        };
        let names = ["type", "schema", "name", "identity"].map(String::from);
        Ok(Value::named_record(names, [Type::TEXT; 4], values))
    }

    pub(crate) fn object_names(self, row: RowId) -> Result<Value> {
        let list = |texts: Vec<String>| Value::array(texts.into_iter().map(Value::from).collect());
        let values = match self.identity(row) {
            Some(own) => vec![own.kind.into(), list(own.names), list(own.arguments)],
            None => vec![class_noun(row.class)?.into(), Value::Null, Value::Null],
        };
        let names = ["type", "object_names", "object_args"].map(String::from);
        Ok(Value::named_record(names, [Type::TEXT, Type::TEXT_ARRAY, Type::TEXT_ARRAY], values))
    }

    fn identity(self, row: RowId) -> Option<Identity> {
        if let Some(listed) = self.listed(row) {
            return Some(listed.identity);
        }
        match row.class {
            PG_PROC => self.sql_text().function_identity(row.oid),
            class if class == Class::Type as Oid => self.sql_text().type_identity(row.oid),
            _ => self.sql_text().part_identity(self.objects().visible_address(row)?),
        }
    }
}

impl SqlText<'_> {
    fn part_identity(self, Address { object, part }: Address) -> Option<Identity> {
        let catalog = self.catalog;
        let within = |part| self.part_identity(Address { object, part });
        Some(match part {
            Part::Whole => self.whole_identity(object)?,
            Part::Index(oid) => self.whole_identity(oid)?,
            Part::Column(id) => {
                let (mut own, name) = (within(Part::Whole)?, &catalog.column(object, id)?.name);
                own.names.push(name.clone());
                let text = format!("{}.{}", own.text, quote_identifier(name));
                Identity { kind: format!("{} column", own.kind), text, ..own }
            }
            Part::Default(id) => {
                let Identity { text, names, .. } = within(Part::Column(id))?;
                Identity {
                    kind: "default value".into(),
                    text: format!("for {text}"),
                    names,
                    ..Identity::default()
                }
            }
            Part::Constraint(oid) if catalog.domain(object).is_some() => {
                let name = catalog.constraint_name(object, oid)?;
                let mut own = self.type_identity(object)?.part("domain constraint", name);
                own.arguments.extend(own.names.pop());
                own
            }
            Part::Constraint(oid) => {
                within(Part::Whole)?.part("table constraint", catalog.constraint_name(object, oid)?)
            }
            Part::Rule => Identity { schema: None, ..within(Part::Whole)?.part("rule", "_RETURN") },
            Part::Trigger(oid) => {
                let name = &catalog.trigger(object, oid)?.name;
                Identity { schema: None, ..within(Part::Whole)?.part("trigger", name) }
            }
            Part::Policy(oid) => {
                let name = &catalog.policy(object, oid)?.name;
                Identity { schema: None, ..within(Part::Whole)?.part("policy", name) }
            }
            Part::PublicationEntry(oid) => {
                let entry =
                    catalog.table(object)?.publication_entries.iter().find(|own| own.oid == oid)?;
                let name = catalog.publication(entry.publication)?.name.clone();
                let Identity { text, names, .. } = within(Part::Whole)?;
                let (kind, text) =
                    ("publication relation".into(), format!("{text} in publication {name}"));
                Identity { kind, text, names, arguments: vec![name], ..Identity::default() }
            }
            Part::Extension(oid) => Identity::plain(
                "extension",
                &self.objects().extensions().iter().find(|own| own.oid == oid)?.name,
            ),
            Part::RowType | Part::ArrayType => {
                self.type_identity(catalog.locate(Address { object, part })?.oid)?
            }
        })
    }

    fn whole_identity(self, object: Oid) -> Option<Identity> {
        if let Some(role) = self.catalog.role(object) {
            return Some(Identity::plain("role", &role.name));
        }
        if let Some(cast) = self.catalog.cast(object) {
            return self.cast_identity(cast.source.oid(), cast.target.oid());
        }
        let header = self.catalog.header(object)?;
        let is_composite = matches!(self.objects().relation(object), Some(Relation::Composite(_)));
        let mut own =
            Identity::plain(if is_composite { "composite type" } else { header.noun }, header.name);
        if let Some(schema) = header.parent.filter(|oid| self.catalog.schema(*oid).is_some()) {
            let is_own = self.path.temporary == Some(schema);
            own.names.insert(
                0,
                if is_own { "pg_temp" } else { self.objects().schema_name(schema) }.into(),
            );
            (own.schema, own.text) = (Some(schema), self.qualified_name(schema, header.name));
        }
        Some(own)
    }

    fn type_identity(self, oid: Oid) -> Option<Identity> {
        let (schema, name) = match self.catalog.type_with_oid(self.path.database, oid) {
            Some(ty) => self.catalog.type_name(self.path.database, ty)?,
            None => (oids::PG_CATALOG, Fixed::of("pg_type").get(oid, "typname").as_str()?.into()),
        };
        let text = self.qualified_type(oid)?;
        let (kind, names) = ("type".into(), vec![text.clone()]);
        Some(Identity {
            kind,
            schema: Some(schema),
            name: Some(name),
            text,
            names,
            arguments: Vec::new(),
        })
    }

    /// Only the names that SQL's grammar has, such as `integer`, need no schema.
    fn qualified_type(self, oid: Oid) -> Option<String> {
        let path = &SearchPath { database: self.path.database, ..SearchPath::default() };
        let name = SqlText { path, ..self }.type_name(oid, None)?;
        let is_keyword = |word: &str| quote_identifier(word) != word && !word.starts_with('"');
        let is_complete = name.contains('.') || is_keyword(name.trim_end_matches("[]"));
        Some(if is_complete { name } else { format!("pg_catalog.{name}") })
    }

    fn function_identity(self, oid: Oid) -> Option<Identity> {
        let (schema, name, signature) = if let Some(routine) = self.objects().routine(oid) {
            (routine.schema, &*routine.name, RoutineSignature::of(routine))
        } else {
            let entry = listed_function(oid)?;
            (self.objects().function_schema(entry)?, entry.name, RoutineSignature::built_in(entry))
        };
        let arguments =
            Vec::from_iter(signature.inputs.iter().filter_map(|own| self.qualified_type(*own)));
        Some(Identity {
            kind: signature.kind.noun().into(),
            schema: Some(schema),
            name: None,
            text: format!("{}({})", self.qualified_name(schema, name), arguments.join(",")),
            names: vec![self.objects().schema_name(schema).into(), name.into()],
            arguments,
        })
    }

    fn cast_identity(self, source: Oid, target: Oid) -> Option<Identity> {
        let (source, target) = (self.qualified_type(source)?, self.qualified_type(target)?);
        Some(Identity {
            kind: "cast".into(),
            text: format!("({source} AS {target})"),
            names: vec![source],
            arguments: vec![target],
            ..Identity::default()
        })
    }
}

impl Objects<'_> {
    /// Hides the objects of other databases.
    pub(crate) fn visible_address(self, row: RowId) -> Option<Address> {
        let address = self.catalog.address_of(row.class, row.oid, row.column.try_into().ok()?)?;
        let is_local =
            self.catalog.database_with(address.object).is_none_or(|own| own == self.database);
        (is_local || row.class == Class::Database as Oid).then_some(address)
    }
}
