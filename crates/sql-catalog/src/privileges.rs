//! The text form of grants, and the functions that ask about rights.

use quorate_sql_functions::Subject;
use quorate_sql_schema::{Acl, AclItem, ColumnId, Privileges, Relation, Rights, Securable, oids};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Value};

use crate::guarded_functions::may_call;
use crate::pg::routines::listed_function;
use crate::{Objects, SqlText, UserAccess, Viewer};

impl<'a> Viewer<'a> {
    /// `has_<subject>_privilege([user,] object, [column,] privileges)`, and `pg_has_role`.
    /// `None` if no object has that OID.
    pub(crate) fn has_privilege(
        self,
        subject: Subject,
        mut arguments: &[Value],
    ) -> Result<Option<bool>> {
        let names_user = arguments.len() > if subject == Subject::Column { 3 } else { 2 };
        let rights = self.rights_of(names_user.then(|| arguments.split_off_first()).flatten())?;
        let object = self.sql_text().subject_oid(subject, &arguments[0])?;
        let wanted = arguments[arguments.len() - 1].as_str().unwrap_or_default();
        let held = match subject {
            Subject::Role => None,
            _ => match self.access().held(&rights, subject, object, &arguments[1])? {
                None => return Ok(None),
                held => held,
            },
        };
        let has = |word: &str| {
            held.as_ref().map_or_else(|| has_role(&rights, object, word), |held| held.has(word))
        };
        has_any(wanted, has).map(Some)
    }

    /// `has_largeobject_privilege`, given the object's owner and grants. `None` if there is no object.
    ///
    /// # Errors
    /// 42704 for an unknown role, and 22023 for an unknown privilege.
    pub fn has_large_object_privilege(
        self,
        user: Option<&Value>,
        object: Option<(Oid, &Acl)>,
        wanted: &str,
    ) -> Result<Option<bool>> {
        let (rights, kind) = (self.rights_of(user)?, Securable::LargeObject);
        let all_if = |has_all| if has_all { kind.all() } else { Privileges::NONE };
        let none = Acl::default();
        let (owner, acl) = object.unwrap_or((oids::PUBLIC, &none));
        let held = Held {
            kind,
            granted: rights.granted(acl) | all_if(rights.is_superuser()),
            grantable: rights.grantable(acl) | all_if(rights.acts_as(owner)),
        };
        has_any(wanted, |word| held.has(word)).map(|answer| object.map(|_| answer))
    }

    /// The rights of a named role, or else of the session's.
    fn rights_of(self, user: Option<&Value>) -> Result<Rights<'a>> {
        let user = match user {
            None => self.user,
            Some(user) if user.as_str() == Some("public") => oids::PUBLIC,
            Some(user) => self.sql_text().subject_oid(Subject::Role, user)?,
        };
        Ok(self.catalog.rights(user, self.path.database))
    }
}

/// Tests a list of privileges. `has` returns `None` for an unknown one.
fn has_any(wanted: &str, has: impl Fn(&str) -> Option<bool>) -> Result<bool> {
    let wanted = wanted.to_uppercase();
    let each = wanted.split(',').map(str::trim).map(|word| {
        has(word).ok_or_else(|| {
            SqlError::invalid_parameter(format!("unrecognized privilege type: \"{word}\""))
        })
    });
    Ok(each.collect::<Result<Vec<_>>>()?.contains(&true))
}

impl UserAccess<'_> {
    fn held(
        self,
        rights: &Rights<'_>,
        subject: Subject,
        mut object: Oid,
        column: &Value,
    ) -> Result<Option<Held>> {
        let kind = match subject {
            Subject::Database => Securable::Database,
            Subject::Schema => Securable::Schema,
            Subject::Sequence => Securable::Sequence,
            Subject::Table => Securable::Table,
            Subject::Function => Securable::Function,
            Subject::Type => Securable::Type,
            Subject::AnyColumn | Subject::Column => Securable::Column,
            Subject::Role => unreachable!("roles have members, not privileges"),
        };
        if kind == Securable::Sequence
            && let Some(other) = self
                .objects()
                .relation(object)
                .filter(|relation| !matches!(relation, Relation::Sequence(_)))
        {
            let message = format!("\"{}\" is not a sequence", other.name());
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let all_if = |has_all| if has_all { kind.all() } else { Privileges::NONE };
        if kind == Securable::Function && self.objects().routine(object).is_none() {
            let (function, is_superuser) = (listed_function(object), rights.is_superuser());
            let granted = all_if(function.is_none_or(|own| may_call(rights, own.name)));
            let held = Held { kind, granted, grantable: all_if(is_superuser) };
            return Ok((is_superuser || function.is_some()).then_some(held));
        }
        if let (Securable::Type, Ok(ty)) = (kind, Type::try_from(object)) {
            let built_in =
                Held { kind, granted: kind.all(), grantable: all_if(rights.is_superuser()) };
            // The row type of a table has no grants either.
            let has_grants =
                |oid: &Oid| self.catalog.header(*oid).is_none_or(|own| own.kind == Some(kind));
            let Some(oid) = ty.definition().filter(has_grants) else { return Ok(Some(built_in)) };
            object = oid;
        }
        let Some(owned) = self.catalog.header(object) else { return Ok(None) };
        if (kind == Securable::Database) != self.catalog.database(object).is_some() {
            return Ok(None);
        }
        let mut held = Held {
            kind,
            granted: rights.on(object)
                | all_if(rights.is_superuser() || self.temporary == Some(object)),
            grantable: rights.grantable(&self.catalog.acl(object))
                | all_if(rights.acts_as(owned.owner)),
        };
        let mut ids = Vec::from_iter(
            self.objects()
                .relation(object)
                .into_iter()
                .flat_map(Relation::columns)
                .map(|column| column.id),
        );
        if subject == Subject::Column {
            let number = column.as_int().unwrap_or(0) as ColumnId;
            let wanted = column
                .as_str()
                .map_or(Ok(number), |name| self.objects().column_id(object, name))?;
            ids.retain(|id| *id == wanted);
        }
        for id in ids.iter().filter(|_| kind == Securable::Column) {
            let Some(acl) = self.catalog.properties(object).column_acls.get(id) else { continue };
            held.granted |= rights.on_column(object, *id);
            held.grantable |= rights.grantable(acl);
        }
        Ok((subject != Subject::Column || !ids.is_empty()).then_some(held))
    }
}

