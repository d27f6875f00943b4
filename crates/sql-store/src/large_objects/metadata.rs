//! Creates, finds, changes and removes objects.

use quorate_range_txn::{self as txn, LockMode, Purpose, Snapshot, Vantage};
use quorate_sql_schema::LargeObjectTable::{Comments, Metadata};
use quorate_sql_schema::{
    Acl, AclItem, LargeObjectSchema, Privileges, Row, Securable, TableLock, Wait,
};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value};

use super::{LargeObjects, damaged, decode, key_of, missing};
use crate::format::keys;

/// The attempts to find a free OID. Each skips twice as many OIDs as the last, up to `SKIPPED_MAX`.
const DRAWS_MAX: usize = 4096;
const SKIPPED_MAX: usize = 1 << 16;
/// A comment must fit into one row.
const COMMENT_BYTES_MAX: usize = 1 << 20;
/// The stored bits of a grant.
const PRIVILEGE_BITS: [(i64, Privileges); 2] = [(1, Privileges::SELECT), (2, Privileges::UPDATE)];

/// The metadata of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LargeObject {
    pub oid: Oid,
    pub owner: Oid,
    /// `None` stands for [`Acl::initial`].
    pub acl: Option<Acl>,
    pub(super) size: u64,
}

impl LargeObject {
    /// Its grants, also if none is stored.
    pub fn grants(&self) -> Acl {
        self.acl.clone().unwrap_or_else(|| Acl::initial(Securable::LargeObject, self.owner))
    }

    /// Its owner, and the roles in its grants. A role can repeat.
    pub fn roles(&self) -> Vec<Oid> {
        let items = self.acl.iter().flat_map(|acl| &acl.0);
        items.flat_map(|item| [item.grantee, item.grantor]).chain([self.owner]).collect()
    }

    /// The list must have all its roles. Each grant takes four numbers.
    fn to_row(&self, listed_roles: &[Oid]) -> Row {
        let place = |role| {
            let place = listed_roles.iter().position(|listed| *listed == role);
            place.expect("the schema lists the role") as i64
        };
        let bits = |privileges: Privileges| {
            let held = PRIVILEGE_BITS.iter().filter(|(_, one)| privileges.contains(*one));
            held.map(|(bit, _)| bit).sum()
        };
        let numbers = |item: &AclItem| {
            [place(item.grantee), place(item.grantor), bits(item.privileges), bits(item.grantable)]
        };
        let grants = self.acl.as_ref().map_or(Value::Null, |acl| {
            Value::array(acl.0.iter().flat_map(numbers).map(Value::Int).collect())
        });
        vec![Value::Oid(self.oid), self.size.cast_signed().into(), place(self.owner).into(), grants]
    }
}

