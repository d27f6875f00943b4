//! The defaults that ALTER SYSTEM gives to all sessions.
//!
//! An open session takes them between two requests, as after PostgreSQL's reload, unless its value has
//! a stronger origin. A rollback restores the older version number with the older values, so the
//! session then takes them again.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_catalog::Viewer;
use quorate_sql_parser::ddl::Ddl;
use quorate_sql_store::Store;
use quorate_sql_types::{Result, SqlError, TimeZone};

use super::{Context, Definition, Kind, MAX_STALENESS, Modes, Origin, READ_AT, Settings, Values};
use crate::identity::{names_a_role, qualified_value};
use crate::runner::Block;

/// Checks a setting of sessions in ALTER SYSTEM, and spells it as SHOW does. `None` leaves the
/// statement as it is.
pub(crate) fn checked_system_setting(
    settings: &Settings,
    viewer: Viewer<'_>,
    name: &str,
    value: Option<&str>,
) -> Result<Option<Ddl>> {
    let known = Definition::find(name);
    if !viewer.access().rights().is_superuser() || known.and_then(Definition::of_cluster).is_some()
    {
        return Ok(None);
    }
    known.map(Definition::admit_as_system_default).transpose()?;
    let name = known.map_or(name, |known| known.name);
    let qualified = qualified_value(viewer.sql_text(), name, value)?;
    let value = qualified.as_deref().or(value);
    let mut trial = Values::new(settings.initial.identity.clone(), []);
    trial.set(name, value.unwrap_or(default_of(name)), Origin::System)?;
    let value = value.and(trial.get(name)).map(Into::into);
    Ok(Some(Ddl::AlterSystem { setting: Some(name.into()), value }))
}

impl Settings {
    /// The first step of a login. Without it, the session never follows ALTER SYSTEM.
    pub(crate) fn adopt_system(&mut self, store: &Store) {
        self.load_system(store, None, |_| true);
    }

    #[inline]
    pub(crate) fn follow_system(&mut self, store: &Store, block: Option<&Block>) {
        if self.system_version.is_some_and(|own| own != store.settings_version()) {
            self.load_system(store, block, reaches_open_sessions);
        }
    }

    #[cold]
    fn load_system(&mut self, store: &Store, block: Option<&Block>, applies: fn(&str) -> bool) {
        // The version comes first, so that the catalog is at least as new.
        self.system_version = Some(store.settings_version());
        let catalog = store.catalog();
        let renewed =
            |values: &Values| Arc::new(values.with_system(&catalog.settings().0, applies));
        let Self { initial, lasting, current, modes, .. } = self;
        let has_changes = !Arc::ptr_eq(lasting, initial);
        let has_local_changes = !Arc::ptr_eq(current, lasting);
        *initial = renewed(initial);
        *lasting = if has_changes { renewed(lasting) } else { Arc::clone(initial) };
        *current = if has_local_changes { renewed(current) } else { Arc::clone(lasting) };
        // An open transaction keeps its modes.
        if block.is_none() {
            *modes = current.default_modes;
        }
    }
}

impl Values {
    fn with_system(&self, stored: &BTreeMap<String, String>, applies: fn(&str) -> bool) -> Self {
        let former = self.texts.iter().filter(|(_, entry)| entry.origin == Origin::System);
        let resets = former.map(|(name, _)| (name, default_of(name), Origin::Default));
        let assignments = stored.iter().map(|(name, text)| (name, text.as_str(), Origin::System));
        let mut values = self.clone();
        for (name, text, origin) in resets.chain(assignments) {
            if applies(name) && self.origin(name) <= Origin::System {
                // This refuses the settings that only the cluster has.
                let _ = values.set(name, text, origin);
            }
        }
        // The cluster may have adopted new rules for it.
        if let Ok(zone) = TimeZone::parse(values.format.time_zone.name()) {
            values.format.time_zone = zone;
        }
        values
    }
}

impl Definition {
    fn admit_as_system_default(&self) -> Result<()> {
        let unsupported =
            || SqlError::unsupported(format_args!("ALTER SYSTEM for \"{}\"", self.name));
        match self.name {
            "max_connections" => Err(unsupported().with_hint(
                "Set quorate.connection_limit for the cluster, or --max-connections for a node.",
            )),
            // They would make all sessions read-only.
            MAX_STALENESS | READ_AT => Err(unsupported().with_hint("Set it for a role.")),
            _ if self.context == Context::Server => {
                Err(unsupported().with_detail(self.description))
            }
            name if matches!(self.kind, Kind::ReadOnly)
                || names_a_role(name)
                || Modes::default().get(name).is_some() =>
            {
                Err(self.unchangeable())
            }
            _ => Ok(()),
        }
    }
}

fn default_of(name: &str) -> &'static str {
    Definition::find(name).map_or("", |known| known.default)
}

/// A client has already encoded its next request, so its encoding must stay too.
fn reaches_open_sessions(name: &str) -> bool {
    let context = Definition::find(name).map(|known| known.context);
    name != "client_encoding" && !matches!(context, Some(Context::Login | Context::SuperuserLogin))
}
