//! What pages ask for every few seconds, and SQL does not offer. None of it needs a quorum.

use quorate_sql_schema::oids;
use quorate_sql_store::Recorded;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::logins::Ticket;
use crate::reply::Refusal;
use crate::samples::Samples;
use crate::statements::Search;

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Report {
    Statements(Search),
    Sizes { database: String },
    Resources { within_ms: u64 },
    Events {},
}

pub(crate) async fn make(
    report: Report,
    samples: &Samples,
    ticket: &Ticket,
) -> Result<Value, Refusal> {
    let (store, catalog) = (samples.service.store(), samples.catalogs.best(&samples.service)?);
    ticket.check(&samples.service, &catalog)?;
    let rights = catalog.rights(ticket.role, oids::FIRST_DATABASE);
    match report {
        Report::Statements(search) => Ok(samples.workload().await.find(&search, &catalog, &rights)),
        Report::Sizes { database } => {
            // `pg_relation_size` needs no more.
            let may_connect = ticket.databases(&catalog).any(|name| name == database);
            let found = catalog.database_named(&database).filter(|_| may_connect);
            let oid = found.ok_or(Refusal::NoRight("CONNECT on the database"))?.oid;
            Ok(samples.sizes().await.of_database(&catalog, oid))
        }
        _ if !rights.acts_as(oids::MONITOR) => Err(Refusal::NoRight("the role pg_monitor")),
        Report::Resources { within_ms } => {
            let recorded = store.recent_resources(within_ms).await;
            let points = recorded.into_iter().map(|Recorded { node, unix_ms, value }| {
                json!({ "node": node, "at_ms": unix_ms, "used": value })
            });
            Ok(points.collect())
        }
        Report::Events {} => Ok(Value::clone(&*samples.events().await)),
    }
}
