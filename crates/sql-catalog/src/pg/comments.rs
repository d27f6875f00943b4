//! `pg_description` and `pg_shdescription`.

use quorate_sql_schema::{Part, Properties, Relation};
use quorate_sql_types::{Oid, Value};

use super::{Address, class};
use crate::{Sink, Viewer, emit};

pub(crate) fn descriptions(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    let is_shared = out.scan.table.name == "pg_shdescription";
    let holders = match out.sought("objoid").and_then(Value::as_oid) {
        Some(object) => vec![viewer.properties_about(object)],
        None => viewer.catalog.all_properties().map(|it| &**it).collect(),
    };
    for (at, text) in holders.into_iter().flat_map(|it| viewer.comments_in(it)) {
        if matches!(at.class, class::DATABASE | class::ROLE) == is_shared {
            emit!(
                out,
                objoid = at.object,
                classoid = at.class,
                objsubid = at.column,
                description = text
            );
        }
    }
}

impl<'a> Viewer<'a> {
    /// `table` names the table of `pg_catalog` that lists the object.
    pub(crate) fn comment(self, object: Oid, column: i64, table: Option<&str>) -> Option<&'a str> {
        let mut all = self.comments_in(self.properties_about(object));
        let (at, text) =
            all.find(|(at, _)| at.object == object && i64::from(at.column) == column)?;
        (table.is_none() || table == self.relation(at.class).map(Relation::name)).then_some(text)
    }

    /// The properties that would hold a comment on this object.
    fn properties_about(self, object: Oid) -> &'a Properties {
        self.catalog.properties(match self.catalog.relation(object) {
            Some(Relation::Index(table, _)) => table.oid,
            Some(_) => object,
            None if self.extensions().iter().any(|it| it.oid == object) => self.path.database,
            None => self.catalog.constraint_holder(object).map_or(object, Relation::oid),
        })
    }

    fn comments_in(self, properties: &'a Properties) -> impl Iterator<Item = (Address, &'a str)> {
        let all = properties.comments.iter();
        all.filter_map(move |(part, text)| {
            Some((self.address(properties.object, *part)?, text.as_str()))
        })
    }

    /// `None` if the part was dropped, or is in another database.
    fn address(self, object: Oid, part: Part) -> Option<Address> {
        let catalog = self.catalog;
        let class = match part {
            Part::Column(id) => {
                return self
                    .relation(object)?
                    .columns()
                    .iter()
                    .find(|it| it.id == id)
                    .map(|_| Address::column(object, id));
            }
            Part::Index(oid) => return self.relation(oid).map(|_| Address::column(oid, 0)),
            Part::Constraint(oid) => {
                return self
                    .relation(object)
                    .and(catalog.constraint_holder(oid))
                    .map(|_| Address::of(class::CONSTRAINT, oid));
            }
            Part::Extension(oid) => {
                return self
                    .extensions()
                    .iter()
                    .find(|it| it.oid == oid)
                    .map(|_| Address::of(class::EXTENSION, oid));
            }
            Part::Whole if self.relation(object).is_some() => class::RELATION,
            Part::Whole if self.is_listed(object) => class::SCHEMA,
            Part::Whole if catalog.database(object).is_some() => class::DATABASE,
            Part::Whole if catalog.publications(self.path.database).any(|it| it.oid == object) => {
                class::PUBLICATION
            }
            Part::Whole if catalog.role(object).is_some() => class::ROLE,
            Part::Whole => {
                self.is_listed(catalog.enum_type(object)?.schema).then_some(class::TYPE)?
            }
        };
        Some(Address::of(class, object))
    }
}
