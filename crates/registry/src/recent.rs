//! Remembers which services the last commands have changed, so that a reader can keep an index of
//! its own over their details. This list is no part of the replicated state.

use std::collections::VecDeque;

use crate::names::Table;
use crate::registry::Registry;
use crate::rows::Changes;

/// A reader that is further behind must read all services again.
pub(crate) const CHANGES_MAX: usize = 1024;

/// A service that a command has added, changed or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServiceChange {
    /// The index of the command.
    pub index: u64,
    /// The name of the service's node, in lower case.
    pub node: String,
    /// The ID of the service, in lower case.
    pub id: String,
}

#[derive(Debug, Default)]
pub(crate) struct RecentServices {
    /// Ordered by index.
    changes: VecDeque<ServiceChange>,
    /// The list has every change with a higher index.
    pub(crate) complete_after: u64,
}

impl RecentServices {
    pub(crate) fn note(&mut self, index: u64, changes: &Changes) {
        for (name, _) in changes.below(Table::Services.name(&[])) {
            let mut parts = Table::Services.rest_of(name).unwrap_or_default().split('\0');
            let node = parts.next().unwrap_or_default().to_owned();
            let id = parts.next().unwrap_or_default().to_owned();
            if self.changes.len() == CHANGES_MAX
                && let Some(oldest) = self.changes.pop_front()
            {
                self.complete_after = oldest.index;
            }
            self.changes.push_back(ServiceChange { index, node, id });
        }
    }
}

impl Registry {
    /// The changes of services with a higher index, oldest first. `None` if some are forgotten: only
    /// the latest are kept, and none from before [`Registry::load`].
    pub fn service_changes_after(
        &self,
        index: u64,
    ) -> Option<impl Iterator<Item = &ServiceChange>> {
        let RecentServices { changes, complete_after } = &self.recent_services;
        if index < *complete_after {
            return None;
        }
        Some(changes.range(changes.partition_point(|change| change.index <= index)..))
    }
}
