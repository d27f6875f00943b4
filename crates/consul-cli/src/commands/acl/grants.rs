//! The sources of the rights of a token or role, and the flags that name them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::object::Object;
use super::page::Page;
use super::policy::Policy;
use super::role::Role;
use super::templated_policy::TemplatedPolicy;
use crate::frame::{Agent, Failure, Flag, Line};

pub(super) const GRANTS: &[Flag] = &[
    Flag::value("policy-id", "ID", "a policy, by its ID or a prefix; can repeat"),
    Flag::value("policy-name", "NAME", "a policy; can repeat"),
    Flag::value("service-identity", "NAME[:DC,DC]", "the usual rights of a service; can repeat"),
    Flag::value("node-identity", "NAME:DC", "the usual rights of an agent; can repeat"),
];

#[derive(Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Grants {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) policies: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) roles: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) service_identities: Vec<ServiceIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) node_identities: Vec<NodeIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) templated_policies: Vec<TemplatedPolicy>,
}

impl Grants {
    /// Reads the flags of [`GRANTS`], with `prefix` before their names.
    pub(super) fn for_role(agent: &Agent, line: &Line, prefix: &str) -> Result<Self, Failure> {
        let values = |flag: &str| line.values(&format!("{prefix}{flag}")).into_iter();
        Ok(Self {
            policies: links::<Policy>(agent, line, prefix)?,
            service_identities: values("service-identity")
                .map(ServiceIdentity::parse)
                .collect::<Result<_, _>>()?,
            node_identities: values("node-identity")
                .map(NodeIdentity::parse)
                .collect::<Result<_, _>>()?,
            ..Self::default()
        })
    }

    /// Also reads the flags for roles.
    pub(super) fn for_token(agent: &Agent, line: &Line, prefix: &str) -> Result<Self, Failure> {
        Ok(Self {
            roles: links::<Role>(agent, line, prefix)?,
            ..Self::for_role(agent, line, prefix)?
        })
    }

    pub(super) fn add(&mut self, added: Self) {
        // The server resolves links, and drops the repeated ones.
        self.policies.extend(added.policies);
        self.roles.extend(added.roles);
        merge(&mut self.service_identities, added.service_identities, |old, new| {
            old.service_name == new.service_name
        });
        merge(&mut self.node_identities, added.node_identities, PartialEq::eq);
        merge(&mut self.templated_policies, added.templated_policies, PartialEq::eq);
    }

    pub(super) fn describe(&self, page: &mut Page) {
        page.section("Policies", &self.policies);
        page.section("Roles", &self.roles);
        page.section("Service Identities", &self.service_identities);
        page.section("Node Identities", &self.node_identities);
        page.section("Templated Policies", &self.templated_policies);
    }
}

/// Each added item replaces its earlier form, or else goes to the end.
pub(super) fn merge<T>(items: &mut Vec<T>, added: Vec<T>, is_same: fn(&T, &T) -> bool) {
    for new in added {
        match items.iter_mut().find(|old| is_same(old, &new)) {
            Some(old) => *old = new,
            None => items.push(new),
        }
    }
}

fn links<T: Object>(agent: &Agent, line: &Line, prefix: &str) -> Result<Vec<Link>, Failure> {
    let values = |field: &str| line.values(&format!("{prefix}{}-{field}", T::noun())).into_iter();
    let by_name = values("name").map(|name| Ok(Link { id: String::new(), name: name.to_owned() }));
    let by_id =
        values("id").map(|id| Ok(Link { id: T::complete_id(agent, id)?, name: String::new() }));
    by_name.chain(by_id).collect()
}

/// Refers to a policy or role.
#[derive(Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Link {
    #[serde(rename = "ID")]
    pub(super) id: String,
    name: String,
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} - {}", self.id, self.name)
    }
}

#[derive(Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ServiceIdentity {
    pub(super) service_name: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    datacenters: Vec<String>,
}

impl ServiceIdentity {
    fn parse(text: &str) -> Result<Self, Failure> {
        let (name, datacenters) = match identity_parts(text).as_deref() {
            Some(&[name]) => (name, Vec::new()),
            Some(&[name, datacenters]) => {
                (name, datacenters.split(',').map(String::from).collect())
            }
            _ => {
                return Err(Failure::new(format!(
                    "Malformed -service-identity argument: {text:?}: use NAME or NAME:DC,DC"
                )));
            }
        };
        Ok(Self { service_name: name.to_owned(), datacenters })
    }
}

impl fmt::Display for ServiceIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (Datacenters: {})", self.service_name, listed_or_all(&self.datacenters))
    }
}

#[derive(Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NodeIdentity {
    pub(super) node_name: String,
    datacenter: String,
}

impl NodeIdentity {
    fn parse(text: &str) -> Result<Self, Failure> {
        match identity_parts(text).as_deref() {
            Some(&[name, datacenter]) => {
                Ok(Self { node_name: name.to_owned(), datacenter: datacenter.to_owned() })
            }
            _ => Err(Failure::new(format!(
                "Malformed -node-identity argument: {text:?}: use NAME:DC"
            ))),
        }
    }
}

impl fmt::Display for NodeIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (Datacenter: {})", self.node_name, self.datacenter)
    }
}

/// `None` if a part is empty.
fn identity_parts(text: &str) -> Option<Vec<&str>> {
    text.split(':').map(|part| (!part.is_empty()).then_some(part)).collect()
}

pub(super) fn listed_or_all(datacenters: &[String]) -> String {
    if datacenters.is_empty() { "all".to_owned() } else { datacenters.join(", ") }
}
