//! Runs a statement once without any effect, so that the real run gets all its locks at once.

use quorate_sql_parser::ddl::{Action, Ddl, ObjectKind};
use quorate_sql_store::Needs;
use quorate_sql_types::Result;

use crate::Context;

impl Context<'_> {
    /// Begins the statement in its transaction, with the locks that it will need if all are free.
    pub(crate) async fn begin(&mut self, ddl: &Ddl) -> Result<()> {
        let (rehearsed, needs) = (self.catalog().version(), self.rehearse(ddl).await);
        let early = match &needs {
            Some(needs) => self.transaction.lock_early(needs).await?,
            None => None,
        };
        self.transaction.begin_ddl().await?;
        let Some(early) = early else { return Ok(()) };
        // With a newer catalog, a name may stand for another object, or the user may have lost a right.
        let is_outdated =
            self.catalog().version() != rehearsed && self.rehearse(ddl).await != needs;
        if is_outdated || !early.count_for(self.transaction) {
            self.transaction.give_back(early);
        }
        Ok(())
    }

    /// Drops notices and errors. Only the real run, under its locks, can report them.
    async fn rehearse(&mut self, ddl: &Ddl) -> Option<Box<Needs>> {
        if !can_rehearse(ddl) {
            return None;
        }
        let mut scratch = self.transaction.begin_rehearsal()?;
        let mut context = Context {
            transaction: &mut scratch,
            host: &mut *self.host,
            notices: &mut Vec::new(),
            ..*self
        };
        crate::start(ddl, &mut context, &mut String::new()).await.ok()?;
        scratch.into_needs()
    }
}

/// Apart from their work on rows, these statements change only the catalog, and call no routine.
fn can_rehearse(ddl: &Ddl) -> bool {
    match ddl {
        // The bound of a partition is an expression.
        Ddl::CreateTable(create) => create.partition_of.is_none(),
        Ddl::CreateIndex(create) => !create.is_concurrent,
        Ddl::AlterRelation(alter) => alter.actions.iter().all(can_rehearse_action),
        Ddl::Drop(drop) => {
            use ObjectKind::{Index, Schema, Sequence, Table, View};
            !drop.is_concurrent && matches!(drop.kind, Table | Index | View | Sequence | Schema)
        }
        Ddl::CreateView(_)
        | Ddl::CreateSequence(..)
        | Ddl::CreateEnum(..)
        | Ddl::CreateComposite(..)
        | Ddl::CreateTrigger(_) => true,
        _ => false,
    }
}

fn can_rehearse_action(action: &Action) -> bool {
    matches!(
        action,
        Action::AddColumn(_)
            | Action::AddConstraint(_)
            | Action::DropColumn(_)
            | Action::DropConstraint(_)
            | Action::DropNotNull(_)
            | Action::SetSource(..)
            | Action::SetType(_)
            | Action::SetOwner(_)
            | Action::SetSchema(_)
            | Action::Rename(_)
            | Action::RenameColumn(_)
            | Action::RenameConstraint(_)
    )
}
