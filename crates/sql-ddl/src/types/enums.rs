//! Enums. Rows hold the keys of labels, so no change of an enum rewrites a table. Only an index whose
//! function can see the labels is rebuilt.

use std::collections::BTreeSet;

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{LabelPlace, TypeChange};
use quorate_sql_schema::{Enum, Object};
use quorate_sql_types::{EnumLabel, NAME_BYTES_MAX, Notice, Oid, Result};

use super::{new_type_oid, reserve_new_type};
use crate::parts::{Notices, Writer};

/// The descriptor of an enum is one row.
const LABELS_MAX: usize = 10_000;

pub(crate) async fn create_enum(
    writer: &mut Writer<'_>,
    name: &QualifiedName,
    labels: &[String],
) -> Result<()> {
    let schema = reserve_new_type(writer, name).await?;
    let owner = writer.user();
    let mut seen = BTreeSet::new();
    if let Some(label) = labels.iter().find(|label| !seen.insert(*label)) {
        return Err(error!(UNIQUE_VIOLATION, "enum label \"{label}\" used more than once"));
    }
    let oid = new_type_oid(writer).await?;
    let mut new = Enum {
        oid,
        schema,
        name: name.name.clone(),
        owner,
        labels: Vec::new(),
        known_recoveries: writer.recoveries(),
    };
    for (place, label) in labels.iter().enumerate() {
        insert_label(writer, &mut new.labels, place, label).await?;
    }
    writer.put(Object::Enum(new.into()));
    Ok(())
}

async fn insert_label(
    writer: &mut Writer<'_>,
    labels: &mut Vec<EnumLabel>,
    place: usize,
    name: &str,
) -> Result<()> {
    check_length(name)?;
    if labels.len() == LABELS_MAX {
        return Err(error!(PROGRAM_LIMIT_EXCEEDED, "an enum can have at most {LABELS_MAX} labels"));
    }
    let [before, after] =
        [labels[..place].last(), labels.get(place)].map(|label| Some(&label?.key[..]));
    let key = EnumLabel::key_between(before, after);
    let oid = writer.new_oid().await?;
    labels.insert(place, EnumLabel { oid, name: name.into(), key });
    Ok(())
}

pub(super) async fn change_labels(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    oid: Oid,
    change: &TypeChange,
) -> Result<()> {
    let Some(mut changed) = writer.catalog().enum_type(oid).map(|own| Enum::clone(own)) else {
        return Err(error!(
            WRONG_OBJECT_TYPE,
            "{} is not an enum",
            writer.lookup().header(oid)?.name
        ));
    };
    match change {
        TypeChange::AddLabel { label, place, if_not_exists } => match check_free(&changed, label) {
            Err(taken) if *if_not_exists => {
                notices.push(Notice::new(taken.code, format!("{}, skipping", taken.message)));
                return Ok(());
            }
            Err(taken) => return Err(taken),
            Ok(()) => {
                let place = match place {
                    LabelPlace::Before(next) => place_of(&changed, next)?,
                    LabelPlace::After(previous) => place_of(&changed, previous)? + 1,
                    LabelPlace::Last => changed.labels.len(),
                };
                insert_label(writer, &mut changed.labels, place, label).await?;
                if changed.known_recoveries != writer.recoveries() {
                    make_key_unique(&mut changed.labels[place]);
                }
            }
        },
        TypeChange::RenameLabel(old, new) => {
            check_length(new)?;
            let place = place_of(&changed, old)?;
            check_free(&changed, new)?;
            changed.labels[place].name.clone_from(new);
        }
        other => unreachable!("{other:?} changes no label"),
    }
    writer.put(Object::Enum(changed.into()));
    Ok(())
}

/// A forced recovery can undo ADD VALUE, and keep the rows that have the label. The next label must not
/// get the same key, so the key ends with the label's OID, which is never reused. The order stays:
/// a new key differs from its successor in a digit that both have.
fn make_key_unique(label: &mut EnumLabel) {
    label.key.extend(label.oid.to_be_bytes());
    while label.key.pop_if(|digit| *digit == 0).is_some() {}
}

fn place_of(within: &Enum, label: &str) -> Result<usize> {
    let place = within.labels.iter().position(|own| own.name == label);
    place
        .ok_or_else(|| error!(INVALID_PARAMETER_VALUE, "\"{label}\" is not an existing enum label"))
}

fn check_free(within: &Enum, label: &str) -> Result<()> {
    match place_of(within, label) {
        Ok(_) => Err(error!(DUPLICATE_OBJECT, "enum label \"{label}\" already exists")),
        Err(_) => Ok(()),
    }
}

fn check_length(label: &str) -> Result<()> {
    if label.len() <= NAME_BYTES_MAX {
        return Ok(());
    }
    Err(error!(INVALID_NAME, "invalid enum label \"{label}\"")
        .with_detail(format!("A label can have at most {NAME_BYTES_MAX} bytes.")))
}
