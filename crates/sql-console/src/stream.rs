//! Sends a page one line of JSON each second, with what it shows and its user may see.
//! `crates/console/web/src/sql/frame.ts` has the types.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use quorate_sql_schema::oids;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;

use crate::cluster::Selection;
use crate::logins::Ticket;
use crate::reply::{self, Refusal, Reply};
use crate::samples::Samples;

const INTERVAL: Duration = Duration::from_secs(1);

/// The open page.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Wish {
    Overview,
    Nodes,
    Ranges(Selection),
    Activity,
    Query,
    Feed,
}

struct Page {
    samples: Arc<Samples>,
    ticket: Arc<Ticket>,
    wish: Wish,
    /// The first slot of the charts that the page still needs.
    slot: u64,
    _place: OwnedSemaphorePermit,
}

pub(crate) async fn open(
    samples: Arc<Samples>,
    ticket: Arc<Ticket>,
    wish: Wish,
    place: OwnedSemaphorePermit,
) -> Result<Reply, Refusal> {
    let mut page = Page { samples, ticket, wish, slot: 0, _place: place };
    let first = page.frame().await?;
    // After a refusal, the page connects again and learns the reason.
    let later = stream::unfold(page, |mut page| async {
        sleep(INTERVAL).await;
        Some((page.frame().await.ok()?, page))
    });
    Ok(reply::streamed("application/x-ndjson", stream::iter([first]).chain(later).boxed()))
}

impl Page {
    /// Checks the user each time, because roles and passwords change.
    async fn frame(&mut self) -> Result<Bytes, Refusal> {
        let Self { samples, ticket, .. } = &*self;
        let catalog = samples.catalogs.best(&samples.service)?;
        ticket.check(&samples.service, &catalog)?;
        let picture = samples.picture(&catalog).await;
        // Groups are the same in all databases.
        let rights = catalog.rights(ticket.role, oids::FIRST_DATABASE);
        let is_monitor = rights.acts_as(oids::MONITOR);
        let mut frame = json!({
            "user": ticket.user,
            "own": samples.service.store().node().process().node,
            "databases": Vec::from_iter(ticket.databases(&catalog)),
            "health": picture.counts(),
        });
        if is_monitor {
            frame["cluster"] = picture.summary().clone();
        }
        match &self.wish {
            Wish::Overview if is_monitor => {
                frame["points"] = self.samples.points(&mut self.slot).await.into();
            }
            Wish::Ranges(selection) if is_monitor => {
                let sizes = samples.sizes().await;
                frame["ranges"] = picture.ranges(selection, &rights, &sizes);
            }
            Wish::Activity => frame["activity"] = samples.work().await.seen_with(&catalog, &rights),
            _ => {}
        }
        Ok(format!("{frame}\n").into())
    }
}
