//! The settings of a session. Their changes are part of its transaction.

mod definitions;
mod identity;
mod origin;
mod overrides;
mod planning;
mod postgres;
mod shown;
mod system;
mod units;
mod values;

use std::sync::Arc;

pub(crate) use definitions::{
    Context, DEFINITIONS, Definition, Kind, MAX_STALENESS, READ_AT, REPORTED, SERVER_VERSION,
    on_off,
};
use identity::Identity;
pub(crate) use origin::Origin;
pub(crate) use overrides::Overrides;
pub(crate) use planning::PlanCacheMode;
use quorate_sql_functions::SettingScope;
use quorate_sql_types::{Result, SqlError, SqlState};
pub(crate) use shown::ShownSettings;
pub(crate) use system::checked_system_setting;
pub(crate) use units::six_digits;
use values::unrecognized;
pub(crate) use values::{Modes, Values};

/// Cheap to clone, which is how a transaction or savepoint remembers them.
#[derive(Clone)]
pub(crate) struct Settings {
    /// What RESET returns to.
    pub(crate) initial: Arc<Values>,
    /// Without SET LOCAL.
    lasting: Arc<Values>,
    pub(crate) current: Arc<Values>,
    pub(crate) modes: Modes,
    /// A query has fixed the isolation level.
    pub(crate) are_modes_fixed: bool,
    /// The level cannot change then either, because a rollback could not restore it.
    pub(crate) is_in_savepoint: bool,
    /// The state of ALTER SYSTEM that the values include.
    system_version: Option<u64>,
}

impl Settings {
    pub(crate) fn new(initial: Values) -> Self {
        let (modes, initial) = (initial.default_modes, Arc::new(initial));
        let (lasting, current) = (Arc::clone(&initial), Arc::clone(&initial));
        Self {
            initial,
            lasting,
            current,
            modes,
            are_modes_fixed: false,
            is_in_savepoint: false,
            system_version: None,
        }
    }

    pub(crate) fn get(&self, name: &str) -> Result<&str> {
        let mode = Definition::find(name).and_then(|known| self.modes.get(known.name));
        mode.or_else(|| self.current.get(name)).ok_or_else(|| unrecognized(name))
    }

    /// The memory of the values that it does not share with an earlier state.
    pub(crate) fn bytes_beyond(&self, earlier: &Self) -> usize {
        let pairs = [(&self.current, &earlier.current), (&self.lasting, &earlier.lasting)];
        let changed = pairs.into_iter().filter(|(values, before)| !Arc::ptr_eq(values, before));
        changed.map(|(values, _)| values.bytes()).sum()
    }

    /// `None` resets.
    pub(crate) fn set(
        &mut self,
        name: &str,
        text: Option<&str>,
        scope: SettingScope,
    ) -> Result<()> {
        if let Some(mode) =
            Definition::find(name).filter(|known| self.modes.get(known.name).is_some())
        {
            let text = text.ok_or_else(|| SqlError::unsupported(format_args!("RESET {name}")))?;
            return self.set_mode(mode, text);
        }
        let origin = if text.is_some() { Origin::Session } else { self.initial.origin(name) };
        let text = text.or_else(|| self.initial.get(name)).unwrap_or_default();
        let has_local_changes = !Arc::ptr_eq(&self.current, &self.lasting);
        // A new allocation, so that equal pointers mean equal values.
        let changed = |values: &Values| {
            let mut values = values.clone();
            values.set(name, text, origin).map(|()| Arc::new(values))
        };
        let current = changed(&self.current)?;
        match scope {
            SettingScope::Transaction if self.lasting.get(name).is_some() => {}
            // An application's setting continues to exist.
            SettingScope::Transaction => {
                Arc::make_mut(&mut self.lasting).set(name, "", Origin::Default)?;
            }
            SettingScope::Session if has_local_changes => self.lasting = changed(&self.lasting)?,
            SettingScope::Session => self.lasting = Arc::clone(&current),
        }
        self.current = current;
        Ok(())
    }

    /// The caller has checked the rights.
    pub(crate) fn set_identity(&mut self, identity: &Identity, scope: SettingScope) {
        self.current = with_identity(&self.current, identity);
        if scope == SettingScope::Session {
            self.lasting = with_identity(&self.lasting, identity);
        }
    }

    fn set_mode(&mut self, definition: &Definition, text: &str) -> Result<()> {
        let mut modes = self.modes;
        modes.set(definition.name, &definition.normalize(text)?);
        let only_restricts = modes.is_read_only && !self.modes.is_read_only;
        // PostgreSQL refuses this one even if its value stays.
        let is_change = modes != self.modes || definition.name == "transaction_deferrable";
        if (self.are_modes_fixed || self.is_in_savepoint) && is_change && !only_restricts {
            let message = format!("{} must be set before any query or savepoint", definition.name);
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        self.modes = modes;
        Ok(())
    }

    /// As in PostgreSQL, this keeps the role.
    pub(crate) fn reset_all(&mut self) {
        self.lasting = with_identity(&self.initial, &self.lasting.identity);
        self.current = with_identity(&self.initial, &self.current.identity);
    }

    /// As in PostgreSQL, an application's new settings continue to exist, with empty values.
    pub(crate) fn roll_back_to(&mut self, earlier: &Self) {
        let undone = std::mem::replace(self, earlier.clone()).current;
        if !Arc::ptr_eq(&undone, &earlier.current) && earlier.current.lacks_names_of(&undone) {
            for values in [&mut self.current, &mut self.lasting] {
                *values = Arc::new(values.with_names_of(&undone));
            }
        }
    }

    /// Forgets what was set only for the transaction.
    pub(crate) fn end_transaction(&mut self) {
        self.current = Arc::clone(&self.lasting);
        (self.modes, self.are_modes_fixed) = (self.current.default_modes, false);
        self.is_in_savepoint = false;
    }
}

fn with_identity(values: &Values, identity: &Identity) -> Arc<Values> {
    let mut values = values.clone();
    values.identity.clone_from(identity);
    Arc::new(values)
}
