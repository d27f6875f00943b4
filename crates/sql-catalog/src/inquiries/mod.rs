//! The functions with which tools ask for one fact about an object.

mod index_properties;
mod rights;

use quorate_sql_bind::updatable_columns;
use quorate_sql_functions::Inquiry;
use quorate_sql_schema::{Operation, Privileges, Relation, StorageId, TriggerTiming, oids};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Typmod, Value};

use self::rights::{LANGUAGES, SERVERS, TABLESPACES, WRAPPERS};
use crate::pg::cluster::DEFAULT_TABLESPACE;
use crate::pg::relations::storage;
use crate::standard::interval_fields;
use crate::{Cell, SqlText, UserAccess, Viewer};

/// The bits in the result of `pg_relation_is_updatable`.
const UPDATE: i32 = 4;
const INSERT: i32 = 8;
const DELETE: i32 = 16;

impl Viewer<'_> {
    pub(crate) fn inquire(self, inquiry: Inquiry, arguments: &[Value]) -> Result<Value> {
        let oid = |place: usize| arguments.get(place).and_then(Value::as_oid).unwrap_or(0);
        let number = |place: usize| arguments.get(place).and_then(Value::as_int).unwrap_or(0);
        let property =
            || arguments.last().and_then(Value::as_str).unwrap_or_default().to_lowercase();
        let relation = self.objects().relation(oid(0));
        let by_triggers = || {
            relation
                .filter(|_| arguments.last() == Some(&true.into()))
                .map_or(0, trigger_operations)
        };
        Ok(match inquiry {
            Inquiry::IsSuperuser => self.access().rights().is_superuser().into(),
            Inquiry::TypeNames => self.sql_text().names_in_type_list(arguments),
            Inquiry::MakeAclItem => rights::make_acl_item(self.objects(), arguments)?,
            Inquiry::StoredAcl => rights::acl_at(self.objects(), oid(0), oid(1), number(2)).into(),
            Inquiry::LanguagePrivilege => self.has_fixed_privilege(&LANGUAGES, arguments)?.into(),
            Inquiry::TablespacePrivilege => {
                self.has_fixed_privilege(&TABLESPACES, arguments)?.into()
            }
            Inquiry::ServerPrivilege => self.has_fixed_privilege(&SERVERS, arguments)?.into(),
            Inquiry::WrapperPrivilege => self.has_fixed_privilege(&WRAPPERS, arguments)?.into(),
            Inquiry::SettingPrivilege => self.has_setting_privilege(arguments)?.into(),
            Inquiry::StorageOf => relation.and_then(storage).value(),
            Inquiry::RelationWithStorage => {
                let found =
                    self.objects().relations().find(|relation| storage(relation) == Some(oid(1)));
                found
                    .filter(|_| matches!(oid(0), 0 | DEFAULT_TABLESPACE))
                    .filter(|relation| !self.catalog.is_temporary(relation.schema()))
                    .map(Relation::oid)
                    .value()
            }
            Inquiry::RelationIsUpdatable => {
                (relation.map_or(0, |own| self.sql_text().operations(own, None)) | by_triggers())
                    .into()
            }
            Inquiry::ColumnIsUpdatable => {
                let bits = relation
                    .map_or(0, |own| self.sql_text().operations(own, Some(number(1))))
                    | by_triggers();
                (number(1) > 0 && bits & (UPDATE | DELETE) == UPDATE | DELETE).into()
            }
            Inquiry::MethodProperty => index_properties::of_method(oid(0), &property()).into(),
            Inquiry::IndexProperty => {
                relation.and_then(|own| index_properties::of_index(own, &property())).into()
            }
            Inquiry::IndexColumnProperty => relation
                .and_then(|own| index_properties::of_column(own, number(1), &property()))
                .into(),
            Inquiry::IndexPosition => {
                relation.and_then(|own| index_properties::position(own, number(1))).value()
            }
            Inquiry::TrueType => {
                self.under_domain(arguments, ["atttypid", "typbasetype"], Type::OID)?
            }
            Inquiry::TrueTypmod => {
                self.under_domain(arguments, ["atttypmod", "typtypmod"], Type::INT4)?
            }
            Inquiry::IntervalFields => {
                let is_interval = oid(0) == Type::INTERVAL.oid();
                interval_fields(Typmod(number(1) as i32)).filter(|_| is_interval).into()
            }
            Inquiry::SequenceParameters => self.access().sequence_parameters(oid(0))?,
            Inquiry::TablespaceDatabases => {
                let databases =
                    self.objects().database_names().filter(|_| oid(0) == DEFAULT_TABLESPACE);
                Value::array(databases.map(|(oid, _)| Value::Oid(oid)).collect())
            }
        })
    }

    /// Takes a row of `pg_attribute` and one of `pg_type`. Returns a field of the type if that is a
    /// domain, and else a field of the column.
    fn under_domain(
        self,
        rows: &[Value],
        [of_column, of_domain]: [&str; 2],
        ty: Type,
    ) -> Result<Value> {
        let field = |row: usize, name: &str, ty: Type| {
            if let Some(Value::Record(record)) = rows.get(row)
                && let Some(place) = record.names(self.format)?.iter().position(|own| own == name)
                && record.types[place] == ty
            {
                return Ok(record.values[place].clone());
            }
            let message = "the function takes a row of pg_attribute and a row of pg_type";
            Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message))
        };
        let is_domain = field(1, "typtype", Type::CHAR)? == Value::Char(b'd');
        if is_domain { field(1, of_domain, ty) } else { field(0, of_column, ty) }
    }
}

