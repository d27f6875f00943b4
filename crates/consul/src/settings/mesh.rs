//! The settings `default_intention_policy` and `config_entries`, and the ports of proxies. Earlier
//! releases started with any value of these, so a mistake stops no start, and denies calls.

use std::ops::RangeInclusive;

use quorate_consul_mesh::{Action, DefaultPolicy, Salvage, Salvaged};
use serde_json::Value;

use super::Settings;
use crate::endpoints::mesh::entries::check_filters;

const EXPOSED_CHECK_PORTS: RangeInclusive<u16> = 21500..=21755;

/// `None` if a bound is 0 or invalid.
pub(super) fn port_range(
    min: &Value,
    max: &Value,
    default: RangeInclusive<u16>,
) -> Option<RangeInclusive<u16>> {
    let bound = |given: &Value, default: &u16| match given {
        Value::Null => Some(*default),
        _ => u16::try_from(given.as_u64()?).ok().filter(|&port| port > 0),
    };
    Some(bound(min, default.start())?..=bound(max, default.end())?)
}

impl Settings {
    pub(crate) fn exposed_check_ports(&self) -> Option<RangeInclusive<u16>> {
        port_range(&self.expose_min_port, &self.expose_max_port, EXPOSED_CHECK_PORTS)
    }

    /// The ends of the names in DNS, with and without the datacenter.
    pub(crate) fn zones(&self) -> Vec<String> {
        let domains = [&self.domain, &self.alt_domain].into_iter().filter(|it| !it.is_empty());
        domains
            .flat_map(|domain| [domain.clone(), format!("{}.{domain}", self.datacenter)])
            .collect()
    }

    /// `None` if `default_intention_policy` is not set.
    pub(crate) fn intention_policy(&self) -> Option<DefaultPolicy> {
        let setting = &self.default_intention_policy;
        let action = if setting == "allow" { Action::Allow } else { Action::Deny };
        (!setting.is_null() && setting != "").then_some(DefaultPolicy::Configured(action))
    }

    /// The valid entries of `config_entries`.
    pub(crate) fn configured_entries(&self) -> Salvaged {
        let Salvaged { mut entries, mut losses } =
            Salvage::of_settings(&self.config_entries, &self.datacenter);
        entries.retain(|entry| {
            let Err(refusal) = check_filters(entry) else { return true };
            losses.push(format!("{} {:?} [{refusal}]", entry.kind().name(), entry.name()));
            false
        });
        Salvaged { entries, losses }
    }

    pub(super) fn warnings_of_mesh(&self) -> Vec<String> {
        let losses = self.configured_entries().losses;
        let mut warnings =
            Vec::from_iter(losses.iter().map(|loss| format!("config_entries: left out {loss}")));
        let policy = &self.default_intention_policy;
        if self.intention_policy().is_some() && policy != "allow" && policy != "deny" {
            warnings.push(format!(
                "default_intention_policy: {policy} counts as deny: use allow or deny"
            ));
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Source;

    #[test]
    fn a_resolver_with_an_impossible_filter_is_left_out() {
        let text = r#"config_entries { bootstrap { kind = "service-resolver", name = "web",
            subsets { v1 { filter = "Service.Tags == v1" } } } }"#;
        let salvaged =
            Settings::load(&[Source::Text(text.to_owned())]).unwrap().configured_entries();
        assert!(salvaged.entries.is_empty() && salvaged.losses[0].contains("is a list"));
    }

    #[test]
    fn the_entries_of_all_sources_stay_apart_and_mistakes_only_warn() {
        let sources = [
            r#"config_entries { bootstrap { kind = "proxy-defaults", name = "global" }
               bootstrap { kind = "api-gateway", name = "a" } }"#,
            r#"{"config_entries": {"bootstrap": [{"Kind": "service-intentions", "Name": "db",
               "Sources": [{"Name": "a", "Action": "deny"}, {"Name": "b", "Action": "allow"}]}]}}"#,
            "config_entries = 1, default_intention_policy = true",
        ];
        let settings = Settings::load(&sources.map(|text| Source::Text(text.to_owned()))).unwrap();
        assert_eq!(
            serde_json::to_string(&settings.configured_entries().entries).unwrap(),
            r#"[{"Name":"global"},{"Name":"db","Sources":[{"Name":"a","Action":"deny"},{"Name":"b","Action":"allow"}]}]"#
        );
        assert_eq!(settings.intention_policy(), Some(DefaultPolicy::Configured(Action::Deny)));
        assert_eq!(
            Vec::from_iter(settings.warnings()),
            [
                "config_entries: left out api-gateway \"a\"",
                "default_intention_policy: true counts as deny: use allow or deny"
            ]
        );
    }
}
