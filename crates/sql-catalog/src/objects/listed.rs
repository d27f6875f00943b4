//! Objects that have a row in the catalog, but no address: built-in ones, the parts of extensions,
//! default privileges, and the schemas of publications.

use quorate_sql_functions::entry_with_oid;
use quorate_sql_schema::{Relation, VirtualScan, oids};
use quorate_sql_types::{Oid, Value, quote_identifier};

use super::{Identity, RowId};
use crate::fixed::Fixed;
use crate::pg::operators::operands;
use crate::{Objects, SqlText, Viewer};

/// The OID of each table, with the word for its objects.
pub(super) const CLASSES: &[(Oid, &str)] = &[
    (826, "default acl"),
    (1213, "tablespace"),
    (2601, "access method"),
    (2605, "cast"),
    (2612, "language"),
    (2616, "operator class"),
    (2617, "operator"),
    (2753, "operator family"),
    (3600, "text search dictionary"),
    (3601, "text search parser"),
    (3764, "text search template"),
    (6237, "publication namespace"),
];

pub(super) struct Listed {
    pub(super) identity: Identity,
    pub(super) description: String,
}

impl Viewer<'_> {
    pub(super) fn listed(self, RowId { class, oid, .. }: RowId) -> Option<Listed> {
        let &(_, kind) = CLASSES.iter().find(|(known, _)| *known == class)?;
        let Relation::Virtual(table) = self.objects().relation(class)? else { return None };
        // The first columns of each table identify the object.
        let scan = VirtualScan { table, equal: &[(0, Value::Oid(oid))], columns: &[1, 2, 3] };
        let row = self.rows(scan).ok()?.pop()?;
        match (kind, &row[1..]) {
            ("operator", [Value::Text(name), Value::Oid(schema), ..]) => {
                self.sql_text().listed_operator(oid, *schema, name)
            }
            ("cast", &[Value::Oid(source), Value::Oid(target), ..]) if oid < oids::FIRST_FREE => {
                let text = self.sql_text();
                let (from, to) = (text.type_name(source, None)?, text.type_name(target, None)?);
                let identity = text.cast_identity(source, target)?;
                Some(Listed { identity, description: format!("cast from {from} to {to}") })
            }
            ("text search dictionary", [Value::Text(name), Value::Oid(schema), ..])
                if oid < oids::FIRST_FREE =>
            {
                Some(self.sql_text().listed_in(*schema, kind, name))
            }
            ("default acl", &[Value::Oid(role), Value::Oid(schema), Value::Char(letter), ..]) => {
                Some(listed_default(self.objects(), role, schema, letter))
            }
            ("publication namespace", &[Value::Oid(publication), Value::Oid(schema)]) => {
                let (schema, publication) = (
                    self.objects().schema_name(schema),
                    &self.catalog.publication(publication)?.name,
                );
                let text = format!("{schema} in publication {publication}");
                Some(Listed {
                    description: format!("publication of schema {text}"),
                    identity: Identity {
                        name: None,
                        text,
                        arguments: vec![publication.clone()],
                        ..Identity::plain(kind, schema)
                    },
                })
            }
            (
                "operator class" | "operator family",
                [Value::Oid(method), Value::Text(name), Value::Oid(schema), ..],
            ) => {
                let method = crate::fixed::access_method_name(*method);
                let (method, mut listed) =
                    (method.as_str()?, self.sql_text().listed_in(*schema, kind, name));
                listed.description = format!("{} for access method {method}", listed.description);
                listed.identity.text = format!("{} USING {method}", listed.identity.text);
                listed.identity.names.insert(0, method.into());
                Some(listed)
            }
            (
                "text search parser" | "text search template",
                [Value::Text(name), Value::Oid(schema), ..],
            ) => Some(self.sql_text().listed_in(*schema, kind, name)),
            (_, [Value::Text(name), ..]) => Some(Listed {
                identity: Identity::plain(kind, name),
                description: format!("{kind} {name}"),
            }),
            _ => None,
        }
    }
}

impl SqlText<'_> {
    fn listed_in(self, schema: Oid, kind: &str, name: &str) -> Listed {
        let (plain, text) = (Identity::plain(kind, name), self.qualified_name(schema, name));
        let shown = if self.path.searched().any(|searched| searched == schema) {
            &plain.text
        } else {
            &text
        };
        let names = vec![self.objects().schema_name(schema).into(), name.into()];
        Listed {
            description: format!("{kind} {shown}"),
            identity: Identity { schema: Some(schema), text, names, ..plain },
        }
    }

    fn listed_operator(self, oid: Oid, schema: Oid, name: &str) -> Option<Listed> {
        let types =
            match ["oprleft", "oprright"].map(|side| Fixed::of("pg_operator").get(oid, side)) {
                [Value::Oid(left), Value::Oid(right)] => [left, right],
                _ => operands(entry_with_oid(oid)?),
            };
        let qualifier = format!("{}.", quote_identifier(self.objects().schema_name(schema)));
        let is_searched = self.path.searched().any(|searched| searched == schema);
        let signature = |names: [Option<String>; 2]| {
            format!("{name}({})", names.map(|name| name.unwrap_or("NONE".into())).join(","))
        };
        let qualified = types.map(|ty| self.qualified_type(ty));
        Some(Listed {
            description: format!(
                "operator {}{}",
                if is_searched { "" } else { &qualifier },
                signature(types.map(|ty| self.type_name(ty, None)))
            ),
            identity: Identity {
                name: None,
                arguments: qualified.iter().flatten().cloned().collect(),
                text: format!("{qualifier}{}", signature(qualified)),
                ..self.listed_in(schema, "operator", name).identity
            },
        })
    }
}

fn listed_default(objects: Objects<'_>, role: Oid, schema: Oid, letter: u8) -> Listed {
    let plural = match letter {
        b'S' => "sequences",
        b'f' => "functions",
        b'T' => "types",
        b'n' => "schemas",
        _ => "tables",
    };
    let role = objects.role_name(role);
    let schema = (schema != 0).then(|| objects.schema_name(schema));
    let place =
        |name: Option<&str>| name.map(|name| format!(" in schema {name}")).unwrap_or_default();
    let mut identity = Identity { name: None, ..Identity::plain("default acl", &role) };
    identity.text = format!(
        "for role {}{} on {plural}",
        identity.text,
        place(schema.map(quote_identifier).as_deref())
    );
    identity.names.extend(schema.map(String::from));
    identity.arguments.push(char::from(letter).into());
    let plural = if letter == b'r' { "relations" } else { plural };
    let description =
        format!("default privileges on new {plural} belonging to role {role}{}", place(schema));
    Listed { identity, description }
}
