//! `consul acl binding-rule`.

use quorate_consul_client::Request;
use serde::{Deserialize, Serialize};

use super::object::{DESCRIPTION, ID, NO_MERGE, Object, set_if_given, set_unless_empty};
use super::page::{Indexes, OUTPUT, Page, Printer};
use super::templated_policy::Variables;
use crate::frame::{Command, Failure, Flag, HTTP, Line, Outcome, SERVER};

const METHOD: Flag = Flag::value("method", "NAME", "the auth method");
const FIELDS: &[Flag] = &[
    DESCRIPTION,
    Flag::value("selector", "FILTER", "apply only to logins whose claims match"),
    Flag::value(
        "bind-type",
        "TYPE",
        "service (for a new rule, the default), node, role, policy or templated-policy",
    ),
    Flag::value("bind-name", "NAME", "what the token gets; can contain ${value.CLAIM}"),
    Flag::value("bind-vars", "name=VALUE", "the variable of a templated policy"),
];

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "acl binding-rule create",
        summary: "Create a rule that gives rights to logins",
        operands: "",
        details: "  consul acl binding-rule create -method nomad -bind-name '${value.service}'",
        flags: &[&[METHOD], FIELDS, OUTPUT, HTTP, SERVER],
        run: create,
    },
    Command {
        name: "acl binding-rule delete",
        summary: "Delete a binding rule",
        operands: "",
        details: "",
        flags: &[&[ID], HTTP, SERVER],
        run: delete,
    },
    Command {
        name: "acl binding-rule list",
        summary: "List the binding rules",
        operands: "",
        details: "",
        flags: &[&[METHOD], OUTPUT, HTTP, SERVER],
        run: list,
    },
    Command {
        name: "acl binding-rule read",
        summary: "Show a binding rule",
        operands: "",
        details: "",
        flags: &[&[ID], OUTPUT, HTTP, SERVER],
        run: read,
    },
    Command {
        name: "acl binding-rule update",
        summary: "Change a binding rule",
        operands: "",
        details: "",
        flags: &[&[ID, NO_MERGE], FIELDS, OUTPUT, HTTP, SERVER],
        run: update,
    },
];

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct BindingRule {
    #[serde(rename = "ID")]
    id: String,
    description: String,
    auth_method: String,
    selector: String,
    bind_type: String,
    bind_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    bind_vars: Option<Variables>,
    #[serde(flatten)]
    indexes: Indexes,
}

impl Object for BindingRule {
    const TITLE: &str = "Binding rule";
    const ROUTE: &str = "acl/binding-rule";
    const LIST_ROUTE: &str = "acl/binding-rules";

    fn id(&self) -> &str {
        &self.id
    }

    fn describe(&self, page: &mut Page) {
        page.field("ID", &self.id);
        self.describe_details(page);
    }

    fn describe_in_list(&self, page: &mut Page) {
        page.heading(&self.id);
        self.describe_details(page);
    }
}

impl BindingRule {
    fn new(method: &str, line: &Line) -> Result<Self, Failure> {
        line.required("bind-name")?;
        Self { auth_method: method.to_owned(), bind_type: "service".to_owned(), ..Self::default() }
            .with_flags(line)
    }

    fn with_flags(mut self, line: &Line) -> Result<Self, Failure> {
        set_unless_empty(&mut self.description, line, "description");
        set_unless_empty(&mut self.bind_type, line, "bind-type");
        set_unless_empty(&mut self.bind_name, line, "bind-name");
        set_if_given(&mut self.selector, line, "selector");
        let kept = self.bind_vars.take().filter(|_| self.bind_type == "templated-policy");
        self.bind_vars = Variables::from_flag(line, "bind-vars", '=')?.or(kept);
        Ok(self)
    }

    fn describe_details(&self, page: &mut Page) {
        page.field("AuthMethod", &self.auth_method);
        page.field("Description", &self.description);
        page.field("BindType", &self.bind_type);
        page.field("BindName", &self.bind_name);
        if let Some(Variables { name }) = &self.bind_vars {
            page.section("BindVars", &[format!("Name: {name}")]);
        }
        page.field("Selector", &self.selector);
        page.indexes(&self.indexes);
    }
}

fn create(line: &Line) -> Outcome {
    let rule = BindingRule::new(line.required("method")?, line)?;
    Printer::new(line)?.one(&rule.create(&line.agent()?)?)
}

fn read(line: &Line) -> Outcome {
    Printer::new(line)?.one(&BindingRule::with_id(&line.agent()?, line.required("id")?)?)
}

fn list(line: &Line) -> Outcome {
    let request =
        Request::get(BindingRule::LIST_ROUTE).query_if_set("authmethod", line.value("method"));
    Printer::new(line)?.all(&BindingRule::fetch_list(&line.agent()?, request)?)
}

fn update(line: &Line) -> Outcome {
    let (printer, agent) = (Printer::new(line)?, line.agent()?);
    let old = BindingRule::with_id(&agent, line.required("id")?)?;
    let new = if line.is_on("no-merge") {
        BindingRule { id: old.id, ..BindingRule::new(&old.auth_method, line)? }
    } else {
        old.with_flags(line)?
    };
    printer.one(&new.update(&agent)?)
}

fn delete(line: &Line) -> Outcome {
    let agent = line.agent()?;
    BindingRule::delete(&agent, &BindingRule::complete_id(&agent, line.required("id")?)?)
}
