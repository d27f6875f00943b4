//! The open portals of one session. The protocol and DECLARE share their names.

use std::collections::BTreeMap;

use quorate_sql_catalog::{Sink, emit};
use quorate_sql_schema::Row;
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use super::portal::{Portal, State};

/// For each session. Each can hold a batch of rows.
const PORTALS_MAX: usize = 1000;

#[derive(Default)]
pub(crate) struct Portals {
    by_name: BTreeMap<String, Portal>,
    /// Numbers the portals, so that a rollback finds the newer ones.
    opened: u64,
    /// The cursors for which it has chosen a name.
    cursors_named: u64,
    /// False if no portal [is due](Portal::is_due) to be opened. It spares each request a search.
    may_have_due: bool,
}

/// A moment in the order in which portals were opened.
#[derive(Clone, Copy)]
pub(crate) struct PortalMark(u64);

impl Portals {
    pub(crate) fn get(&self, name: &str) -> Option<&Portal> {
        self.by_name.get(name)
    }

    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut Portal> {
        self.by_name.get_mut(name)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Portal> {
        self.by_name.values()
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.by_name.keys().cloned().collect()
    }

    /// Checks the name of a new portal, and the limit. The unnamed portal always passes.
    pub(super) fn make_room_for(&mut self, name: &str) -> Result<()> {
        if !name.is_empty() && self.by_name.contains_key(name) {
            let message = format!("cursor \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, message));
        }
        if self.by_name.len() >= PORTALS_MAX {
            self.by_name.retain(|_, portal| !matches!(portal.state, State::Finished));
        }
        if !name.is_empty() && self.by_name.len() >= PORTALS_MAX {
            let message = format!("a session can have at most {PORTALS_MAX} open cursors");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.opened += 1;
        self.opened
    }

    pub(crate) fn new_cursor_name(&mut self) -> String {
        loop {
            self.cursors_named += 1;
            let name = format!("<unnamed portal {}>", self.cursors_named);
            if !self.by_name.contains_key(&name) {
                return name;
            }
        }
    }

    /// Replaces any portal of this name.
    pub(super) fn insert(&mut self, name: String, portal: Portal) -> &mut Portal {
        self.by_name.entry(name).insert_entry(portal).into_mut()
    }

    /// The same after Bind.
    pub(super) fn insert_bound(&mut self, name: String, portal: Portal) {
        self.may_have_due |= portal.is_due();
        self.insert(name, portal);
    }

    #[inline]
    pub(crate) fn may_have_due(&self) -> bool {
        self.may_have_due
    }

    /// The name of a portal that is due to be opened, other than the spared one.
    pub(super) fn first_due(&mut self, spared: Option<&str>) -> Option<String> {
        let mut due = self.by_name.iter().filter(|(_, portal)| portal.is_due()).peekable();
        self.may_have_due = due.peek().is_some();
        due.find(|(name, _)| Some(name.as_str()) != spared).map(|(name, _)| name.clone())
    }

    pub(super) fn insert_unless_taken(&mut self, name: String, portal: Portal) {
        self.by_name.entry(name).or_insert(portal);
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Portal> {
        self.by_name.remove(name)
    }

    pub(super) fn take_first(
        &mut self,
        test: impl Fn(&Portal) -> bool,
    ) -> Option<(String, Portal)> {
        self.by_name.extract_if(.., |_, portal| test(portal)).next()
    }

    pub(super) fn clear(&mut self) {
        self.by_name.clear();
    }

    pub(crate) fn mark(&self) -> PortalMark {
        PortalMark(self.opened)
    }

    pub(crate) fn close_since(&mut self, PortalMark(opened): PortalMark) {
        self.by_name.retain(|_, portal| portal.number <= opened);
    }

    /// Precedes a commit, which only held cursors survive.
    pub(super) fn keep_only_held(&mut self) {
        self.by_name.retain(|_, portal| portal.is_held);
        self.by_name.values_mut().for_each(Portal::outlast);
    }

    /// Removes the cursors of running loops, so that a procedure can end its transaction without them.
    pub(super) fn take_pinned(&mut self) -> Vec<(String, Portal)> {
        self.by_name.extract_if(.., |_, portal| portal.is_pinned).collect()
    }

    /// Lets those cursors join the new transaction, so that its failure closes them.
    pub(super) fn restore_pinned(&mut self, pinned: Vec<(String, Portal)>) {
        for (name, mut portal) in pinned {
            portal.outlast();
            portal.number = self.next_number();
            self.by_name.insert(name, portal);
        }
    }

    /// The rows of `pg_cursors`.
    pub(crate) fn rows(&self, mut out: Sink<'_>) -> Vec<Row> {
        for (name, portal) in &self.by_name {
            emit!(
                out,
                name = name,
                statement = portal.text.as_ref().map_or("", |text| text.as_str()),
                is_holdable = portal.is_held,
                is_binary = portal.is_binary,
                is_scrollable = portal.position.can_scroll(),
                creation_time = Value::TimestampTz(portal.created),
            );
        }
        out.finish()
    }
}
