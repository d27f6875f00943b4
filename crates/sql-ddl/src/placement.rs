//! ALTER SYSTEM, and the checks of rules for replicas.
//!
//! A rule that contradicts itself is an error. A rule that the present nodes cannot follow only gets a
//! warning, because nodes come and go, and a dump must load into a smaller cluster.

use std::collections::BTreeSet;

use quorate_range_placement::{NodeState, Rule};
use quorate_sql_schema::{Catalog, Object, Relation, Settings, Table};
use quorate_sql_store::{Claim, ClusterSetting, cluster_rule, rule_options, table_rule};
use quorate_sql_types::{Notice, Result, SqlState};

use crate::parts::{Notices, Writer};

/// Every session holds them, and needs room for its own.
const SETTINGS_BYTES_MAX: usize = 32 << 10;

/// Without a name, it resets all settings. The session has checked any that is no [`ClusterSetting`].
pub(crate) async fn alter_system(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    name: Option<&str>,
    value: Option<&str>,
) -> Result<()> {
    if !writer.lookup().is_superuser() {
        return Err(match name {
            Some(name) => {
                error!(INSUFFICIENT_PRIVILEGE, "permission denied to set parameter \"{name}\"")
            }
            None => error!(
                INSUFFICIENT_PRIVILEGE,
                "permission denied to perform ALTER SYSTEM RESET ALL"
            ),
        });
    }
    let setting = ClusterSetting::all().find(|setting| Some(setting.name()) == name);
    writer.locks.claim(&[Claim::Settings]).await?;
    let mut values = writer.catalog().settings().0.clone();
    match (name, value) {
        (Some(name), Some(text)) => {
            let normal = setting.map(|setting| setting.normalize(name, text)).transpose()?;
            values.insert(name.into(), normal.unwrap_or_else(|| text.into()));
            let bytes: usize = values.iter().map(|(name, text)| name.len() + text.len()).sum();
            if bytes > SETTINGS_BYTES_MAX {
                return Err(error!(
                    PROGRAM_LIMIT_EXCEEDED,
                    "the settings of the cluster exceed {SETTINGS_BYTES_MAX} bytes"
                ));
            }
        }
        (Some(name), None) => drop(values.remove(name)),
        (None, _) => values.clear(),
    }
    writer.put(Object::Settings(Settings(values).into()));
    if setting.is_some_and(ClusterSetting::is_of_rule) && value.is_some() {
        check_cluster_rule(writer, notices)?;
    }
    Ok(())
}

fn check_cluster_rule(writer: &mut Writer<'_>, notices: &mut Notices<'_>) -> Result<()> {
    let catalog = writer.catalog().clone();
    let rule = cluster_rule(writer.catalog());
    check_leader_zone(rule.leader_zone.as_deref(), &rule)?;
    warn_about_rule(writer, notices, &rule);
    let is_overruled = |relation: &&Relation| {
        let Relation::Table(table) = relation else { return false };
        check_leader_zone(own_leader_zone(table), &table_rule(&rule, table)).is_err()
    };
    if let Some(table) = catalog.all_relations().find(is_overruled) {
        let message =
            format!("the leader_zone of table \"{}\" is no longer permitted", table.name());
        warn_with_hint(
            notices,
            message,
            "It has no effect until the zones of the table include it.",
        );
    }
    Ok(())
}

/// For a table whose options for placement are new.
pub(crate) fn check_table_rule(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    table: &Table,
) -> Result<()> {
    if rule_options(table).next().is_none() {
        return Ok(());
    }
    // Any role may create those, and could use up the limit of rules.
    if writer.catalog().is_temporary(table.schema) {
        return Err(error!(
            INVALID_TABLE_DEFINITION,
            "a temporary table cannot have its own placement"
        ));
    }
    check_own_leader_zone(writer.catalog(), table)?;
    warn_about_rule(writer, notices, &table_rule(&cluster_rule(writer.catalog()), table));
    Ok(())
}

pub(crate) fn check_own_leader_zone(catalog: &Catalog, table: &Table) -> Result<()> {
    check_leader_zone(own_leader_zone(table), &table_rule(&cluster_rule(catalog), table))
}

fn warn_about_rule(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    Rule { replicas, zones, leader_zone }: &Rule,
) {
    let roster = writer.roster();
    let nodes = roster.nodes.iter().filter(|node| node.state == NodeState::Active);
    let known =
        BTreeSet::from_iter(nodes.clone().map(|node| &*node.zone).filter(|zone| !zone.is_empty()));
    let named = BTreeSet::from_iter(zones.iter().chain(leader_zone).map(String::as_str));
    for zone in named.difference(&known) {
        let hint = match Vec::from_iter(known.iter().copied()).join(", ") {
            list if list.is_empty() => "Start nodes with --zone.".to_owned(),
            list => format!("The nodes are in these zones: {list}."),
        };
        warn_with_hint(notices, format!("no node is in zone \"{zone}\""), &hint);
    }
    let permitted = nodes.filter(|node| zones.is_empty() || zones.contains(&node.zone)).count();
    if (1..*replicas).contains(&permitted) {
        let holder = if zones.is_empty() { "the cluster has" } else { "the permitted zones have" };
        let message =
            format!("{replicas} replicas need {replicas} nodes, but {holder} {permitted}");
        warn_with_hint(
            notices,
            message,
            "The cluster follows the rule once enough nodes have joined.",
        );
    }
    if replicas.is_multiple_of(2) {
        let message = format!("{replicas} replicas survive no more failures than {}", replicas - 1);
        warn_with_hint(
            notices,
            message,
            "A range needs a majority of its replicas, so choose an odd number.",
        );
    }
    if *replicas == 1 && roster.nodes.len() > 1 {
        let hint = "While that node is down, schema changes also fail in the whole cluster.";
        warn_with_hint(notices, "a single replica is lost with its node".into(), hint);
    }
}

fn warn_with_hint(notices: &mut Notices<'_>, message: String, hint: &str) {
    let mut warning = Notice::warning(SqlState::WARNING, message);
    warning.report.hint = Some(hint.into());
    notices.push(warning);
}

fn own_leader_zone(table: &Table) -> Option<&str> {
    let (_, zone) =
        rule_options(table).find(|(setting, _)| *setting == ClusterSetting::LeaderZone)?;
    Some(zone).filter(|zone| !zone.is_empty())
}

fn check_leader_zone(zone: Option<&str>, Rule { zones, .. }: &Rule) -> Result<()> {
    match zone.filter(|zone| !zones.is_empty() && zones.iter().all(|permitted| permitted != zone)) {
        None => Ok(()),
        Some(zone) => Err(error!(
            INVALID_PARAMETER_VALUE,
            "leader_zone \"{zone}\" is not among the permitted zones \"{}\"",
            zones.join(",")
        )
        .with_hint("Add it to the zones, or reset leader_zone first.")),
    }
}
