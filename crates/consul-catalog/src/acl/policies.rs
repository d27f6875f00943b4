//! Policies and roles, and what tokens and roles grant.

use std::collections::{BTreeMap, BTreeSet};

use quorate_registry::{Document, Indexed, Operation, Registry, Stored, Verb};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::directory::Directory;
use super::plain_form::plain_form;
use super::rules::{Level, Resource, Rule};
use super::templates::{Template, TemplatedPolicy};
use super::{COLLECTION, MANAGEMENT, READ_ONLY, document_id, load, stamped};
use crate::definitions::sidecar_of;
use crate::formats::json;
use crate::limits::check_count;
use crate::refusal::Refusal;
use crate::store::document;

/// Policies, roles and identities of one token or role.
const GRANTS_MAX: usize = 512;
/// Roles among these.
const ROLES_MAX: usize = 64;
/// A stored token or role. Every request with the token decodes them while commands wait.
const HOLDER_BYTES_MAX: usize = 128 << 10;
/// All policies of a token, with those of its roles. Every request with the token parses them.
const POLICY_BYTES_MAX: usize = 4 << 20;
const MANAGEMENT_RULES: &str = r#"acl = "write"
operator = "write"
agent_prefix "" { policy = "write" }
event_prefix "" { policy = "write" }
key_prefix "" { policy = "write" }
node_prefix "" { policy = "write" }
service_prefix "" { policy = "write" }
session_prefix "" { policy = "write" }
"#;
/// The stored text of the management policy dates from before the mesh.
const MANAGEMENT_OF_MESH: &str =
    r#"mesh = "write" service_prefix "" { policy = "write", intentions = "write" }"#;

/// A reference to a policy or role, by ID or else by name.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Link {
    /// Empty for a reference by name.
    #[serde(rename = "ID")]
    pub id: String,
    /// Ignored if there is an ID.
    pub name: String,
}

/// The rights that a service usually needs.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ServiceIdentity {
    pub(crate) service_name: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    datacenters: Vec<String>,
}

/// The rights that a node usually needs.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct NodeIdentity {
    node_name: String,
    datacenter: String,
}

/// The sources of the rights of a token or role.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Grants {
    /// Its own policies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Link>,
    /// Roles, whose policies and identities count too.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) service_identities: Vec<ServiceIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) node_identities: Vec<NodeIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) templated_policies: Vec<TemplatedPolicy>,
}

/// One source of rights, by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grant {
    Policy(String),
    Role(String),
    /// The identity of a service.
    Service(String),
    /// The identity of a node.
    Node(String),
    /// A templated policy.
    Template {
        /// The name of the template.
        name: String,
        /// Its variable, if it has one.
        variable: Option<String>,
    },
}

/// The rules of policies, still as text, and those of identities.
#[derive(Clone, Default, Deserialize, Serialize)]
pub struct Granted {
    /// In HCL or JSON.
    pub texts: Vec<String>,
    pub(crate) rules: Vec<Rule>,
}

impl Granted {
    /// The rights of the recovery token of the agent on this node.
    pub fn for_recovery(node: &str) -> Self {
        let rules = vec![
            Rule::exact(Resource::Agent, node, Level::Write),
            Rule::all(Resource::Node, Level::Read),
        ];
        Self { texts: Vec::new(), rules }
    }
}

/// The stored policies of a token, each once, and the rules of its identities.
#[derive(Default)]
pub struct Sources {
    policies: BTreeMap<String, Stored<Document>>,
    rules: Vec<Rule>,
}

impl Sources {
    /// The size of the policies. Fails if they are too large to parse for each request.
    pub fn bytes(&self) -> Result<usize, Refusal> {
        let bytes = self.policies.values().map(|policy| policy.body.len()).sum();
        if bytes <= POLICY_BYTES_MAX {
            return Ok(bytes);
        }
        Err(Refusal::forbidden(format!(
            "Permission denied: the policies of this token have {bytes} bytes (limit: {POLICY_BYTES_MAX}): \
             give it fewer"
        )))
    }

    /// The rules that apply in this datacenter.
    pub fn granted(&self, datacenter: &str) -> Granted {
        let policies = self.policies.values().map(|it| json::stored::<Policy>(&it.body));
        let texts =
            policies.filter(|it| applies_in(&it.datacenters, datacenter)).map(|it| it.rules);
        let of_mesh = self.policies.contains_key(MANAGEMENT).then(|| MANAGEMENT_OF_MESH.to_owned());
        Granted { texts: texts.chain(of_mesh).collect(), rules: self.rules.clone() }
    }
}

