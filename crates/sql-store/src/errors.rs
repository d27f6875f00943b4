//! Turns the errors of transactions, which name keys, into errors that name tables.

use quorate_range_txn::{Conflict, Error};
use quorate_sql_schema::{Catalog, Index, Relation, Table};
use quorate_sql_types::{FormatSettings, SqlError, SqlState, Value, quote_identifier, text};

use crate::format::keys;

/// An error on its way to the public call, which has the catalog to explain it.
#[derive(Debug)]
pub(crate) enum Fault {
    Range(Error),
    Sql(SqlError),
}

pub(crate) type Attempt<T = ()> = Result<T, Fault>;

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Range(error)
    }
}

impl From<Conflict> for Fault {
    fn from(conflict: Conflict) -> Self {
        Self::Range(conflict.into())
    }
}

impl From<SqlError> for Fault {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl Fault {
    pub(crate) fn is_ban(&self) -> bool {
        matches!(self, Self::Range(Error::Serialization(Conflict::Banned)))
    }

    /// For a transaction of the store's own. The client's transaction has not committed, whatever
    /// became of that one.
    pub(crate) fn of_side_commit(error: Error) -> Self {
        Self::Range(if let Error::UnknownOutcome(cause) = error { *cause } else { error })
    }

    pub(crate) fn explain(self, catalog: &Catalog) -> SqlError {
        let error = match self {
            Self::Range(error) => error,
            Self::Sql(error) => return error,
        };
        let code = match &error {
            Error::Serialization(conflict) => return serialization(catalog, conflict),
            Error::Duplicate(key) => return duplicate_of_key(catalog, key),
            Error::Deadlock(key) => return deadlock(&describe(catalog, key)),
            Error::LockNotAvailable(key) => return lock_timeout(&describe(catalog, key)),
            Error::TooOld => SqlState::SERIALIZATION_FAILURE,
            Error::Limit(_) => SqlState::PROGRAM_LIMIT_EXCEEDED,
            Error::Unavailable(_) => SqlState::SYSTEM_ERROR,
            Error::DiskFull(_) => SqlState::DISK_FULL,
            Error::UnknownOutcome(_) => SqlState::STATEMENT_COMPLETION_UNKNOWN,
            Error::FutureTimestamp(_) | Error::ReadOnly | Error::ReservedKey | Error::Protocol => {
                SqlState::INTERNAL_ERROR
            }
        };
        SqlError::new(code, error.to_string())
    }
}

pub(crate) fn deadlock(awaited: &str) -> SqlError {
    SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
        .with_detail(format!("The transaction waited for {awaited}."))
}

pub(crate) fn lock_timeout(awaited: &str) -> SqlError {
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout")
        .with_context(format!("while locking {awaited}"))
}

pub(crate) fn not_available(wanted: &str) -> SqlError {
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, format!("could not obtain lock on {wanted}"))
}

pub(crate) fn not_serializable(cause: &str, detail: String) -> SqlError {
    let message = format!("could not serialize access due to {cause}");
    SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
        .with_detail(detail)
        .with_hint("The transaction might succeed if retried.")
}

fn serialization(catalog: &Catalog, conflict: &Conflict) -> SqlError {
    let (cause, key) = match conflict {
        Conflict::Write(key) => ("concurrent update", key),
        Conflict::Read(key) => ("read/write dependencies among transactions", key),
        Conflict::LockLost(key) => ("a lock that was lost in a failover", key),
        Conflict::Aborted | Conflict::Pushed | Conflict::Banned => {
            return not_serializable("a failure in the cluster", format!("Reason: {conflict}."));
        }
    };
    not_serializable(cause, format!("Another transaction changed {}.", describe(catalog, key)))
}

/// The table, and the index unless the key is that of a row without a primary key.
pub(crate) fn owner<'a>(
    catalog: &'a Catalog,
    key: &[u8],
) -> Option<(&'a Table, Option<&'a Index>)> {
    let (storage, _) = keys::split(key)?;
    catalog.all_relations().find_map(|relation| {
        let Relation::Table(table) = relation else { return None };
        let index = table.indexes.iter().find(|index| index.storage == storage);
        (index.is_some() || table.storage == storage).then_some((&**table, index))
    })
}

fn describe(catalog: &Catalog, key: &[u8]) -> String {
    match owner(catalog, key) {
        Some((table, _)) => format!("a row in relation \"{}\"", table.name),
        None => "an object of the catalog".to_owned(),
    }
}

fn duplicate_of_key(catalog: &Catalog, key: &[u8]) -> SqlError {
    let (Some((table, Some(index))), Some((_, columns))) = (owner(catalog, key), keys::split(key))
    else {
        return SqlError::internal("a duplicate key belongs to no index");
    };
    keys::decode(table, index, columns)
        .map_or_else(|error| error, |key| duplicate(catalog, table, index, &key))
}

pub(crate) fn duplicate(
    catalog: &Catalog,
    table: &Table,
    index: &Index,
    key: &[Value],
) -> SqlError {
    let names = index.columns.iter().map(|it| quote_identifier(it.name(table)));
    let (names, values) = (Vec::from_iter(names).join(", "), key_text(table, index, key));
    let message = format!("duplicate key value violates unique constraint \"{}\"", index.name);
    SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .with_detail(format!("Key ({names})=({values}) already exists."))
        .with_schema(catalog.schema(table.schema).map_or("", |schema| &schema.name))
        .with_table(&table.name)
        .with_constraint(&index.name)
}

pub(crate) fn key_text(table: &Table, index: &Index, key: &[Value]) -> String {
    let settings = FormatSettings::default();
    let texts = index.positions().zip(key).map(|(part, value)| {
        let column = &table.columns[part];
        // The modifier restores the padding or scale that a decoded key has lost.
        match column.typmod.apply(value.clone(), quorate_sql_types::CastContext::Assignment) {
            Ok(Value::Null) | Err(_) => "null".to_owned(),
            Ok(value) => text::to_string(&value, column.ty, &settings).unwrap_or_default(),
        }
    });
    Vec::from_iter(texts).join(", ")
}