impl UserAccess<'_> {
    fn sequence_parameters(self, oid: Oid) -> Result<Value> {
        let Some(Relation::Sequence(sequence)) = self.objects().relation(oid) else {
            return Err(SqlError::new(
                SqlState::UNDEFINED_TABLE,
                format!("sequence with OID {oid} does not exist"),
            ));
        };
        self.rights().require(oid, Privileges::SELECT | Privileges::UPDATE | Privileges::USAGE)?;
        let mut values = Vec::from(
            [sequence.start, sequence.min, sequence.max, sequence.increment].map(Value::Int),
        );
        values.extend([sequence.cycles.into(), sequence.cache.into(), sequence.ty.value()]);
        Ok(Value::record(
            [Type::INT8, Type::INT8, Type::INT8, Type::INT8, Type::BOOL, Type::INT8, Type::OID],
            values,
        ))
    }

    /// For `pg_tablespace_size`. All data is in the default tablespace.
    pub(crate) fn tablespace_storages(self, tablespace: &Value) -> Result<Vec<StorageId>> {
        match TABLESPACES.find(tablespace)? {
            Some(DEFAULT_TABLESPACE) => {
                Ok(self.catalog.all_relations().filter_map(storage).map(StorageId).collect())
            }
            Some(_) if self.rights().acts_as(oids::READ_ALL_STATS) => Ok(Vec::new()),
            Some(_) => Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "permission denied for tablespace pg_global",
            )),
            None => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, "no tablespace has this OID")),
        }
    }
}

impl SqlText<'_> {
    fn names_in_type_list(self, arguments: &[Value]) -> Value {
        let types = arguments.iter().filter_map(Value::as_array).flat_map(|list| list.elements());
        let name = |oid| {
            self.type_name(oid, None).unwrap_or_else(|| if oid == 0 { "-" } else { "???" }.into())
        };
        Vec::from_iter(types.filter_map(Value::as_oid).map(name)).join(", ").into()
    }

    /// What statements can do to a relation, or to its column with this number, without triggers.
    fn operations(self, relation: &Relation, column: Option<i64>) -> i32 {
        if relation.noun() == "table" {
            return UPDATE | INSERT | DELETE;
        }
        let Some(updatable) = updatable_columns(relation, &self.scope()) else { return 0 };
        let mut numbers =
            (1..).zip(updatable).filter_map(|(number, is_so)| is_so.then_some(number));
        if numbers.any(|number| column.is_none_or(|sought| sought == number)) {
            UPDATE | INSERT | DELETE
        } else {
            DELETE
        }
    }
}

fn trigger_operations(relation: &Relation) -> i32 {
    let triggers =
        relation.triggers().iter().filter(|trigger| trigger.timing == TriggerTiming::InsteadOf);
    triggers.flat_map(|trigger| &trigger.operations).fold(0, |bits, operation| match operation {
        Operation::Update => bits | UPDATE,
        Operation::Insert => bits | INSERT,
        Operation::Delete => bits | DELETE,
        Operation::Truncate => bits,
    })
}