impl SqlText<'_> {
    pub(crate) fn subject_oid(self, subject: Subject, given: &Value) -> Result<Oid> {
        let Some(name) = given.as_str() else { return Ok(given.as_oid().unwrap_or(0)) };
        match subject {
            Subject::Role => self.objects().role_oid(name),
            Subject::Schema => self.objects().schema_oid(name),
            Subject::Database => self.objects().database_oid(name),
            Subject::Function => self.object_oid(Type::REGPROCEDURE, name),
            Subject::Type => self.object_oid(Type::REGTYPE, name),
            Subject::AnyColumn | Subject::Column | Subject::Sequence | Subject::Table => {
                self.object_oid(Type::REGCLASS, name)
            }
        }
    }
}

impl Objects<'_> {
    pub(crate) fn stored_acl(self, object: Oid) -> Option<Value> {
        let acl = self.catalog.properties(object).acl.as_ref();
        acl.filter(|_| !quorate_sql_schema::ignores_grants(object)).map(|acl| self.acl_value(acl))
    }

    /// An array of `grantee=letters/grantor`.
    pub fn acl_value(self, acl: &Acl) -> Value {
        let name = |oid| match self.catalog.role(oid).map(|role| &role.name) {
            None if oid == oids::PUBLIC => String::new(),
            None => oid.to_string(),
            Some(name) if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') => {
                name.clone()
            }
            Some(name) => format!("\"{}\"", name.replace('"', "\"\"")),
        };
        let item = |item: &AclItem| {
            let letters = item.privileges.each().flat_map(|privilege| {
                [Some(privilege.letter()), item.grantable.contains(privilege).then_some('*')]
            });
            Value::from(format!(
                "{}={}/{}",
                name(item.grantee),
                String::from_iter(letters.flatten()),
                name(item.grantor)
            ))
        };
        Value::array(acl.0.iter().map(item).collect())
    }

    /// `acldefault`. Kinds of objects that have no privileges here get an empty list.
    pub(crate) fn initial_acl(self, letter: u8, owner: Oid) -> Result<Value> {
        let kind = match letter {
            b'r' => Securable::Table,
            b's' => Securable::Sequence,
            b'd' => Securable::Database,
            b'f' => Securable::Function,
            b'n' => Securable::Schema,
            b'T' | b'l' => Securable::Type,
            b'L' => Securable::LargeObject,
            b'c' | b'p' | b't' | b'F' | b'S' => Securable::Column,
            _ => return Err(SqlError::invalid_parameter("unrecognized object type abbreviation")),
        };
        Ok(self.acl_value(&Acl::initial(kind, owner)))
    }

    /// The rows of `aclexplode`.
    pub(crate) fn explode(self, items: &[Value]) -> Result<Value> {
        let role = |name: &str| match name.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'))
        {
            None if name.is_empty() => Ok(oids::PUBLIC),
            unquoted => self.role_oid(&unquoted.unwrap_or(name).replace("\"\"", "\"")),
        };
        let mut rows = Vec::new();
        for text in items.iter().filter_map(Value::as_str) {
            let mut is_quoted = false;
            let parts = text.split(|character| {
                is_quoted ^= character == '"';
                !is_quoted && matches!(character, '=' | '/')
            });
            let [grantee, letters, grantor] = Vec::from_iter(parts)[..] else {
                return Err(SqlError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!("invalid aclitem: \"{text}\""),
                ));
            };
            for privilege in Privileges::of_letters(letters).each() {
                let is_grantable = letters.contains(&format!("{}*", privilege.letter()));
                let values = vec![
                    Value::Oid(role(grantor)?),
                    Value::Oid(role(grantee)?),
                    privilege.name().into(),
                    is_grantable.into(),
                ];
                rows.push(Value::record([Type::OID, Type::OID, Type::TEXT, Type::BOOL], values));
            }
        }
        Ok(Value::array(rows))
    }
}

/// What a role may do with one object.
struct Held {
    kind: Securable,
    granted: Privileges,
    grantable: Privileges,
}

impl Held {
    /// `None` if the word is no privilege of such an object.
    fn has(&self, word: &str) -> Option<bool> {
        let (name, held) = word
            .strip_suffix(" WITH GRANT OPTION")
            .map_or((word, self.granted), |name| (name, self.grantable));
        Privileges::named(name)
            .filter(|privilege| self.kind.all().contains(*privilege))
            .map(|privilege| held.contains(privilege))
    }
}

fn has_role(rights: &Rights<'_>, group: Oid, word: &str) -> Option<bool> {
    Some(match word.split_once(" WITH ").unwrap_or((word, "")) {
        ("USAGE", "") => rights.acts_as(group),
        ("MEMBER", "") => rights.is_superuser() || rights.is_member_of(group),
        ("SET", "") => rights.can_become(group),
        ("USAGE" | "MEMBER" | "SET", "ADMIN OPTION" | "GRANT OPTION") => {
            rights.administrator_of(group).is_some()
        }
        _ => return None,
    })
}