impl LargeObjects<'_> {
    /// Creates an empty object of the user's, with this OID or else a free one.
    ///
    /// # Errors
    /// 23505 if the OID is taken.
    pub async fn create(&mut self, wanted: Option<Oid>) -> Result<Oid> {
        let owner = self.user;
        let catalog = self.transaction.catalog();
        let acl = catalog.default_acl(Securable::LargeObject, owner, self.database);
        let mut object = LargeObject { oid: 0, owner, acl, size: 0 };
        let hidden = self.schema_naming(&object.roles()).await?;
        if let Some(oid) = wanted {
            object.oid = oid;
            return if self.insert(&hidden, &object).await? { Ok(oid) } else { Err(taken(oid)) };
        }
        // A dump brings its own OIDs, so the counter can run into millions of taken ones.
        let mut count = 1;
        for _ in 0..DRAWS_MAX {
            let drawn = self.transaction.draw_values(hidden.counter, count, None).await;
            let drawn = drawn.map_err(|fault| self.transaction.explain(fault))?;
            object.oid = drawn[count - 1] as Oid;
            if self.insert(&hidden, &object).await? {
                return Ok(object.oid);
            }
            count = SKIPPED_MAX.min(2 * count);
        }
        Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "found no free OID for a large object"))
    }

    /// Returns false if the OID is taken.
    async fn insert(&mut self, hidden: &LargeObjectSchema, object: &LargeObject) -> Result<bool> {
        let row = object.to_row(&hidden.schema.named_roles);
        let (key, value) = self.encode(hidden.table(Metadata), &row);
        match self.keys().insert(key.clone(), value).await {
            Err(txn::Error::Duplicate(duplicate)) if duplicate == key => Ok(false),
            inserted => self.explained(inserted).map(|()| true),
        }
    }

    /// An object at the statement's snapshot.
    pub async fn find(&mut self, oid: Oid) -> Result<Option<LargeObject>> {
        let Some(hidden) = self.hidden.clone() else { return Ok(None) };
        let found = self.keys().get(key_of(hidden.table(Metadata), oid, None)).await;
        let Some(row) = self.explained(found)? else { return Ok(None) };
        self.object_in(&decode(&row.value)?).await.map(Some)
    }

    /// The newest state that the isolation level permits, with all own changes.
    ///
    /// # Errors
    /// 42704.
    pub async fn latest(&mut self, oid: Oid) -> Result<LargeObject> {
        let key = key_of(self.schema_for(oid).await?.table(Metadata), oid, None);
        let found = self.keys().get_latest(key).await;
        self.required(oid, self.explained(found)?).await
    }

    pub(super) async fn seen_from(&mut self, vantage: &Vantage, oid: Oid) -> Result<LargeObject> {
        let key = key_of(self.schema_for(oid).await?.table(Metadata), oid, None);
        let found = self.keys().get_from(vantage, &[key]).await;
        self.required(oid, self.explained(found)?.pop().flatten()).await
    }

    /// Locks an object until the transaction ends, and returns its newest state. Check the user's rights
    /// before and after.
    ///
    /// # Errors
    /// 42704. Above READ COMMITTED, 40001 if it has changed since the snapshot.
    pub async fn lock(&mut self, oid: Oid) -> Result<LargeObject> {
        let hidden = self.schema_for(oid).await?;
        self.begin_writing(&hidden).await?;
        let key = key_of(hidden.table(Metadata), oid, None);
        let granted = self.keys().lock_all(&[key], LockMode::Update, Purpose::Modify).await;
        self.required(oid, self.explained(granted)?.pop().and_then(|granted| granted.row)).await
    }

    /// Like `lock`, for an object that the user must own.
    ///
    /// # Errors
    /// Also 42501.
    pub async fn lock_owned(&mut self, oid: Oid) -> Result<LargeObject> {
        // This comes first, or any user could block the object.
        let seen = self.latest(oid).await?;
        self.check_owner(&seen)?;
        let locked = self.lock(oid).await?;
        self.check_owner(&locked).map(|()| locked)
    }

    fn check_owner(&self, object: &LargeObject) -> Result<()> {
        let rights = self.transaction.catalog().rights(self.user, self.database);
        if rights.acts_as(object.owner) {
            return Ok(());
        }
        let message = format!("must be owner of large object {}", object.oid);
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    async fn required(&mut self, oid: Oid, row: Option<txn::Row>) -> Result<LargeObject> {
        self.object_in(&decode(&row.ok_or_else(|| missing(oid))?.value)?).await
    }

    /// Reads a row from a scan of the metadata.
    pub async fn object_in(&mut self, row: &[Value]) -> Result<LargeObject> {
        let &[Value::Oid(oid), Value::Int(size @ 0..), Value::Int(owner), ref grants] = row else {
            return Err(damaged());
        };
        let privileges = |bits: i64| {
            let held = PRIVILEGE_BITS.iter().filter(|(bit, _)| bits & bit != 0);
            held.fold(Privileges::NONE, |sum, (_, one)| sum | *one)
        };
        let mut acl = None;
        if let Some(numbers) = grants.as_array() {
            let mut items = Vec::new();
            for item in numbers.elements().chunks(4) {
                use Value::Int;
                let &[Int(grantee), Int(grantor), Int(granted), Int(grantable)] = item else {
                    return Err(damaged());
                };
                items.push(AclItem {
                    grantee: self.role_at(grantee).await?,
                    grantor: self.role_at(grantor).await?,
                    privileges: privileges(granted),
                    grantable: privileges(grantable),
                });
            }
            acl = Some(Acl(items));
        }
        Ok(LargeObject { oid, owner: self.role_at(owner).await?, acl, size: size.cast_unsigned() })
    }

    /// Stores the metadata of a locked object.
    pub async fn save(&mut self, object: &LargeObject) -> Result<()> {
        let hidden = self.schema_naming(&object.roles()).await?;
        self.put_row(hidden.table(Metadata), &object.to_row(&hidden.schema.named_roles)).await
    }

    /// Removes a locked object, and closes its descriptors.
    pub async fn remove(&mut self, object: &LargeObject) -> Result<()> {
        let hidden = self.schema_for(object.oid).await?;
        if let Some(descriptors) = self.transaction.descriptors.if_made() {
            descriptors.close_all_of(object.oid);
        }
        self.remove_pages(object, 0).await?;
        self.remove_row(key_of(hidden.table(Comments), object.oid, None)).await?;
        self.remove_row(key_of(hidden.table(Metadata), object.oid, None)).await
    }

    /// Replaces the comment of a locked object. An empty text removes it.
    pub async fn set_comment(&mut self, object: &LargeObject, text: &str) -> Result<()> {
        if text.len() > COMMENT_BYTES_MAX {
            let message = format!("the comment exceeds {COMMENT_BYTES_MAX} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let hidden = self.schema_for(object.oid).await?;
        let table = hidden.table(Comments);
        if text.is_empty() {
            self.remove_row(key_of(table, object.oid, None)).await?;
        } else {
            self.put_row(table, &[Value::Oid(object.oid), text.into()]).await?;
        }
        self.save(object).await
    }

    /// The comment at the statement's snapshot, or NULL.
    pub async fn comment(&mut self, oid: Oid) -> Result<Value> {
        let Some(mut scan) = self.scan(Comments, Some(oid))? else { return Ok(Value::Null) };
        let rows = self.next_rows(&mut scan).await?;
        Ok(rows.and_then(|mut rows| rows.pop()?.pop()).unwrap_or_default())
    }

    /// The first objects that have one of these roles as their owner or in a grant. It waits for all open
    /// writers, and keeps out new ones until the transaction ends.
    pub async fn naming(&mut self, roles: &[Oid], count_max: usize) -> Result<Vec<Oid>> {
        let names_any = |named: &[Oid]| roles.iter().any(|role| named.contains(role));
        let hidden = self.hidden.clone().filter(|hidden| names_any(&hidden.schema.named_roles));
        let Some(hidden) = hidden else { return Ok(Vec::new()) };
        let table = hidden.table(Metadata);
        self.transaction.lock_object(table.oid, TableLock::ShareRowExclusive, Wait::Block).await?;
        let mut scan = self.open_scan(keys::all_rows(table), Snapshot::Newest)?;
        let mut found = Vec::new();
        while found.len() < count_max
            && let Some(rows) = self.next_rows(&mut scan).await?
        {
            for row in rows {
                let object = self.object_in(&row).await?;
                found.extend(names_any(&object.roles()).then_some(object.oid));
            }
        }
        found.truncate(count_max);
        Ok(found)
    }
}

fn taken(oid: Oid) -> SqlError {
    let message =
        "duplicate key value violates unique constraint \"pg_largeobject_metadata_oid_index\"";
    SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .with_detail(format!("Key (oid)=({oid}) already exists."))
}

#[cfg(test)]
mod tests {
    use quorate_sql_schema::oids;

    use super::*;

    /// These values are a released format, in an ordinary row.
    #[test]
    fn metadata_matches_its_sample() {
        let (owner, all) = (20_000, Securable::LargeObject.all());
        let grants = vec![
            AclItem { grantable: Privileges::UPDATE, ..AclItem::new(owner, owner, all) },
            AclItem::new(oids::PUBLIC, owner, Privileges::SELECT),
        ];
        let object = LargeObject { oid: 7, owner, acl: Some(Acl(grants)), size: 5003 };
        let grants = Value::array([1, 1, 3, 2, 0, 1, 1, 0].map(Value::Int).into());
        let expected = [Value::Oid(7), Value::Int(5003), Value::Int(1), grants];
        assert_eq!(object.to_row(&[oids::PUBLIC, owner]), expected);
    }
}
