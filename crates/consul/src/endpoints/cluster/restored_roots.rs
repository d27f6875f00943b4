//! Keeps a restore from trusting a dropped root again. The corrections are part of the restore, so no
//! proxy sees such a root for a moment.

use quorate_consul_authority::{Authority, FormerKeys, Handover};
use quorate_consul_catalog::authorship::AUTHORITY;
use quorate_consul_catalog::formats::{json, now};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::store::{Store, document};
use quorate_registry::{Command, Row, Verb};

use crate::authority::{DOCUMENT, FORMER_KEYS, Record, find_with_former_keys};
use crate::configured_entries::rows_of;

/// What a snapshot has of the authority.
#[derive(Default)]
pub(super) struct RestoredRoots {
    record: Option<Record>,
    former: Option<FormerKeys>,
}

fn authority_of(record: Option<&Record>) -> Option<&Authority> {
    record.map(|record| &record.authority)
}

impl RestoredRoots {
    pub(super) fn note(&mut self, command: &Command) {
        let Command::Stage { rows, .. } = command else { return };
        for (_, row) in rows {
            let Row::Document(document) = row else { continue };
            match (&*document.collection, &*document.id) {
                (AUTHORITY, DOCUMENT) => self.record = Record::decode(document).ok(),
                (AUTHORITY, FORMER_KEYS) => self.former = Some(json::stored(&document.body)),
                _ => {}
            }
        }
    }

    /// The rows to stage last, and how many of them replace no row of the snapshot.
    pub(super) async fn corrections(
        &self,
        store: &Store,
        row_bytes_max: usize,
    ) -> Result<(Vec<(String, Row)>, u64), Refusal> {
        let (current, known) = store.read(find_with_former_keys).await?;
        let current = current.and_then(|current| Record::decode(&current).ok());
        let mut former = self.former.clone().unwrap_or_default();
        former.merge(known);
        let purge = |authority| former.purge(authority, now().as_second());
        let purged = self.record.clone().map(|record| record.changed(purge)).transpose()?;
        former.note(
            authority_of(current.as_ref()),
            authority_of(purged.as_ref()),
            Handover::WithoutCrossSigning,
        );
        if former == FormerKeys::default() {
            return Ok((Vec::new(), 0));
        }
        let mut operations = vec![document(Verb::Set, AUTHORITY, FORMER_KEYS.to_owned(), &former)];
        if purged != self.record {
            tracing::warn!(
                "the snapshot has roots of the mesh that were dropped; they stay untrusted"
            );
            operations.push(document(Verb::Set, AUTHORITY, DOCUMENT.to_owned(), &purged));
        }
        let rows = rows_of(operations, row_bytes_max).map_err(Refusal::failed)?;
        Ok((rows, self.former.is_none().into()))
    }
}
