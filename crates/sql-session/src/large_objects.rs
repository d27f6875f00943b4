//! The functions on large objects, and the tables of `pg_catalog` that show them.

use std::collections::BTreeSet;

use quorate_sql_catalog::{Sink, emit};
use quorate_sql_functions::LargeObjectFunction;
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{
    Class, LargeObjectSchema, LargeObjectTable, Row, Storage, VirtualScan, oids,
};
use quorate_sql_store::{LargeObjects, OpenMode, Whence};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value};

use crate::environment::Environment;
use crate::functions::transaction_in;
use crate::settings::Settings;

/// The flags of `lo_open`.
const INV_WRITE: i64 = 0x2_0000;
const INV_READ: i64 = 0x4_0000;

/// The arguments of a strict function.
#[derive(Clone, Copy)]
struct Arguments<'a>(&'a [Value]);

impl<'a> Arguments<'a> {
    fn oid(self) -> Oid {
        self.0.first().and_then(Value::as_oid).unwrap_or(0)
    }

    fn number(self, place: usize) -> i64 {
        self.0.get(place).and_then(Value::as_int).unwrap_or(0)
    }

    fn bytes(self) -> &'a [u8] {
        if let Some(Value::Bytea(bytes)) = self.0.last() { bytes } else { &[] }
    }
}

/// Refuses a function that writes, if the transaction must not.
fn admit(function: LargeObjectFunction, arguments: &[Value], settings: &Settings) -> Result<()> {
    use LargeObjectFunction as F;
    let command = match function {
        F::Create if matches!(arguments, [Value::Int(_)]) => "lo_creat()",
        F::Create => "lo_create()",
        F::FromBytes => "lo_from_bytea()",
        F::Put => "lo_put()",
        F::Unlink => "lo_unlink()",
        F::Open if Arguments(arguments).number(1) & INV_WRITE != 0 => "lo_open(INV_WRITE)",
        F::Write => "lowrite()",
        F::Truncate => "lo_truncate()",
        F::Truncate64 => "lo_truncate64()",
        _ => return Ok(()),
    };
    settings.require_present(&format!("execute {command}"))?;
    if !settings.modes.is_read_only {
        return Ok(());
    }
    let message = format!("cannot execute {command} in a read-only transaction");
    Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message))
}

pub(crate) async fn call(
    function: LargeObjectFunction,
    arguments: &[Value],
    storage: &mut dyn Storage,
    session: &Environment,
) -> Result<Value> {
    use LargeObjectFunction as F;
    admit(function, arguments, &session.settings)?;
    let objects = &mut objects_of(storage, session)?;
    let arguments = Arguments(arguments);
    let (oid, descriptor) = (arguments.oid(), arguments.number(0));
    let wanted = Some(oid).filter(|oid| *oid != 0);
    Ok(match function {
        F::Create => Value::Oid(objects.create(wanted).await?),
        F::FromBytes => {
            let oid = objects.create(wanted).await?;
            put(objects, oid, 0, arguments.bytes()).await.map(|()| Value::Oid(oid))?
        }
        F::Get => get(objects, arguments).await?.into(),
        F::Put => {
            put(objects, oid, arguments.number(1), arguments.bytes()).await?;
            Value::void()
        }
        F::Unlink => {
            let object = objects.lock_owned(oid).await?;
            objects.remove(&object).await.map(|()| Value::Int(1))?
        }
        F::Open => objects.open(oid, open_mode(arguments.number(1))?).await?.into(),
        F::Close => objects.close(descriptor).map(|()| Value::Int(0))?,
        F::Read => {
            objects.read(descriptor, arguments.number(1).try_into().unwrap_or(0)).await?.into()
        }
        F::Write => {
            objects.write(descriptor, arguments.bytes()).await?;
            Value::Int(arguments.bytes().len() as i64)
        }
        F::Seek => narrow(seek(objects, arguments).await?, "lo_lseek", descriptor)?,
        F::Seek64 => seek(objects, arguments).await?.into(),
        F::Tell => narrow(tell(objects, descriptor).await?, "lo_tell", descriptor)?,
        F::Tell64 => tell(objects, descriptor).await?.into(),
        F::Truncate | F::Truncate64 => {
            objects.truncate(descriptor, arguments.number(1)).await.map(|()| Value::Int(0))?
        }
        F::Comment => objects.comment(oid).await?,
        F::HasPrivilege => has_privilege(arguments.0, objects, session).await?,
    })
}

