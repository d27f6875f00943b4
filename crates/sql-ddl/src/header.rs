//! RENAME TO, SET SCHEMA and OWNER TO. Descriptors and stored SQL name objects by number, so only
//! the header changes.

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{HeaderChange, Persistence, RoleName};
use quorate_sql_schema::{Class, HeaderMut, ObjectId, SearchKind};
use quorate_sql_types::{Oid, Result, SqlError};

use crate::Context;
use crate::context::vanished;

/// Changes the header of an object that the transaction has locked or claimed.
pub(crate) struct HeaderEditor<'a, 'b> {
    context: &'a mut Context<'b>,
    object: Oid,
}

impl<'b> Context<'b> {
    pub(crate) fn edit_header(&mut self, object: Oid) -> HeaderEditor<'_, 'b> {
        HeaderEditor { context: self, object }
    }
}

impl HeaderEditor<'_, '_> {
    pub(crate) async fn apply(self, change: &HeaderChange) -> Result<()> {
        match change {
            HeaderChange::Rename(name) => self.rename(name).await,
            HeaderChange::Owner(role) => self.give_to(role).await,
            HeaderChange::Schema(schema) => self.move_to(schema).await,
        }
    }

    /// RENAME TO, for an object in a schema.
    pub(crate) async fn rename(mut self, name: &str) -> Result<()> {
        let schema = self.schema()?;
        self.context.check_creator(self.context.user(), schema)?;
        self.reserve(schema, name).await?;
        self.change(|header| *header.name = name.into())
    }

    /// SET SCHEMA, for an object without parts that have names in the schema.
    pub(crate) async fn move_to(self, schema: &str) -> Result<()> {
        let name = self.context.header(self.object)?.name.into();
        let moved =
            QualifiedName { database: None, schema: Some(schema.into()), name, position: 0 };
        let target = self.context.creation_schema(&moved, Persistence::Permanent).await?;
        if [target, self.schema()?].iter().any(|oid| self.context.catalog().is_temporary(*oid)) {
            return Err(SqlError::unsupported(
                "moving an object into or out of a temporary schema",
            ));
        }
        self.set_schema(target).await
    }

    /// OWNER TO, for an object in a schema.
    pub(crate) async fn give_to(self, role: &RoleName) -> Result<()> {
        let owner = self.context.new_owner(role).await?.oid;
        if owner != self.context.header(self.object)?.owner && !self.context.is_superuser() {
            self.context.check_creator(owner, self.schema()?)?;
        }
        self.set_owner(owner)
    }

    /// The caller has checked the rights.
    pub(crate) async fn set_schema(mut self, schema: Oid) -> Result<()> {
        if schema == self.schema()? {
            return Ok(());
        }
        let name = self.context.header(self.object)?.name.to_owned();
        self.reserve(schema, &name).await?;
        self.change(|header| header.schema.into_iter().for_each(|own| *own = schema))
    }

    /// The caller has checked the rights.
    pub(crate) fn set_owner(self, owner: Oid) -> Result<()> {
        self.change(|header| *header.owner = owner)
    }

    fn schema(&self) -> Result<Oid> {
        self.context.header(self.object)?.parent.ok_or_else(|| vanished(self.object))
    }

    /// Each class of objects has its own set of names.
    async fn reserve(&mut self, schema: Oid, name: &str) -> Result<()> {
        match self.context.header(self.object)?.class {
            Class::Relation => self.context.reserve(schema, name).await,
            Class::Statistics => self.context.reserve_statistics_name(schema, name).await,
            Class::Type => self.context.reserve_type_name(schema, name).await,
            Class::SearchConfiguration => {
                self.context.reserve_search_name(SearchKind::Configuration, schema, name).await
            }
            Class::SearchDictionary => {
                self.context.reserve_search_name(SearchKind::Dictionary, schema, name).await
            }
            Class::Collation => self.context.reserve_collation_name(schema, name).await,
            Class::Routine => self.context.reserve_routine_name(self.object, schema, name).await,
            other => unreachable!("no {other:?} is in a schema"),
        }
    }

    fn change(self, edit: impl FnOnce(HeaderMut<'_>)) -> Result<()> {
        let found = self.context.catalog().object(ObjectId::Oid(self.object));
        let mut object = found.ok_or_else(|| vanished(self.object))?;
        edit(object.header_mut().expect("the object has a header"));
        self.context.transaction.put(object);
        Ok(())
    }
}
