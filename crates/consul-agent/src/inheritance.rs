//! Takes over what clients have registered at Consul's agent, from its data directory. Otherwise a
//! move would drop their services, and send traffic to a host that is in maintenance.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use quorate_consul_catalog::definitions::{CheckDefinition, Scripts, ServiceDefinition};
use quorate_consul_catalog::formats::json;
use quorate_consul_catalog::refusal::Refusal;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::agent::has_file;
use crate::files::{self, StateError, disk_error};
use crate::registrations::Registrations;

/// Adds Consul's services and checks to those of the configuration, which win. Has no effect once the
/// agent has a file of its own, which then contains them. Blocks, and writes nothing.
///
/// # Errors
/// A file cannot be read, or a check of the node or of a configured service is unusable. Another
/// file with unusable content is skipped with a warning.
pub fn inherit(
    directory: &Path,
    all: &mut Registrations,
    scripts: Scripts,
) -> Result<(), StateError> {
    if has_file(directory) {
        return Ok(());
    }
    for file in files_in(&directory.join("services"))? {
        if let Err(error) = add_service(all, &read(&file)?) {
            tracing::warn!(file = %file.display(), %error, "skipped a service of Consul's agent");
        }
    }
    for file in files_in(&directory.join("checks"))? {
        let mut stored = read(&file)?;
        let state = directory.join("checks/state").join(file.file_name().unwrap_or_default());
        keep_last_report(&mut stored, &read(&state)?);
        if let Err(error) = add_check(all, &stored, scripts) {
            // Without the check, the service would look healthier than it is.
            let service = text(&stored["Check"]["ServiceID"]);
            let has_owner = service.is_empty() || all.configured.services.contains(&service);
            // Consul did not run the check of a torn file either.
            if has_owner && stored.is_object() {
                return Err(StateError::UnusableCheck { path: file, cause: error.text });
            }
            all.remove_service(&service);
            tracing::warn!(
                file = %file.display(), service, %error,
                "skipped a check of Consul's agent, and its service"
            );
        }
    }
    Ok(())
}

/// Consul stores the last report of a TTL check apart, and starts with it until it expires.
fn keep_last_report(check: &mut Value, state: &Value) {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    if state["Expires"].as_u64() > Some(now) && check["ChkType"].is_object() {
        check["ChkType"]["Status"] = state["Status"].clone();
    }
}

/// Consul names each file after a hash of its ID. Other names are folders or unfinished files.
fn files_in(folder: &Path) -> Result<Vec<PathBuf>, StateError> {
    if !folder.is_dir() {
        return Ok(Vec::new());
    }
    let entries: io::Result<Vec<_>> = fs::read_dir(folder).and_then(Iterator::collect);
    let entries = entries.map_err(disk_error(folder))?.into_iter();
    let is_hash =
        |it: &fs::DirEntry| it.file_name().as_encoded_bytes().iter().all(u8::is_ascii_hexdigit);
    Ok(entries.filter(is_hash).map(|entry| entry.path()).collect())
}