/// Checks the size of a token or role.
pub(crate) fn check_holder(holder: &impl Serialize) -> Result<(), Refusal> {
    check_count("bytes in a token or role", json::encode(holder).len(), HOLDER_BYTES_MAX)
}

fn applies_in(datacenters: &[String], datacenter: &str) -> bool {
    datacenters.is_empty() || datacenters.iter().any(|it| it == datacenter)
}

impl Grants {
    /// Only policies and roles.
    pub fn linking(policies: Vec<Link>, roles: Vec<Link>) -> Self {
        Self { policies, roles, ..Self::default() }
    }

    /// Leaves out the policies and roles that do not exist. `None` if nothing is left.
    pub fn existing(
        registry: &Registry,
        wanted: impl IntoIterator<Item = Grant>,
        datacenter: &str,
    ) -> Option<Self> {
        let mut grants = Self::default();
        for grant in wanted {
            match grant {
                Grant::Policy(name) => grants.policies.extend(link_to::<Policy>(registry, name)),
                Grant::Role(name) => grants.roles.extend(link_to::<Role>(registry, name)),
                Grant::Service(service_name) => {
                    let identity = ServiceIdentity { service_name, datacenters: Vec::new() };
                    grants.service_identities.push(identity);
                }
                Grant::Node(node_name) => {
                    let identity = NodeIdentity { node_name, datacenter: datacenter.to_owned() };
                    grants.node_identities.push(identity);
                }
                Grant::Template { name, variable } => {
                    grants.templated_policies.push(TemplatedPolicy::new(name, variable));
                }
            }
        }
        (grants.count() > 0).then_some(grants)
    }

    fn count(&self) -> usize {
        self.policies.len()
            + self.roles.len()
            + self.service_identities.len()
            + self.node_identities.len()
            + self.templated_policies.len()
    }

    /// Collects the policies, also through roles. Links to deleted ones are left out.
    pub fn resolve(&self, registry: &Registry, datacenter: &str) -> Sources {
        let roles = self.roles.iter().filter_map(|link| find::<Role>(registry, link));
        let mut granted = Sources::default();
        for grants in roles.map(|role| role.grants).chain([self.clone()]) {
            for id in grants.policies.iter().filter_map(|link| id_of::<Policy>(registry, link)) {
                if !granted.policies.contains_key(&id)
                    && let Some(policy) = registry.get(&document_id(Policy::KIND, &id))
                {
                    granted.policies.insert(id, policy.clone());
                }
            }
            let write = |resource, name: &str| Rule::exact(resource, name, Level::Write);
            let read_all = |resource| Rule::all(resource, Level::Read);
            for used in grants
                .templated_policies
                .iter()
                .filter(|it| applies_in(&it.datacenters, datacenter))
            {
                granted.rules.extend(
                    Template::with_name(&used.template_name)
                        .into_iter()
                        .flat_map(|it| it.rules(used.variable())),
                );
            }
            let services = grants.service_identities.iter();
            let services = services.filter(|it| applies_in(&it.datacenters, datacenter));
            let nodes = grants.node_identities.iter().filter(|it| it.datacenter == datacenter);
            // Once for all identities, of which a token can have tens of thousands.
            if services.clone().next().is_some() {
                granted.rules.extend([read_all(Resource::Service), read_all(Resource::Node)]);
            }
            if nodes.clone().next().is_some() {
                granted.rules.push(read_all(Resource::Service));
            }
            for ServiceIdentity { service_name, .. } in services {
                granted.rules.push(write(Resource::Service, service_name));
                granted.rules.push(write(Resource::Service, &sidecar_of(service_name)));
            }
            granted.rules.extend(nodes.map(|it| write(Resource::Node, &it.node_name)));
        }
        // Its stored text dates from before prepared queries.
        if granted.policies.contains_key(MANAGEMENT) {
            granted.rules.push(Rule::all(Resource::Query, Level::Write));
        }
        granted
    }

