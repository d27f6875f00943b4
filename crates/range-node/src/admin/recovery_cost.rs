//! What a recovery may lose, as `quorate sql recover` shows it.

use std::collections::BTreeSet;
use std::fmt;

use quorate_range_placement::{NodeNumber, RangeId};
use serde::{Deserialize, Serialize};

use super::words::{abridged, listed};
use crate::error::join;
use crate::printable;
use crate::serving_layer::SpanName;

/// How a [`SpanName`] lists the keys that hold definitions and rights.
const CATALOG: &str = "the catalog";

/// A node's answer to [`Order::Recover`](super::Order::Recover).
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Estimate {
    pub(super) cost: Cost,
    /// Always `Some`. The tag of the option is part of the format.
    pub(super) repairs: Option<Repairs>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Cost {
    pub(super) report: Report,
    /// The ranges that continue from a replica which has lost rows to damage.
    pub(super) damaged: Vec<RangeId>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) lost: Vec<NodeNumber>,
    pub(super) losses: Vec<NamedLoss>,
    /// Whether an earlier recovery has not finished.
    pub(super) is_interrupted: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NamedLoss {
    pub(super) range: Option<RangeId>,
    pub(super) keys: SpanName,
    pub(super) has_first_key: bool,
    pub(super) survivor: Option<NodeNumber>,
}

/// What becomes of the damage in the surviving copies.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Repairs {
    /// The ranges whose latest copy is damaged, and gets its rows from another one.
    pub(super) repaired: Vec<RangeId>,
    /// The keys that become empty in the others.
    pub(super) lost_keys: Vec<SpanName>,
    /// The keys that may miss their last commits, also in other ranges.
    pub(super) outdated_keys: Vec<SpanName>,
}

impl fmt::Display for Estimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { lost, losses, .. } = &self.cost.report;
        let none = Repairs::default();
        let repairs @ Repairs { repaired, .. } = self.repairs.as_ref().unwrap_or(&none);
        match (&lost[..], &losses[..]) {
            ([], _) => writeln!(f, "These ranges have no intact copy:")?,
            (_, []) => {
                return write!(f, "All ranges have a quorum without {}.", listed("node", lost));
            }
            _ => writeln!(f, "These ranges have no quorum without {}:", listed("node", lost))?,
        }
        for loss in losses {
            let remark = match loss.range {
                Some(RangeId::SYSTEM) if self.is_damaged(loss) => {
                    ". That copy is damaged, so it is created again"
                }
                _ if self.is_damaged(loss) => ". That copy is damaged, so SOME ROWS ARE LOST",
                Some(range) if repaired.contains(&range) => ". Another survivor repairs its damage",
                _ => "",
            };
            writeln!(f, "  {loss}{remark}")?;
        }
        write!(f, "{}{}", LostKeys(repairs), Summary(self))?;
        write!(
            f,
            "A transaction that wrote to these ranges may remain in part, also in other tables."
        )
    }
}

impl Estimate {
    fn is_damaged(&self, loss: &NamedLoss) -> bool {
        loss.range.is_some_and(|range| self.cost.damaged.contains(&range))
    }
}

/// All tables that may lose anything, in whole lines.
pub(super) struct Summary<'a>(pub(super) &'a Estimate);

impl fmt::Display for Summary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Estimate { cost: Cost { report: Report { lost, losses, .. }, .. }, repairs } = self.0;
        let outdated = repairs.iter().flat_map(|repairs| &repairs.outdated_keys);
        let ranges = losses.iter().map(|loss| &loss.keys);
        let emptied = losses
            .iter()
            .filter(|loss| loss.survivor.is_none() && loss.range != Some(RangeId::SYSTEM));
        let destroyed = repairs.iter().flat_map(|repairs| &repairs.lost_keys);
        let incomplete = tables_of(emptied.clone().map(|loss| &loss.keys).chain(destroyed));
        for (heading, tables) in [
            ("May lose writes", &tables_of(ranges.clone().chain(outdated.clone()))),
            ("Will lose rows of any age", &incomplete),
        ] {
            if !tables.is_empty() {
                writeln!(f, "{heading}: {}", printable(&join(&Vec::from_iter(tables), ", ")))?;
            }
        }
        // If all nodes answer, a damaged range has its whole log. But another one can lose the record
        // of a DDL, and an undamaged one is here because it has lost entries.
        let is_repaired = |range| repairs.iter().any(|it| it.repaired.contains(&range));
        let has_log =
            |loss: &NamedLoss| self.0.is_damaged(loss) || loss.range.is_some_and(is_repaired);
        let may_lose_any_write =
            !lost.is_empty() || losses.len() > 1 || !losses.iter().all(has_log);
        let has_catalog =
            losses.iter().any(|loss| loss.has_first_key) || tables_of(ranges).contains(CATALOG);
        if emptied.into_iter().any(|loss| loss.has_first_key) {
            writeln!(f, "Without the catalog, ALL DATABASES, TABLES AND ROLES ARE LOST.")
        } else if incomplete.contains(CATALOG) {
            writeln!(
                f,
                "The damage is in the catalog, so ANY DATABASE, TABLE OR ROLE MAY VANISH, with all its \
                 rows. REVOCATIONS MAY BE UNDONE. Restore a backup instead if you can, or check all rights."
            )
        } else if (has_catalog && may_lose_any_write) || tables_of(outdated).contains(CATALOG) {
            writeln!(
                f,
                "THE LAST SCHEMA CHANGES AND REVOCATIONS MAY BE UNDONE. Any table may then lose the rows \
                 that were written since. Check all rights, and run `quorate sql check`."
            )
        } else {
            Ok(())
        }
    }
}

