//! The mappings of a text search configuration.

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{MappingChange, SearchOption};
use quorate_sql_schema::SearchKind;
use quorate_sql_search::TokenType;
use quorate_sql_types::search::Mapping;
use quorate_sql_types::{Oid, Result};

use super::value_of;
use crate::Context;

/// For one type of tokens.
const DICTIONARIES_MAX: usize = 100;

impl Context<'_> {
    pub(super) async fn first_mappings(
        &mut self,
        options: &[SearchOption],
    ) -> Result<Vec<Mapping>> {
        let (mut has_parser, mut original) = (false, None);
        for option in options {
            match &*option.name {
                "parser" => has_parser = check_parser(value_of(option)?).map(|()| true)?,
                "copy" => {
                    original = Some(
                        self.find_search_object(SearchKind::Configuration, value_of(option)?)?,
                    );
                }
                other => {
                    return Err(error!(
                        SYNTAX_ERROR,
                        "text search configuration parameter \"{other}\" not recognized"
                    ));
                }
            }
        }
        let mappings = match (has_parser, original) {
            (true, Some(_)) => {
                return Err(error!(SYNTAX_ERROR, "cannot specify both PARSER and COPY options"));
            }
            (false, None) => {
                return Err(error!(INVALID_OBJECT_DEFINITION, "text search parser is required"));
            }
            (true, None) => Vec::new(),
            (false, Some(original)) => self.catalog().mappings_of(original),
        };
        for mapping in &mappings {
            for dictionary in &mapping.dictionaries {
                self.keep_search_object(*dictionary).await?;
            }
        }
        Ok(mappings)
    }

    pub(super) async fn change_mappings(
        &mut self,
        mappings: &mut Vec<Mapping>,
        aliases: &[String],
        change: &MappingChange,
    ) -> Result<()> {
        let token_types = token_types(aliases)?;
        let named = match change {
            MappingChange::Add(names) | MappingChange::Set(names) => {
                self.use_dictionaries(names).await?
            }
            MappingChange::Replace(names) => self.use_dictionaries(&names[..]).await?,
            MappingChange::Drop { .. } => Vec::new(),
        };
        for ty in token_types {
            let (alias, token_type) = (ty.alias(), ty.number());
            let former = mappings.extract_if(.., |mapping| mapping.token_type == token_type).next();
            match (change, former) {
                (MappingChange::Add(_), Some(_)) => {
                    return Err(error!(
                        UNIQUE_VIOLATION,
                        "mapping for token type \"{alias}\" already exists"
                    ));
                }
                (MappingChange::Add(_) | MappingChange::Set(_), _) => {
                    mappings.push(Mapping { token_type, dictionaries: named.clone() });
                }
                (MappingChange::Replace(_), Some(mut mapping)) => {
                    mapping
                        .dictionaries
                        .iter_mut()
                        .filter(|oid| **oid == named[0])
                        .for_each(|oid| *oid = named[1]);
                    mappings.push(mapping);
                }
                (MappingChange::Drop { if_exists }, None) => {
                    let missing = error!(
                        UNDEFINED_OBJECT,
                        "mapping for token type \"{alias}\" does not exist"
                    );
                    if !if_exists {
                        return Err(missing);
                    }
                    self.skip(missing)?;
                }
                (MappingChange::Replace(_), None) | (MappingChange::Drop { .. }, Some(_)) => {}
            }
        }
        Ok(())
    }

    async fn use_dictionaries(&mut self, names: &[QualifiedName]) -> Result<Vec<Oid>> {
        if names.len() > DICTIONARIES_MAX {
            return Err(error!(
                PROGRAM_LIMIT_EXCEEDED,
                "a mapping can have at most {DICTIONARIES_MAX} dictionaries"
            ));
        }
        let mut found = Vec::new();
        for name in names {
            let oid = self.find_search_object(SearchKind::Dictionary, name)?;
            self.keep_search_object(oid).await?;
            found.push(oid);
        }
        Ok(found)
    }
}

fn check_parser(name: &QualifiedName) -> Result<()> {
    match (name.schema.as_deref(), &*name.name) {
        (None | Some("pg_catalog"), "default") => Ok(()),
        _ => Err(error!(UNDEFINED_OBJECT, "text search parser \"{name}\" does not exist")),
    }
}

/// Each only once. An empty list stands for all.
fn token_types(aliases: &[String]) -> Result<Vec<TokenType>> {
    let mut types = Vec::new();
    for alias in aliases {
        let found = TokenType::ALL.iter().find(|ty| ty.alias() == alias);
        let ty = found.ok_or_else(|| {
            error!(INVALID_PARAMETER_VALUE, "token type \"{alias}\" does not exist")
        })?;
        if !types.contains(ty) {
            types.push(*ty);
        }
    }
    Ok(if types.is_empty() { TokenType::ALL.to_vec() } else { types })
}
