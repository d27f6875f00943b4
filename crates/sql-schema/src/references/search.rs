//! The walk over text search configurations and dictionaries.

use quorate_sql_search::built_in::{UNACCENT_DICTIONARY, UNACCENT_TEMPLATE};
use quorate_sql_types::Oid;
use quorate_sql_types::search::{DictionarySettings, Mapping};

use super::Walk;
use crate::{DependencyKind, SearchConfiguration, SearchDictionary, UNACCENT, oids};

impl Walk<'_> {
    pub(super) fn search_configuration(&mut self, configuration: &mut SearchConfiguration) {
        let SearchConfiguration { oid, schema, owner, mappings, name: _ } = configuration;
        self.header(oid, schema, owner);
        for Mapping { dictionaries, token_type: _ } in mappings {
            dictionaries.iter_mut().for_each(|oid| self.needs_search_object(oid));
        }
    }

    pub(super) fn search_dictionary(&mut self, dictionary: &mut SearchDictionary) {
        let SearchDictionary { oid, schema, owner, settings, name: _ } = dictionary;
        let DictionarySettings { template, options: _ } = settings;
        self.header(oid, schema, owner);
        self.needs_search_object(template);
    }

    pub(super) fn needs_search_object(&mut self, oid: &mut Oid) {
        match *oid {
            UNACCENT_DICTIONARY | UNACCENT_TEMPLATE => self.needs_extension(UNACCENT),
            oids::FIRST_FREE.. => self.needs_object(oid, DependencyKind::Normal),
            _ => {}
        }
    }
}