fn tables_of<'a>(spans: impl Iterator<Item = &'a SpanName>) -> BTreeSet<&'a str> {
    spans.flat_map(|keys| &keys.tables).map(String::as_str).collect()
}

/// Some whole lines, or none.
pub(super) struct LostKeys<'a>(pub(super) &'a Repairs);

impl fmt::Display for LostKeys<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lists = [
            ("Damage has destroyed these keys, which become empty", &self.0.lost_keys),
            (
                "These keys may have lost their last writes, and show an OLDER VALUE or no row",
                &self.0.outdated_keys,
            ),
        ];
        for (heading, keys) in lists.into_iter().filter(|(_, keys)| !keys.is_empty()) {
            writeln!(f, "{heading}:")?;
            for SpanName { tables, start, end } in keys {
                let owners =
                    if tables.is_empty() { "no known table".into() } else { abridged(tables) };
                let [owners, start, end] = [&owners, start, end].map(|name| printable(name));
                writeln!(f, "  {owners}: {start} to {end}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for NamedLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SpanName { tables, start, end } = &self.keys;
        let (start, end) = (printable(start), printable(end));
        match self.range {
            Some(RangeId::SYSTEM) => write!(f, "range 1 (the system range, without rows)")?,
            Some(range) => write!(f, "range {range}, keys {start} to {end}")?,
            None => write!(f, "keys {start} to {end}")?,
        }
        if !tables.is_empty() && self.range != Some(RangeId::SYSTEM) {
            write!(f, " ({})", printable(&abridged(tables)))?;
        }
        match self.survivor {
            Some(node) => write!(f, ": continues from node {node}, and may lose its latest writes"),
            None if self.range == Some(RangeId::SYSTEM) => write!(f, ": is created again"),
            None => write!(f, ": no copy is left, so ALL ROWS ARE LOST"),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_range_placement::Span;

    use super::*;

    #[test]
    fn a_name_cannot_forge_a_line() {
        let name = || "a\nb".to_owned();
        let keys = SpanName { tables: vec![name()], start: name(), end: name() };
        let losses = vec![NamedLoss { range: None, keys, has_first_key: false, survivor: None }];
        let report = Report { lost: vec![NodeNumber(2)], losses, is_interrupted: false };
        let keys = || vec![SpanName { tables: vec![name()], start: name(), end: name() }];
        let repairs = Some(Repairs { repaired: vec![], lost_keys: keys(), outdated_keys: keys() });
        let text = Estimate { cost: Cost { report, damaged: vec![] }, repairs }.to_string();
        assert_eq!(text.matches("a\\nb").count(), 11);
    }

    #[test]
    fn any_loss_in_the_catalog_warns_of_all_tables() {
        let catalog =
            || vec![SpanName { tables: vec![CATALOG.into()], ..SpanName::raw(&Span::all()) }];
        let summary = |lost, damaged, lost_keys, outdated_keys| {
            let (range, survivor) = (Some(RangeId::FIRST), Some(NodeNumber(1)));
            let losses =
                vec![NamedLoss { range, keys: catalog().remove(0), has_first_key: true, survivor }];
            let report = Report { lost, losses, is_interrupted: false };
            let repairs = Some(Repairs { repaired: vec![], lost_keys, outdated_keys });
            Summary(&Estimate { cost: Cost { report, damaged }, repairs }).to_string()
        };
        let of_damage = |lost, keys, outdated| summary(lost, vec![RangeId::FIRST], keys, outdated);
        assert_eq!(of_damage(vec![], vec![], vec![]), "May lose writes: the catalog\n");
        assert!(of_damage(vec![], catalog(), vec![]).contains("TABLE OR ROLE MAY VANISH"));
        assert!(of_damage(vec![], vec![], catalog()).contains("Any table may then lose"));
        assert!(of_damage(vec![NodeNumber(2)], vec![], vec![]).contains("Any table may then lose"));
        assert!(summary(vec![], vec![], vec![], vec![]).contains("Any table may then lose"));
    }

    #[test]
    fn the_summary_names_what_has_no_copy_left() {
        let range = Some(RangeId::FIRST);
        let summary = |survivor, damaged: Vec<_>| {
            let keys = || SpanName { tables: vec!["t".into()], ..SpanName::raw(&Span::all()) };
            let losses = vec![NamedLoss { range, keys: keys(), has_first_key: true, survivor }];
            let lost_keys = damaged.iter().map(|_| keys()).collect();
            let repairs = Some(Repairs { lost_keys, ..Repairs::default() });
            let report = Report { lost: vec![NodeNumber(2)], losses, is_interrupted: false };
            Estimate { cost: Cost { report, damaged }, repairs }.to_string()
        };
        assert!(
            summary(None, vec![]).contains("Will lose rows of any age: t\nWithout the catalog")
        );
        let survivor = Some(NodeNumber(1));
        assert!(summary(survivor, vec![]).contains("May lose writes: t\nTHE LAST SCHEMA"));
        let damaged = summary(survivor, vec![RangeId::FIRST]);
        assert!(damaged.contains("SOME ROWS ARE LOST\nDamage has destroyed these keys"));
        assert!(
            damaged.contains("May lose writes: t\nWill lose rows of any age: t\nTHE LAST SCHEMA")
        );
    }
}
