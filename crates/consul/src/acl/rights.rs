//! Decides what a request may do. The rule with the exact name wins, then the longest prefix.

use quorate_registry::{Check, Service};

use super::policies::Granted;
use super::rules::{Level, Resource, Rule, parse_rules};
use crate::http::Refusal;

/// The default allows nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rights {
    /// ACLs are off.
    is_unenforced: bool,
    allows_by_default: bool,
    rules: Vec<Rule>,
}

impl Rights {
    pub(super) fn unenforced() -> Self {
        Self { is_unenforced: true, ..Self::default() }
    }

    pub(super) fn new(Granted { texts, mut rules }: Granted, allows_by_default: bool) -> Self {
        // Policies are checked before they are stored.
        rules.extend(texts.iter().flat_map(|text| parse_rules(text).unwrap_or_default()));
        Self { is_unenforced: false, allows_by_default, rules }
    }

    pub(crate) fn is_enforced(&self) -> bool {
        !self.is_unenforced
    }

    fn allows(&self, resource: Resource, name: &str, wanted: Level) -> bool {
        let applies = |rule: &&Rule| {
            let part = if rule.is_prefix { name.get(..rule.name.len()) } else { Some(name) };
            // The catalog ignores letter case, so a rule that denies a name must do so too.
            let ignores_case =
                rule.level == Level::Deny && !matches!(resource, Resource::Key | Resource::Event);
            rule.resource == resource
                && part.is_some_and(|it| {
                    it == rule.name || (ignores_case && it.eq_ignore_ascii_case(&rule.name))
                })
        };
        match self
            .rules
            .iter()
            .filter(applies)
            .max_by_key(|it| (!it.is_prefix, it.name.len(), it.level))
        {
            Some(rule) => (wanted..Level::Deny).contains(&rule.level),
            None => self.is_unenforced || (self.allows_by_default && resource != Resource::Acl),
        }
    }

    pub(crate) fn require(
        &self,
        resource: Resource,
        name: &str,
        level: Level,
    ) -> Result<(), Refusal> {
        if self.allows(resource, name, level) { Ok(()) } else { Err(denied()) }
    }

    /// Checks the right to write every key with this prefix.
    pub(crate) fn require_tree(&self, prefix: &str) -> Result<(), Refusal> {
        let of_prefixes =
            Self { rules: self.rules.iter().filter(|it| it.is_prefix).cloned().collect(), ..*self };
        of_prefixes.require(Resource::Key, prefix, Level::Write)?;
        for rule in self
            .rules
            .iter()
            .filter(|it| it.resource == Resource::Key && it.name.starts_with(prefix))
        {
            if rule.is_prefix { &of_prefixes } else { self }.require(
                Resource::Key,
                &rule.name,
                Level::Write,
            )?;
        }
        Ok(())
    }

    /// Checks the right to write a service, or without one the node.
    pub(crate) fn require_owner(&self, node: &str, service: Option<&str>) -> Result<(), Refusal> {
        match service {
            Some(service) => self.require(Resource::Service, service, Level::Write),
            None => self.require(Resource::Node, node, Level::Write),
        }
    }

    pub(crate) fn reads(&self, resource: Resource, name: &str) -> bool {
        self.allows(resource, name, Level::Read)
    }

    pub(crate) fn reads_service(&self, service: &Service) -> bool {
        self.reads(Resource::Service, &service.name)
    }

    pub(crate) fn reads_check(&self, check: &Check) -> bool {
        self.reads(Resource::Node, &check.node)
            && (check.service_id.is_empty() || self.reads(Resource::Service, &check.service_name))
    }
}

pub(super) fn denied() -> Refusal {
    Refusal::forbidden("Permission denied")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rights(texts: &[&str], allows_by_default: bool) -> Rights {
        Rights::new(
            Granted { texts: texts.iter().map(ToString::to_string).collect(), rules: Vec::new() },
            allows_by_default,
        )
    }

    #[test]
    fn the_most_specific_rule_wins_and_then_deny() {
        let first = r#"key_prefix "a" { policy = "write" } key_prefix "ab" { policy = "read" } key "abc" { policy = "write" }"#;
        let rights = rights(
            &[first, r#"key "ax" { policy = "deny" } key "ax" { policy = "write" }"#],
            false,
        );
        let level = |key| {
            [Level::Write, Level::Read]
                .into_iter()
                .find(|&it| rights.allows(Resource::Key, key, it))
        };
        let (read, write) = (Some(Level::Read), Some(Level::Write));
        assert_eq!(
            ["a", "abd", "abc", "abcd", "ax", "axe", "b", "A"].map(level),
            [write, read, write, read, None, write, None, None]
        );
        assert_eq!(
            ["", "a", "ab", "abc", "ac", "ax", "axe"].map(|it| rights.require_tree(it).is_ok()),
            [false, false, false, false, true, false, true]
        );
    }

    #[test]
    fn the_default_never_allows_acls_and_case_evades_no_denial() {
        let rights = rights(&[r#"service "db" { policy = "deny" }"#], true);
        assert!(rights.reads(Resource::Service, "web"));
        assert!(!rights.reads(Resource::Service, "DB"));
        assert!(!rights.reads(Resource::Acl, ""));
    }
}