fn read(file: &Path) -> Result<Value, StateError> {
    Ok(json::stored(&files::read(file)?.unwrap_or_default()))
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn decode<T: DeserializeOwned>(value: &Value) -> Result<T, Refusal> {
    json::decode(value.clone()).map(|(decoded, _unknown)| decoded).map_err(Refusal::bad)
}

fn add_service(all: &mut Registrations, stored: &Value) -> Result<(), Refusal> {
    let mut service: ServiceDefinition = decode(&stored["Service"])?;
    service.name = text(&stored["Service"]["Service"]);
    service.token = text(&stored["Token"]);
    if all.services.contains_key(&service.id) {
        return Ok(());
    }
    if stored["LocallyRegisteredAsSidecar"] == true {
        return all.add_sidecar(service, Scripts::Refused).map(drop);
    }
    all.add_service(service, Scripts::Refused).map(drop)
}

/// `Check` names the check, and `ChkType` says how it runs. Maintenance has only the first.
fn add_check(all: &mut Registrations, stored: &Value, scripts: Scripts) -> Result<(), Refusal> {
    let (named, kind) = (&stored["Check"], &stored["ChkType"]);
    let is_maintenance = named["Type"] == "maintenance";
    let mut check = if is_maintenance { CheckDefinition::default() } else { decode(kind)? };
    check.check_id = text(&named["CheckID"]);
    check.name = text(&named["Name"]);
    check.notes = text(&named["Notes"]);
    check.service_id = text(&named["ServiceID"]);
    check.token = text(&stored["Token"]);
    if all.checks.contains_key(&check.check_id) {
        Ok(())
    } else if is_maintenance {
        all.insert_checks(vec![check])
    } else {
        all.add_check(check, scripts).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shortened from the files of Consul 1.8.7.
    const FILES: [(&str, &str); 7] = [
        (
            "services/0a",
            r#"{"Token":"t","Service":{"ID":"api","Service":"web","Tags":null,"Port":1,"Proxy":{"Expose":{}},"CreateIndex":0}}"#,
        ),
        ("services/0b", r#"{"Service":{"ID":"job","Service":"job"}}"#),
        ("services/0c", r#"{"Service":{"ID":"torn"#),
        ("services/0d-1.tmp", r#"{"Service":{"ID":"unfinished","Service":"web"}}"#),
        (
            "checks/0a",
            r#"{"Check":{"CheckID":"up","Name":"n","ServiceID":"api","Type":"tcp"},"ChkType":{"CheckID":"","Header":null,"TCP":"127.0.0.1:1","Interval":10000000000,"TTL":0,"ProxyHTTP":""}}"#,
        ),
        (
            "checks/0b",
            r#"{"Check":{"CheckID":"run","Name":"n","ServiceID":"job"},"ChkType":{"ScriptArgs":["true"],"Interval":1000000000}}"#,
        ),
        (
            "checks/0c",
            r#"{"Check":{"CheckID":"_node_maintenance","Name":"n","Notes":"disk","Type":"maintenance"},"ChkType":null}"#,
        ),
    ];

    #[test]
    fn usable_registrations_are_taken_until_the_agent_has_its_own() {
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in FILES {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        let inherited = |scripts| {
            let mut all = Registrations::default();
            inherit(directory.path(), &mut all, scripts).unwrap();
            all
        };
        let all = inherited(Scripts::Refused);
        assert_eq!(Vec::from_iter(all.services.keys()), ["api"]);
        assert_eq!((&*all.services["api"].name, &*all.services["api"].token), ("web", "t"));
        assert_eq!(Vec::from_iter(all.checks.keys()), ["_node_maintenance", "up"]);
        assert_eq!(all.checks["up"].interval.0.as_secs(), 10);
        assert_eq!(inherited(Scripts::Allowed).count(), 5);

        files::store(&directory.path().join("consul-agent"), &Registrations::default()).unwrap();
        assert_eq!(inherited(Scripts::Allowed).count(), 0);
    }

    #[test]
    fn an_unusable_check_whose_owner_stays_stops_the_start() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("checks")).unwrap();
        let (_, script) = FILES[5];
        let of_node = script.replace("job", "");
        for (content, starts) in [(script, false), (&*of_node, false), (&script[..9], true)] {
            fs::write(directory.path().join("checks/0b"), content).unwrap();
            let mut all = Registrations::default();
            all.configured.services.insert("job".to_owned());
            let inherited = inherit(directory.path(), &mut all, Scripts::Refused);
            assert_eq!(inherited.is_ok(), starts, "{content}");
        }
    }

    #[test]
    fn a_ttl_check_keeps_a_report_that_has_not_expired() {
        let directory = tempfile::tempdir().unwrap();
        let checks = directory.path().join("checks");
        fs::create_dir_all(checks.join("state")).unwrap();
        let check = r#"{"Check":{"CheckID":"c","Name":"n"},"ChkType":{"TTL":1000000000}}"#;
        fs::write(checks.join("0a"), check).unwrap();
        for (expires, status) in [(u32::MAX, "passing"), (1, "")] {
            let state = format!(r#"{{"CheckID":"c","Status":"passing","Expires":{expires}}}"#);
            fs::write(checks.join("state/0a"), state).unwrap();
            let mut all = Registrations::default();
            inherit(directory.path(), &mut all, Scripts::Refused).unwrap();
            assert_eq!(all.checks["c"].status, status);
        }
    }
}
