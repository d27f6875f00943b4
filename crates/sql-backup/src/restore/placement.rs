//! Restored rules for replicas. As with DDL, a rule that the nodes cannot follow only gets a warning:
//! it may say where the law permits the data, and more nodes may be about to join.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_range_placement::{NodeState, Roster, Rule};
use quorate_sql_schema::{Catalog, Object};
use quorate_sql_store::{ClusterSetting, cluster_rule, rule_options, table_rule};
use quorate_sql_types::Notice;

use crate::words::warning;

pub(super) fn remove_rules(object: &mut Object) {
    match object {
        Object::Table(table) => Arc::make_mut(table).options.retain(|option| {
            option.split_once('=').and_then(|(name, _)| ClusterSetting::of_option(name)).is_none()
        }),
        Object::Settings(settings) => {
            for setting in ClusterSetting::all().filter(|it| it.is_of_rule()) {
                Arc::make_mut(settings).0.remove(setting.name());
            }
        }
        _ => {}
    }
}

/// One warning for each obstacle, with its first subject. The catalog has the objects.
pub(super) fn warnings(objects: &[Object], catalog: &Catalog, roster: &Roster) -> Vec<Notice> {
    let (cluster, mut seen) = (cluster_rule(catalog), BTreeSet::new());
    let warn = |object: &Object| {
        let (subject, rule) = match object {
            Object::Settings(_) if cluster != Rule::default() => {
                ("the cluster".into(), cluster.clone())
            }
            Object::Table(table) if rule_options(table).next().is_some() => {
                (format!("table \"{}\"", table.name), table_rule(&cluster, table))
            }
            _ => return None,
        };
        let obstacle = obstacle(&rule, roster).filter(|it| seen.insert(it.clone()))?;
        Some(warning(format!(
            "the placement of {subject} cannot be followed: {obstacle}. Add nodes, or change the rule"
        )))
    };
    objects.iter().filter_map(warn).collect()
}

fn obstacle(Rule { replicas, zones, leader_zone }: &Rule, roster: &Roster) -> Option<String> {
    let nodes = || roster.nodes.iter().filter(|node| node.state == NodeState::Active);
    if let Some(zone) =
        zones.iter().chain(leader_zone).find(|zone| nodes().all(|it| it.zone != **zone))
    {
        return Some(format!("no node is in zone \"{zone}\""));
    }
    let permitted = nodes().filter(|it| zones.is_empty() || zones.contains(&it.zone)).count();
    (permitted < *replicas)
        .then(|| format!("{replicas} replicas need {replicas} nodes, but it has {permitted}"))
}
