//! The statements within CREATE SCHEMA.

use quorate_sql_constraints::RoleGuard;
use quorate_sql_exec::RoleSwitch;
use quorate_sql_parser::ddl::Ddl;
use quorate_sql_types::{Oid, Result};

use crate::Context;

impl Context<'_> {
    /// Runs them as the schema's owner, with the schema at the front of the search path.
    pub(crate) async fn fill_schema(
        &mut self,
        schema: &str,
        owner: Oid,
        elements: &[Ddl],
    ) -> Result<()> {
        let search_path = [&[schema.to_owned()], self.search_path].concat();
        let mut inside = Context {
            transaction: &mut *self.transaction,
            host: &mut *self.host,
            notices: &mut *self.notices,
            search_path: &search_path,
            is_in_block: true,
            ..*self
        };
        for element in elements {
            let element = qualified(element.clone(), schema)?;
            crate::check_place(&element, &inside)?;
            let as_owner = RoleGuard::new(&mut inside, owner, RoleSwitch::Definer);
            crate::start(&element, &mut *as_owner.context, &mut String::new()).await?;
        }
        Ok(())
    }
}

fn qualified(mut element: Ddl, schema: &str) -> Result<Ddl> {
    let relation = match &mut element {
        Ddl::CreateSequence(new, _) => &mut new.name,
        Ddl::CreateTable(create) => &mut create.name.name,
        Ddl::CreateView(create) => &mut create.name,
        Ddl::CreateIndex(create) => &mut create.table,
        Ddl::CreateTrigger(create) => &mut create.relation,
        _ => return Ok(element),
    };
    match relation.schema.replace(schema.into()) {
        Some(other) if other != schema => Err(error!(
            INVALID_SCHEMA_DEFINITION,
            "CREATE specifies a schema ({other}) different from the one being created ({schema})"
        )),
        _ => Ok(element),
    }
}
