//! The settings `default_intention_policy` and `config_entries`, and the ports of proxies.

use std::ops::RangeInclusive;

use quorate_consul_agent::SidecarSettings;
use quorate_consul_mesh::{Action, DefaultPolicy, Salvage, Salvaged};

use super::network::port;
use super::{Settings, SettingsError, invalid};
use crate::endpoints::mesh::entries::check_filters;

const SIDECAR_MIN_PORT: i32 = 21000;
const SIDECAR_MAX_PORT: i32 = 21255;
const EXPOSE_MIN_PORT: i32 = 21500;
const EXPOSE_MAX_PORT: i32 = 21755;

/// `None` if a bound turns off the choice of ports.
type PortRange = Option<RangeInclusive<u16>>;

fn port_range(name: &str, min: i32, max: i32) -> Result<PortRange, SettingsError> {
    match port(min)?.zip(port(max)?) {
        Some((min, max)) if min > max => Err(invalid(
            format!("ports.{name}_max_port"),
            format!("{max} is below {name}_min_port: use at least {min}"),
        )),
        bounds => Ok(bounds.map(|(min, max)| min..=max)),
    }
}

impl Settings {
    fn sidecar_range(&self) -> Result<PortRange, SettingsError> {
        let min = self.ports.sidecar_min_port.unwrap_or(SIDECAR_MIN_PORT);
        port_range("sidecar", min, self.ports.sidecar_max_port.unwrap_or(SIDECAR_MAX_PORT))
    }

    fn expose_range(&self) -> Result<PortRange, SettingsError> {
        let min = self.ports.expose_min_port.unwrap_or(EXPOSE_MIN_PORT);
        port_range("expose", min, self.ports.expose_max_port.unwrap_or(EXPOSE_MAX_PORT))
    }

    pub(crate) fn sidecars(&self) -> SidecarSettings {
        let ports = self.sidecar_range().expect("it was checked");
        SidecarSettings { datacenter: self.datacenter.clone(), ports }
    }

    pub(crate) fn exposed_check_ports(&self) -> PortRange {
        self.expose_range().expect("it was checked")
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
        (!setting.is_empty()).then_some(DefaultPolicy::Configured(action))
    }

    /// The entries of `config_entries`, without their unsupported parts.
    pub(crate) fn configured_entries(&self) -> Salvaged {
        Salvage::of_settings(&self.config_entries, &self.datacenter)
    }

    pub(super) fn check_mesh(&self) -> Result<(), SettingsError> {
        self.sidecar_range()?;
        self.expose_range()?;
        if !["", "allow", "deny"].contains(&&*self.default_intention_policy) {
            return Err(invalid("default_intention_policy", "expected allow or deny"));
        }
        Salvage::check_settings(&self.config_entries, &self.datacenter)
            .map_err(|error| invalid("config_entries", error))?;
        self.configured_entries().entries.iter().try_for_each(|entry| {
            check_filters(entry).map_err(|error| {
                let (kind, name) = (entry.kind().name(), entry.name());
                invalid("config_entries", format!("{error} (in {kind} {name:?})"))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Source;

    #[test]
    fn a_mistake_stops_the_start() {
        let filter = r#"config_entries { bootstrap { kind = "service-resolver", name = "web",
            subsets { v1 { filter = "Service.Tags == v1" } } } }"#;
        for (text, problem) in [
            (filter, "is a list"),
            (filter, r#"(in service-resolver "web")"#),
            ("config_entries = 1", "config_entries: expected one block"),
            (
                r#"config_entries { bootstrap { kind = "service-default", name = "a" } }"#,
                r#"invalid config entry kind: service-default (in service-default "a")"#,
            ),
            (r#"default_intention_policy = "Deny""#, "expected allow or deny"),
            ("ports { sidecar_min_port = 30000 }", "sidecar_max_port: 21255 is below"),
            ("ports { expose_max_port = 70000 }", "70000 is not a port"),
            (r#"ports { sidecar_max_port = "1" }"#, "sidecar_max_port: invalid type"),
        ] {
            let error = Settings::load(&[Source::Text(text.to_owned())]).err().expect(text);
            assert!(error.to_string().contains(problem), "{text}: {error}");
        }
    }

    #[test]
    fn the_entries_of_all_sources_stay_apart_and_unsupported_ones_only_warn() {
        let sources = [
            r#"config_entries { bootstrap { kind = "proxy-defaults", name = "global" }
               bootstrap { kind = "api-gateway", name = "a" } }"#,
            r#"{"config_entries": {"bootstrap": [{"Kind": "service-intentions", "Name": "db",
               "Sources": [{"Name": "a", "Action": "deny"}, {"Name": "b", "Action": "allow"}]}]}}"#,
        ];
        let settings = Settings::load(&sources.map(|text| Source::Text(text.to_owned()))).unwrap();
        assert_eq!(
            serde_json::to_string(&settings.configured_entries().entries).unwrap(),
            r#"[{"Name":"global"},{"Name":"db","Sources":[{"Name":"a","Action":"deny"},{"Name":"b","Action":"allow"}]}]"#
        );
        assert_eq!(
            Vec::from_iter(settings.warnings()),
            ["config_entries: left out api-gateway \"a\""]
        );
    }
}
