//! Publications. None of these statements waits for queries: a change is published if its table is
//! in the publication when it commits.

use std::sync::Arc;

use quorate_sql_parser::ddl::{
    CreatePublication, Parameter, PublicationChange, PublishedObjects, RoleName,
};
use quorate_sql_schema::{Object, Operation, Privileges, Publication, PublishedSchema, Schema};
use quorate_sql_store::Claim;
use quorate_sql_types::text::parse_bool;
use quorate_sql_types::{Oid, Result, split_identifiers};

use crate::Context;

impl Context<'_> {
    pub(crate) async fn create_publication(&mut self, create: &CreatePublication) -> Result<()> {
        if create.has_all_tables {
            self.require_superuser("create FOR ALL TABLES publication")?;
        }
        self.depend_on(&[self.database, self.user()]).await?;
        self.reserve_publication(&create.name).await?;
        let mut publication = Publication {
            oid: self.transaction.new_oid().await?,
            database: self.database,
            name: create.name.clone(),
            owner: self.user(),
            has_all_tables: create.has_all_tables,
            operations: Operation::ALL.into(),
            ..Publication::default()
        };
        set_parameters(&mut publication, &create.parameters)?;
        self.publish(&mut publication, &create.objects).await?;
        self.put_publication(publication)
    }

    pub(crate) async fn alter_publication(
        &mut self,
        name: &str,
        change: &PublicationChange,
    ) -> Result<()> {
        let mut publication = self.open_publication(name).await?;
        match change {
            PublicationChange::SetParameters(new) => set_parameters(&mut publication, new)?,
            PublicationChange::SetOwner(new) => {
                self.give_publication(&mut publication, new).await?;
            }
            PublicationChange::Rename(new) => {
                self.reserve_publication(new).await?;
                publication.name.clone_from(new);
            }
            _ if publication.has_all_tables => {
                return Err(error!(
                    OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "publication \"{name}\" is defined as FOR ALL TABLES"
                ));
            }
            PublicationChange::Add(objects) => self.publish(&mut publication, objects).await?,
            PublicationChange::Drop(objects) => self.withdraw(&mut publication, objects).await?,
            PublicationChange::Set(objects) => {
                self.unlist_all(publication.oid).await?;
                publication.schemas.clear();
                self.publish(&mut publication, objects).await?;
            }
        }
        self.put_publication(publication)
    }

    /// The filter and the columns of a partitioned table apply only to changes under its own name.
    fn put_publication(&mut self, publication: Publication) -> Result<()> {
        let catalog = self.catalog();
        let narrowed = catalog
            .users_of(publication.oid)
            .filter_map(|user| catalog.table(user.oid()))
            .find(|table| {
                let listing = table.listing(publication.oid).filter(|_| table.is_partitioned());
                listing
                    .is_some_and(|listing| listing.filter.is_some() || !listing.columns.is_empty())
            });
        if let Some(table) = narrowed.filter(|_| !publication.is_via_root) {
            let problem = "needs publish_via_partition_root for a WHERE clause or a column list";
            return Err(error!(
                INVALID_PARAMETER_VALUE,
                "partitioned table \"{}\" {problem}", table.name
            ));
        }
        self.transaction.put(Object::Publication(publication.into()));
        Ok(())
    }

    pub(crate) async fn drop_publication(&mut self, name: &str) -> Result<()> {
        let oid = self.open_publication(name).await?.oid;
        self.remove_publication(oid).await
    }

    /// The transaction has claimed its definition.
    pub(crate) async fn remove_publication(&mut self, oid: Oid) -> Result<()> {
        self.unlist_all(oid).await.map(|()| self.transaction.remove(oid))
    }

    /// Finds a publication of the user's. Its claim also covers the list of its tables.
    async fn open_publication(&mut self, name: &str) -> Result<Publication> {
        let mut claimed = None;
        loop {
            let mut found =
                Publication::clone(self.catalog().publication_named(self.database, name)?);
            self.check_owner(found.owner, "publication", name)?;
            if claimed.replace(found.oid) == Some(found.oid) {
                found.schemas.retain(|it| self.catalog().schema(it.schema).is_some());
                return Ok(found);
            }
            self.transaction.claim(&[Claim::Definition(found.oid)]).await?;
        }
    }

    async fn reserve_publication(&mut self, name: &str) -> Result<()> {
        self.rights().require(self.database, Privileges::CREATE)?;
        self.transaction.claim(&[Claim::NameIn(self.database, name)]).await?;
        match self.catalog().publication_named(self.database, name) {
            Ok(_) => Err(error!(DUPLICATE_OBJECT, "publication \"{name}\" already exists")),
            Err(_) => Ok(()),
        }
    }

    async fn give_publication(&mut self, it: &mut Publication, owner: &RoleName) -> Result<()> {
        let owner = self.new_owner(owner).await?;
        if !self.is_superuser() && owner.oid != it.owner {
            self.catalog()
                .rights(owner.oid, it.database)
                .require(it.database, Privileges::CREATE)?;
            if !owner.is_superuser && (it.has_all_tables || !it.schemas.is_empty()) {
                self.require_superuser("own a publication of all tables, or of schemas")?;
            }
        }
        it.owner = owner.oid;
        Ok(())
    }

    async fn publish(&mut self, it: &mut Publication, objects: &PublishedObjects) -> Result<()> {
        for schema in self.published_schemas(objects)? {
            self.require_superuser("add or set schemas")?;
            let name = &schema.name;
            if schema.database.is_none() || schema.is_temporary() {
                return Err(error!(
                    INVALID_PARAMETER_VALUE,
                    "cannot add schema \"{name}\" to publication"
                ));
            }
            if it.has_schema(schema.oid) {
                return Err(error!(
                    DUPLICATE_OBJECT,
                    "schema \"{name}\" is already member of publication \"{}\"", it.name
                ));
            }
            let oid = self.transaction.new_oid().await?;
            it.schemas.push(PublishedSchema { oid, schema: schema.oid });
        }
        Box::pin(self.list_tables(it, &objects.tables)).await?;
        let catalog = self.catalog();
        let mut listings =
            catalog.users_of(it.oid).filter_map(|user| catalog.table(user.oid())?.listing(it.oid));
        if !it.schemas.is_empty() && listings.any(|listing| !listing.columns.is_empty()) {
            return Err(error!(
                INVALID_PARAMETER_VALUE,
                "publication \"{}\" cannot have both schemas and column lists", it.name
            ));
        }
        Ok(())
    }

    async fn withdraw(&mut self, it: &mut Publication, objects: &PublishedObjects) -> Result<()> {
        for schema in self.published_schemas(objects)? {
            if !it.has_schema(schema.oid) {
                return Err(error!(
                    UNDEFINED_OBJECT,
                    "tables from schema \"{}\" are not part of the publication", schema.name
                ));
            }
            it.schemas.retain(|other| other.schema != schema.oid);
        }
        for table in &objects.tables {
            if table.filter.is_some() || !table.columns.is_empty() {
                return Err(error!(
                    SYNTAX_ERROR,
                    "cannot use a column list or a WHERE clause when removing a table from a publication"
                ));
            }
            let oid = self.find(&table.name)?.oid();
            if self.catalog().table(oid).and_then(|found| found.listing(it.oid)).is_none() {
                return Err(error!(
                    UNDEFINED_OBJECT,
                    "relation \"{}\" is not part of the publication", table.name.name
                ));
            }
            self.unlist(it.oid, oid).await?;
        }
        Ok(())
    }

    fn published_schemas(&self, objects: &PublishedObjects) -> Result<Vec<Arc<Schema>>> {
        let find = |name: &Option<String>| match name {
            Some(name) => self.find_schema(name),
            None => {
                (self.path().schemas.first().and_then(|it| self.catalog().schema(*it)).cloned())
                    .ok_or_else(|| error!(INVALID_SCHEMA_NAME, "no schema has been selected"))
            }
        };
        let mut schemas = objects.schemas.iter().map(find).collect::<Result<Vec<_>>>()?;
        schemas.sort_by_key(|it| it.oid);
        schemas.dedup();
        Ok(schemas)
    }

    fn require_superuser(&self, action: &str) -> Result<()> {
        let refusal = || error!(INSUFFICIENT_PRIVILEGE, "must be superuser to {action}");
        self.is_superuser().then_some(()).ok_or_else(refusal)
    }
}