    /// Gives each link its ID, refuses links to nothing, and removes repetitions.
    pub fn bind(&mut self, registry: &Registry) -> Result<(), Refusal> {
        for used in &self.templated_policies {
            Template::with_name(&used.template_name)?.check(used.variable())?;
        }
        check_count("policies, roles and identities", self.count(), GRANTS_MAX)?;
        check_count("roles", self.roles.len(), ROLES_MAX)?;
        remove_repetitions(&mut self.service_identities);
        remove_repetitions(&mut self.node_identities);
        remove_repetitions(&mut self.templated_policies);
        bind::<Policy>(registry, &mut self.policies)?;
        bind::<Role>(registry, &mut self.roles)
    }

    /// Adds the grants to an answer, with the current names and without deleted policies and roles.
    pub fn add_to(&self, value: &mut Value, directory: &impl Directory) {
        let current = |kind, links: &[Link]| {
            Vec::from_iter(links.iter().filter_map(|link| directory.link(kind, &link.id)))
        };
        let (policies, roles) =
            (current(Policy::KIND, &self.policies), current(Role::KIND, &self.roles));
        if let Value::Object(fields) = json!(Self { policies, roles, ..self.clone() }) {
            fields.into_iter().for_each(|(name, field)| value[name] = field);
        }
    }
}

fn remove_repetitions(items: &mut Vec<impl Serialize>) {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(json::encode(item)));
}

fn bind<T: Named>(registry: &Registry, links: &mut Vec<Link>) -> Result<(), Refusal> {
    for link in std::mem::take(links) {
        let missing = || {
            Refusal::failed(format!(
                "No such ACL {} with ID or name {:?}",
                T::KIND,
                link.id.clone() + &link.name
            ))
        };
        let bound = id_of::<T>(registry, &link).and_then(|id| registry.link(T::KIND, &id));
        let bound = bound.ok_or_else(missing)?;
        if !links.contains(&bound) {
            links.push(bound);
        }
    }
    Ok(())
}

/// An object with an ID and a unique name. Its [`Link`] is the first field of its document.
pub trait Named: Clone + Default + DeserializeOwned + Serialize + Send + 'static {
    /// The beginning of the IDs of its documents.
    const KIND: &str;

    /// Decodes the body of a request.
    fn of(body: Body) -> Self;
    fn link(&self) -> Link;
    /// Checks the object alone, and gives it its stored form. Can be slow.
    fn check(&mut self) -> Result<(), Refusal>;
    /// Checks and completes its links to other objects, while commands wait.
    fn bind(&mut self, registry: &Registry) -> Result<(), Refusal>;
    /// Its fields in an answer, without the indexes.
    fn render(&self, directory: &impl Directory) -> Value;
}

/// The body of a request for a policy or a role.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Body {
    /// Must be empty, or equal the ID in the path.
    pub id: String,
    /// Unique among its kind.
    pub name: String,
    description: String,
    rules: String,
    datacenters: Vec<String>,
    policies: Vec<Link>,
    service_identities: Vec<ServiceIdentity>,
    node_identities: Vec<NodeIdentity>,
    templated_policies: Vec<TemplatedPolicy>,
}

/// Named rules.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Policy {
    link: Link,
    description: String,
    rules: String,
    /// The client's text, if `rules` is its plain form.
    #[serde(skip_serializing_if = "Option::is_none")]
    written_rules: Option<String>,
    datacenters: Vec<String>,
}

impl Policy {
    /// The policy that allows everything.
    pub fn management() -> Self {
        Self {
            link: Link { id: MANAGEMENT.to_owned(), name: "global-management".to_owned() },
            description: "Builtin Policy that grants unlimited access".to_owned(),
            rules: MANAGEMENT_RULES.to_owned(),
            ..Self::default()
        }
    }

    /// Whether a policy of [`Policy::builtins`] has this name by default, in any letter case.
    pub fn is_builtin_name(name: &str) -> bool {
        Self::builtins().iter().any(|policy| policy.link.name.eq_ignore_ascii_case(name))
    }

    /// The policies that every cluster has. Their rules cannot change.
    pub fn builtins() -> [Self; 2] {
        let read_only = Self {
            link: Link { id: READ_ONLY.to_owned(), name: "builtin/global-read-only".to_owned() },
            description: "Builtin Policy that grants unlimited read-only access to all components"
                .to_owned(),
            rules: MANAGEMENT_RULES.replace("write", "read")
                + "query_prefix \"\" { policy = \"read\" }\n",
            ..Self::default()
        };
        [Self::management(), read_only]
    }
}

