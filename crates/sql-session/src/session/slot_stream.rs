//! START_REPLICATION: moves events from a feed to the client, and its positions to the slot.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Either, select};
use quorate_sql_feed::{Detail, Event, Feed, Options, Start};
use quorate_sql_replication::{
    Output, OutputOptions, RequestedPublication, Selection, Sender, SenderSettings,
};
use quorate_sql_schema::Catalog;
use quorate_sql_store::{Lsn, SlotUse};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result, SqlError, Timestamp};

use super::Session;
use crate::environment::Environment;
use crate::slots::require_replication;
use crate::{Cause, Client, Response};

/// Milliseconds between two keepalives, and between two writes of the slot.
const TICK_MS: u64 = 1000;
/// A subscriber waits for a later position at the end of each table's copy.
const PROGRESS_MS: u64 = 500;
/// The events and messages after which other sessions run.
const STEPS_MAX: usize = 1000;

struct Stream {
    slot: SlotUse,
    feed: Feed,
    sender: Sender,
    selection: Selection,
    /// The catalog after the last commit that the feed has reported.
    reached: Arc<Catalog>,
    user: Oid,
    /// Decides whether the user may see all rows. Each tick renews it.
    present: Arc<Catalog>,
}

enum Wake {
    Tick,
    /// The result of [`Client::copy_both`].
    Client(Option<Bytes>),
    Work,
}

impl Session {
    pub(super) async fn stream_slot(
        &mut self,
        slot: &str,
        position: Lsn,
        options: OutputOptions,
        client: &mut dyn Client,
    ) -> Result<()> {
        let (environment, service) = (&self.environment, &self.environment.service);
        let mut stream = Stream::open(environment, slot, position, options).await?;
        let _endless = self.environment.interrupt.begin_stream();
        client.send(Response::CopyBoth);
        let mut tick = service.sleep(Duration::from_millis(TICK_MS));
        loop {
            stream.send(service.now(), client)?;
            stream.slot.advance(stream.sender.progress());
            environment.connection.activity().stream = Some(stream.sender.report());
            yield_now().await;
            match stream.wait(&mut tick, client).await? {
                Wake::Tick => {
                    stream.present = service.store.catalog();
                    require_replication(environment.user(), &stream.present)?;
                    if let Err(silence) = stream.sender.tick(TICK_MS) {
                        self.environment.interrupt.raise(Cause::Disconnected);
                        return Err(silence);
                    }
                    stream.slot.save().await?;
                    tick = service.sleep(Duration::from_millis(TICK_MS));
                }
                Wake::Client(Some(bytes)) => stream.sender.receive(&bytes)?,
                Wake::Client(None) => break,
                Wake::Work => {}
            }
        }
        while stream.sender.is_within_message() {
            let rest = stream.sender.next_message(service.now())?;
            client.send(response_of(rest.expect("the message has a further part")));
            client.flush().await?;
        }
        stream.slot.save().await?;
        client.send(Response::CopyDone);
        // A subscriber expects this tag before that of the command.
        client.send(Response::Complete("COPY 0"));
        Ok(())
    }
}

fn response_of(output: Output<'_>) -> Response<'_> {
    match output {
        Output::Start(start, bytes_after) => Response::CopyDataStart(start, bytes_after),
        Output::More(part) => Response::CopyDataMore(part),
    }
}

impl Stream {
    async fn open(
        environment: &Environment,
        slot: &str,
        requested: Lsn,
        options: OutputOptions,
    ) -> Result<Self> {
        // A misspelt name would otherwise move the slot past all changes.
        let (database, mut publications) = (environment.path.database, Vec::new());
        for name in options.publications {
            let oid = environment.catalog.publication_named(database, &name)?.oid;
            publications.push(RequestedPublication { name, oid });
        }
        let selection =
            Selection { database, requested: publications, has_messages: options.has_messages };
        let current = environment.slots.current_position().await?;
        if requested > current {
            return Err(SqlError::invalid_parameter(format!(
                "requested starting point {requested} is ahead of the cluster's position {current}"
            )));
        }
        let slot = environment.slots.acquire(slot).await?;
        slot.check_start(requested).await?;
        let sender = Sender::new(SenderSettings {
            selection: selection.clone(),
            is_binary: options.is_binary,
            format: environment.format.clone(),
            slot: slot.progress(),
            requested,
            current,
            timeout_ms: environment.settings.current.timeouts.silent_consumer,
            share: environment.share.clone(),
        });
        let (feeds, start) = (environment.service.feeds(), sender.report().sent.timestamp());
        let followed = selection.clone();
        let options = Options {
            start: Start::After(start),
            until: None,
            detail: Detail::EachChange,
            progress_ms: PROGRESS_MS,
            tables: Box::new(move |catalog| followed.tables(catalog)),
        };
        Ok(Self {
            feed: feeds.open(options).await?,
            reached: feeds.catalog_at(start).await?,
            selection,
            slot,
            sender,
            user: environment.user(),
            present: Arc::clone(&environment.catalog),
        })
    }

    /// Queues the messages that need no wait.
    fn send(&mut self, now: Timestamp, client: &mut dyn Client) -> Result<()> {
        for _ in 0..STEPS_MAX {
            if client.is_full() {
                break;
            } else if let Some(message) = self.sender.next_message(now)? {
                client.send(response_of(message));
            } else {
                let Some(event) = self.next_event().now_or_never() else { break };
                self.sender.accept(event?)?;
            }
        }
        Ok(())
    }

    async fn wait(
        &mut self,
        tick: &mut BoxFuture<'static, ()>,
        client: &mut dyn Client,
    ) -> Result<Wake> {
        let is_full = client.is_full();
        let work = async {
            if is_full {
                pending::<()>().await;
            } else if self.sender.is_drained() {
                let event = self.next_event().await?;
                self.sender.accept(event)?;
            }
            Ok(Wake::Work)
        };
        match select(tick, select(client.copy_both(), pin!(work))).await {
            Either::Left(_) => Ok(Wake::Tick),
            Either::Right((Either::Left((data, _)), _)) => data.map(Wake::Client),
            Either::Right((Either::Right((work, _)), _)) => work,
        }
    }

    async fn next_event(&mut self) -> Result<Event> {
        let event = self.feed.next().await?.expect("the feed has no end");
        match &event {
            Event::Begin { at, catalog } | Event::Redefinition { at, catalog }
                if !Arc::ptr_eq(catalog, &self.reached) =>
            {
                self.selection.check_commit(*at, &self.reached, catalog)?;
                self.reached = Arc::clone(catalog);
                if catalog.version() > self.present.version() {
                    self.present = Arc::clone(catalog);
                }
            }
            Event::Row { table, .. } => {
                let versions = self.present.table(table.oid).into_iter().chain([table]);
                // The publication may name a partitioned table above it.
                for secured in versions.chain(self.present.ancestors(table)) {
                    self.present.check_sees_all_rows(self.user, secured)?;
                }
            }
            _ => {}
        }
        Ok(event)
    }
}