fn objects_of<'a>(storage: &'a mut dyn Storage, session: &Environment) -> Result<LargeObjects<'a>> {
    let transaction = transaction_in(storage)?;
    // A routine may have taken another role since the statement began.
    Ok(LargeObjects::of(transaction, session.path.database).with_user(session.user()))
}

fn open_mode(flags: i64) -> Result<OpenMode> {
    if flags & INV_WRITE != 0 {
        Ok(OpenMode::Write)
    } else if flags & INV_READ != 0 {
        Ok(OpenMode::Read)
    } else {
        let message = format!("invalid flags for opening a large object: {flags}");
        Err(SqlError::invalid_parameter(message))
    }
}

/// After an error, the rollback closes the descriptor.
async fn get(objects: &mut LargeObjects<'_>, arguments: Arguments<'_>) -> Result<Vec<u8>> {
    let negative = |_| SqlError::invalid_parameter("requested length cannot be negative");
    let length = arguments.0.get(2).and_then(Value::as_int).unwrap_or(i64::MAX);
    let length = u64::try_from(length).map_err(negative)?;
    let descriptor = objects.open(arguments.oid(), OpenMode::Read).await?;
    objects.seek(descriptor, arguments.number(1), Whence::Start).await?;
    let bytes = objects.read(descriptor, length).await?;
    objects.close(descriptor).map(|()| bytes)
}

async fn put(objects: &mut LargeObjects<'_>, oid: Oid, offset: i64, bytes: &[u8]) -> Result<()> {
    let descriptor = objects.open(oid, OpenMode::Write).await?;
    objects.seek(descriptor, offset, Whence::Start).await?;
    objects.write(descriptor, bytes).await?;
    objects.close(descriptor)
}

async fn tell(objects: &mut LargeObjects<'_>, descriptor: i64) -> Result<i64> {
    objects.seek(descriptor, 0, Whence::Current).await
}

async fn seek(objects: &mut LargeObjects<'_>, arguments: Arguments<'_>) -> Result<i64> {
    let descriptor = arguments.number(0);
    // A wrong descriptor is the first error.
    tell(objects, descriptor).await?;
    let whence = match arguments.number(2) {
        0 => Whence::Start,
        1 => Whence::Current,
        2 => Whence::End,
        other => {
            return Err(SqlError::invalid_parameter(format!("invalid whence setting: {other}")));
        }
    };
    objects.seek(descriptor, arguments.number(1), whence).await
}

/// The result of a function with 32 bits.
fn narrow(position: i64, function: &str, descriptor: i64) -> Result<Value> {
    i32::try_from(position).map(Value::from).map_err(|_| {
        let message =
            format!("{function} result out of range for large-object descriptor {descriptor}");
        SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
    })
}

/// `has_largeobject_privilege([user,] object, privileges)`.
async fn has_privilege(
    arguments: &[Value],
    objects: &mut LargeObjects<'_>,
    session: &Environment,
) -> Result<Value> {
    let [user @ .., Value::Oid(oid), Value::Text(wanted)] = arguments else {
        return Err(SqlError::internal("the arguments do not fit has_largeobject_privilege"));
    };
    let found = objects.find(*oid).await?.map(|object| (object.owner, object.grants()));
    let grants = found.as_ref().map(|(owner, acl)| (*owner, acl));
    Ok(session.view().has_large_object_privilege(user.first(), grants, wanted)?.into())
}