fn set_parameters(publication: &mut Publication, parameters: &[Parameter]) -> Result<()> {
    for (place, Parameter { name, value }) in parameters.iter().enumerate() {
        if parameters[..place].iter().any(|earlier| earlier.name == *name) {
            return Err(error!(SYNTAX_ERROR, "conflicting or redundant options"));
        }
        let invalid = || {
            error!(SYNTAX_ERROR, "invalid value for publication parameter \"{name}\": \"{value}\"")
        };
        match (&**name, &*value.to_ascii_lowercase()) {
            ("publish", _) => {
                let words = split_identifiers(value, ',').ok_or_else(invalid)?;
                if !words.iter().all(|word| Operation::ALL.iter().any(|it| it.name() == word)) {
                    return Err(invalid().with_hint("List insert, update, delete or truncate."));
                }
                let is_named = |it: &Operation| words.iter().any(|word| word == it.name());
                publication.operations = Operation::ALL.into_iter().filter(is_named).collect();
            }
            ("publish_via_partition_root", _) => {
                publication.is_via_root = parse_bool(value).ok_or_else(invalid)?;
            }
            ("publish_generated_columns", word @ ("none" | "stored")) => {
                publication.has_generated_columns = word == "stored";
            }
            ("publish_generated_columns", _) => return Err(invalid()),
            _ => {
                return Err(error!(SYNTAX_ERROR, "unrecognized publication parameter: \"{name}\""));
            }
        }
    }
    Ok(())
}
