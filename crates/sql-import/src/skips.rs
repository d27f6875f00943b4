//! The objects that the user leaves out.

use std::cell::RefCell;
use std::collections::BTreeSet;

use crate::quote::{list, literal};
use crate::table::LABEL;
use crate::{Import, ImportError, Result, dump};

/// Something that the import can only leave out.
pub(crate) struct Omission {
    /// Its name for `--skip`.
    pub(crate) label: String,
    pub(crate) reason: &'static str,
}

/// The labels of the skipped objects. `--skip` names the first, and their parts are added later.
pub(crate) struct Skips(RefCell<BTreeSet<String>>);

impl Skips {
    pub(crate) fn new(labels: &[String]) -> Self {
        Self(RefCell::new(labels.iter().map(|label| dump::as_label(label)).collect()))
    }

    /// Whether this object is left out, or the object of this comment.
    pub(crate) fn has(&self, label: &str) -> bool {
        let (labels, label) = (self.0.borrow(), dump::as_label(label));
        labels.contains(&label)
            || label.strip_prefix("COMMENT ").is_some_and(|object| labels.contains(object))
    }

    /// Fails with this problem, unless the user has named all omissions.
    pub(crate) fn require(
        &self,
        omissions: impl IntoIterator<Item = Omission>,
        problem: &str,
    ) -> Result<()> {
        let open = omissions.into_iter().filter(|omission| !self.has(&omission.label));
        let lines = String::from_iter(
            open.map(|Omission { label, reason }| format!("\n  {label}: {reason}")),
        );
        if lines.is_empty() {
            return Ok(());
        }
        Err(ImportError::Refused(format!(
            "{problem}{lines}\nTo accept that, add --skip with each name, as in --skip 'KIND name'"
        )))
    }

    pub(crate) fn extend(&self, labels: impl IntoIterator<Item = String>) {
        self.0.borrow_mut().extend(labels);
    }

    /// Leaves out all that belongs to a skipped table, such as its partitions, indexes and grants.
    pub(crate) async fn add_parts(&self, import: &Import<'_>) -> Result<()> {
        let labels = self.0.borrow().clone();
        let tables = labels.iter().filter(|label| label.starts_with("TABLE "));
        let tables = list(tables.map(|label| literal(label)));
        if tables.is_empty() {
            return Ok(());
        }
        let sql = format!(
            "SELECT DISTINCT coalesce(relid, c.oid::regclass) FROM pg_class c \
             JOIN pg_namespace n ON n.oid = relnamespace LEFT JOIN pg_partition_tree(c.oid) ON true \
             WHERE relkind IN ('r', 'p') AND {LABEL} IN ({tables})"
        );
        let names = import.source.open().await?.column(&sql).await?;
        if names.is_empty() {
            return Ok(());
        }
        match dump::of_tables(import, &names).await {
            Ok(parts) => self.extend(parts.into_iter().map(|part| part.label)),
            // The dump of the whole schema reports this.
            Err(ImportError::Dump(_) | ImportError::Refused(_)) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