/// The rows of `pg_largeobject_metadata`, `pg_largeobject`, `pg_description` or `pg_shdepend`.
pub(crate) async fn catalog_rows(
    scan: VirtualScan<'_>,
    storage: &mut dyn Storage,
    session: &Environment,
) -> Result<Vec<Row>> {
    let (mut rows, table) = match &*scan.table.name {
        "pg_largeobject_metadata" => (Vec::new(), LargeObjectTable::Metadata),
        "pg_largeobject" => (Vec::new(), LargeObjectTable::Pages),
        "pg_shdepend" => return role_dependency_rows(scan, storage, session).await,
        _ => (session.as_of_snapshot().view().rows(scan)?, LargeObjectTable::Comments),
    };
    rows.extend(stored_rows(table, storage, session, Sink::new(scan)).await?);
    Ok(rows)
}

/// The rows of `pg_shdepend`, with the owners and grantees of the large objects of all databases.
async fn role_dependency_rows(
    scan: VirtualScan<'_>,
    storage: &mut dyn Storage,
    session: &Environment,
) -> Result<Vec<Row>> {
    let mut all = session.as_of_snapshot().view().rows(scan)?;
    let transaction = transaction_in(storage)?;
    // Nothing can drop a built-in role, so nothing depends on it.
    let names_user_role = |database: &Oid| {
        LargeObjectSchema::of(&session.catalog, *database).is_some_and(|hidden| {
            hidden.schema.named_roles.iter().any(|role| *role >= oids::FIRST_FREE)
        })
    };
    let databases =
        Vec::from_iter(session.catalog.databases().map(|own| own.oid).filter(names_user_role));
    let (mut out, mut memory) = (Sink::new(scan), Reservation::default());
    for database in databases {
        let mut objects = LargeObjects::of(transaction, database);
        let Some(mut cursor) = objects.scan(LargeObjectTable::Metadata, None)? else { continue };
        while let Some(rows) = objects.next_rows(&mut cursor).await? {
            for row in rows {
                let object = objects.object_in(&row).await?;
                for role in BTreeSet::from_iter(object.roles()).split_off(&oids::FIRST_FREE) {
                    emit!(
                        out,
                        dbid = database,
                        classid = oids::PG_LARGEOBJECT,
                        objid = object.oid,
                        objsubid = 0_i16,
                        refclassid = Class::Role,
                        refobjid = role,
                        deptype = if role == object.owner { b'o' } else { b'a' }
                    );
                    memory.grow(out.last_row().map_or(0, |row| row_size(row)), &session.share)?;
                }
            }
        }
    }
    all.extend(out.finish());
    Ok(all)
}

async fn stored_rows(
    table: LargeObjectTable,
    storage: &mut dyn Storage,
    session: &Environment,
    mut out: Sink<'_>,
) -> Result<Vec<Row>> {
    let mut objects = objects_of(storage, session)?;
    let is_other_class =
        out.sought("classoid").is_some_and(|class| *class != Value::Oid(oids::PG_LARGEOBJECT));
    let sought = ["oid", "loid", "objoid"].into_iter().find_map(|column| out.sought(column));
    let scan = objects.scan(table, sought.and_then(Value::as_oid))?;
    let Some(mut scan) = scan.filter(|_| !is_other_class) else { return Ok(Vec::new()) };
    let mut memory = Reservation::default();
    while let Some(rows) = objects.next_rows(&mut scan).await? {
        for row in rows {
            match (table, &row[..]) {
                (LargeObjectTable::Metadata, _) => {
                    let object = objects.object_in(&row).await?;
                    let acl = object.acl.map(|acl| session.objects().acl_value(&acl));
                    emit!(out, oid = object.oid, lomowner = object.owner, lomacl = acl);
                }
                (LargeObjectTable::Pages, [oid, number, data]) => {
                    emit!(out, loid = oid.clone(), pageno = number.clone(), data = data.clone());
                }
                (LargeObjectTable::Comments, [oid, text]) => emit!(
                    out,
                    objoid = oid.clone(),
                    classoid = oids::PG_LARGEOBJECT,
                    description = text.clone()
                ),
                _ => return Err(SqlError::corrupt("large object")),
            }
            memory.grow(out.last_row().map_or(0, |row| row_size(row)), &session.share)?;
        }
    }
    Ok(out.finish())
}