impl Named for Policy {
    const KIND: &str = "policy";

    fn of(Body { id, name, description, rules, datacenters, .. }: Body) -> Self {
        Self { link: Link { id, name }, description, rules, written_rules: None, datacenters }
    }

    fn link(&self) -> Link {
        self.link.clone()
    }

    fn check(&mut self) -> Result<(), Refusal> {
        let builtin = Self::builtins().into_iter().find(|it| it.link.id == self.link.id);
        if let Some(builtin) =
            builtin.filter(|it| self.rules != it.rules || !self.datacenters.is_empty())
        {
            return Err(Refusal::failed(format!(
                "Changing the Rules or Datacenters of the builtin {} policy is not permitted",
                builtin.link.name
            )));
        }
        let plain = plain_form(&self.rules)
            .map_err(|error| Refusal::failed(format!("Failed to parse ACL rules: {error}")))?;
        if let Some(plain) = plain {
            self.written_rules = Some(std::mem::replace(&mut self.rules, plain));
        }
        Ok(())
    }

    fn bind(&mut self, _: &Registry) -> Result<(), Refusal> {
        Ok(())
    }

    fn render(&self, _: &impl Directory) -> Value {
        let Self { link: Link { id, name }, description, rules, written_rules, datacenters } = self;
        let rules = written_rules.as_ref().unwrap_or(rules);
        let datacenters = Some(datacenters).filter(|it| !it.is_empty());
        json!({ "ID": id, "Name": name, "Description": description, "Rules": rules, "Datacenters": datacenters })
    }
}

/// Named policies and identities.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Role {
    link: Link,
    description: String,
    grants: Grants,
}

impl Named for Role {
    const KIND: &str = "role";

    fn of(
        Body {
            id,
            name,
            description,
            policies,
            service_identities,
            node_identities,
            templated_policies,
            ..
        }: Body,
    ) -> Self {
        let grants = Grants {
            policies,
            roles: Vec::new(),
            service_identities,
            node_identities,
            templated_policies,
        };
        Self { link: Link { id, name }, description, grants }
    }

    fn link(&self) -> Link {
        self.link.clone()
    }

    fn check(&mut self) -> Result<(), Refusal> {
        check_holder(self)
    }

    fn bind(&mut self, registry: &Registry) -> Result<(), Refusal> {
        self.grants.bind(registry)
    }

    fn render(&self, directory: &impl Directory) -> Value {
        let mut value =
            json!({ "ID": self.link.id, "Name": self.link.name, "Description": self.description });
        self.grants.add_to(&mut value, directory);
        value
    }
}

/// The ID of the document that leads from a name to an ID.
pub fn name_kind<T: Named>() -> String {
    format!("{}-name", T::KIND)
}

/// The ID in a link, or else that of the object with its name.
pub fn id_of<T: Named>(registry: &Registry, link: &Link) -> Option<String> {
    if link.id.is_empty() {
        load(registry, &name_kind::<T>(), &link.name)
    } else {
        Some(link.id.clone())
    }
}

fn link_to<T: Named>(registry: &Registry, name: String) -> Option<Link> {
    Some(Link { id: load(registry, &name_kind::<T>(), &name)?, name })
}

fn find<T: Named>(registry: &Registry, link: &Link) -> Option<T> {
    load(registry, T::KIND, &id_of::<T>(registry, link)?)
}

/// The operations that write or delete an object and its name.
pub fn operations<T: Named>(verb: Verb, object: &T) -> [Operation; 2] {
    let Link { id, name } = object.link();
    [
        document(verb, COLLECTION, document_id(&name_kind::<T>(), &name), &id),
        document(verb, COLLECTION, document_id(T::KIND, &id), object),
    ]
}

/// A stored policy or role in an answer.
pub fn render<T: Named>(directory: &impl Directory, document: &Indexed<Document>) -> Value {
    stamped(json::stored::<T>(&document.body).render(directory), document)
}

/// Whether a rendered object links to this ID, or the ID is empty.
pub fn is_linked(object: &Value, field: &str, id: &str) -> bool {
    id.is_empty()
        || object[field].as_array().is_some_and(|links| links.iter().any(|link| link["ID"] == id))
}
