//! Reads messages and entries from the servers' metrics.

use anyhow::{Context, Result};
use testkit::http_client::try_ask;

use crate::counts::{Counts, Unit};
use crate::rig::Rig;

/// The metrics of each server, in Prometheus' text format.
pub(super) struct Pages(pub(super) Vec<String>);

impl Pages {
    pub(super) async fn fetch(rig: &Rig<'_>, addresses: &[String]) -> Result<Self> {
        let mut pages = Vec::new();
        for address in addresses {
            pages.push(rig.complete(try_ask(address, "GET", "/metrics", &[], "")).await??.body);
        }
        Ok(Self(pages))
    }

    pub(super) fn counters_of_nodes(&self) -> Result<Counts> {
        Ok(Counts::from([
            (Unit::Messages, self.sum("quorate_sql_peer_sent_messages_total")?),
            (Unit::Entries, self.sum("quorate_sql_proposals_total")?),
        ]))
    }

    pub(super) fn counters_of_members(&self, rig: &Rig<'_>) -> Result<Counts> {
        Ok(Counts::from([
            (Unit::Messages, rig.member_messages() as f64),
            (Unit::Entries, self.values("etcd_server_proposals_committed_total")?[self.leader()?]),
        ]))
    }

    /// The index of the member that leads.
    pub(super) fn leader(&self) -> Result<usize> {
        let flags = self.values("etcd_server_is_leader")?;
        flags.iter().position(|flag| *flag > 0.0).context("no member leads")
    }

    fn sum(&self, name: &str) -> Result<f64> {
        Ok(self.values(name)?.iter().sum())
    }

    fn values(&self, name: &str) -> Result<Vec<f64>> {
        let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<f64>().ok();
        let values: Option<_> = self.0.iter().map(|page| page.lines().find_map(value)).collect();
        values.with_context(|| format!("a server lacks the metric {name}"))
    }
}

#[test]
fn a_metric_that_one_server_lacks_is_an_error() {
    let pages = Pages(vec!["syncs_failed 9\nsyncs 1\nentries 5".into(), "syncs 2".into()]);
    assert_eq!(pages.sum("syncs").unwrap(), 3.0);
    assert!(pages.sum("entries").is_err());
}
