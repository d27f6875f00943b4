//! The main thread's loop. It reads the peers' sockets, answers their smallest calls from memory, and keeps
//! the core's timers, so heartbeats need no other thread. Other threads [take steps too](crate::stepper).

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_net::rate_limit::RateLimit;
use quorate_raft_founding::mark::Epoch;
use quorate_range_cluster::{
    Access, Arrival, Exchange, HostError, Input, LinkEvent, Report, Sequel,
};
use quorate_range_placement::NodeNumber;
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::copies::admission::warn_of_second_process;
use crate::link::Link;
use crate::sender::Sender;
use crate::shared::Shared;
use crate::stepper::{News, Stepper};
use crate::watched_disk::DiskWatch;

/// Silence is counted in ticks, so a pause of this process does not count against its peers.
const TICK: Duration = Duration::from_millis(100);
/// A link that is silent for longer is replaced. TCP alone would back off for minutes.
const SILENT_TICKS_MAX: u32 = 15;
/// Up to this silence, a link proves that its process still runs.
const LIVE_TICKS_MAX: u32 = 5;
/// A shorter detour is normal while a node starts or joins.
const DETOUR_PATIENCE: Duration = Duration::from_secs(1);

pub(crate) enum Event {
    Input(Input),
    /// Another thread leaves a step to the driver.
    Wake,
    /// Another thread leaves the sending of frames to the driver.
    Send,
    Admitted(NodeNumber, Epoch),
    Linked(NodeNumber, Box<Link>),
    Failed(HostError),
}

/// Sends to the driver. The jobs and handshakes under way bound this queue.
#[derive(Clone)]
pub(crate) struct Events(pub(crate) mpsc::UnboundedSender<Event>);

impl Events {
    /// Drops the event if the driver has stopped.
    pub(crate) fn send(&self, event: Event) {
        let _ = self.0.send(event);
    }
}

pub(crate) struct Driver {
    stepper: Arc<Stepper>,
    exchange: Exchange,
    sender: Arc<Sender>,
    disk: DiskWatch,
    events: mpsc::UnboundedReceiver<Event>,
    links: BTreeMap<NodeNumber, Box<Link>>,
    /// Whether the sender has yet to learn of a new or closed link.
    have_links_changed: bool,
    link_events: Vec<LinkEvent>,
    inputs: Vec<Input>,
    /// Whether a timer or another thread has asked for a step.
    is_step_due: bool,
    warnings: RateLimit,
    /// The peers whose detour is not logged yet, and since when they have it.
    detours: BTreeMap<NodeNumber, Instant>,
}

impl Driver {
    pub(crate) fn new(
        stepper: Arc<Stepper>,
        exchange: Exchange,
        sender: Arc<Sender>,
        disk: DiskWatch,
        events: mpsc::UnboundedReceiver<Event>,
    ) -> Self {
        Self {
            stepper,
            exchange,
            sender,
            disk,
            events,
            links: BTreeMap::new(),
            have_links_changed: false,
            link_events: Vec::new(),
            inputs: Vec::new(),
            is_step_due: true,
            warnings: RateLimit::default(),
            detours: BTreeMap::new(),
        }
    }

    pub(crate) async fn run(mut self, shared: &Shared) -> Result<!, HostError> {
        let mut tick_due = self.stepper.epoch;
        let mut timer = pin!(sleep_until(tick_due));
        loop {
            self.wait(timer.as_mut()).await?;
            if timer.is_elapsed() && Instant::now() >= tick_due {
                // Together with the timers of the core.
                while tick_due <= Instant::now() {
                    tick_due += TICK;
                }
                self.tick();
                self.show_live_runs(shared);
            } else if self.have_links_changed {
                self.show_live_runs(shared);
            }
            self.publish_links();
            if self.receive() == Sequel::Send {
                let due = self.stepper.send(&self.sender);
                if due < timer.deadline() {
                    timer.as_mut().reset(due);
                }
                continue;
            }
            let Some((news, due)) = self.stepper.drive(&mut self.inputs, tick_due) else {
                // The error is among the events.
                continue;
            };
            self.follow(news, shared);
            if timer.is_elapsed() || due != timer.deadline() {
                timer.as_mut().reset(due);
            }
        }
    }

    fn receive(&mut self) -> Sequel {
        let has_mail = !self.link_events.is_empty()
            && self.exchange.receive(self.link_events.drain(..)) == Sequel::Step;
        let is_due = std::mem::take(&mut self.is_step_due);
        if has_mail || is_due || self.stepper.has_orders() { Sequel::Step } else { Sequel::Send }
    }

    fn tick(&mut self) {
        self.stepper.begin_tick();
        let arriving = self.links.iter().filter(|(_, link)| link.is_within_frame());
        self.link_events.extend(arriving.map(|(&node, _)| LinkEvent::Arriving(node)));
        for access in [Access::Read, Access::Write] {
            self.inputs.push(Input::Disk(access, self.disk.pulse(access)));
        }
        self.close_silent_links();
        for (node, _) in self.detours.extract_if(.., |_, since| since.elapsed() >= DETOUR_PATIENCE)
        {
            tracing::warn!("{}", Report::Relayed(node));
        }
    }

    fn follow(&mut self, news: News, shared: &Shared) {
        shared.metrics.count_core_time(news.busy);
        if let Some(roster) = news.roster {
            // An excluded node learns the reason when it connects again.
            self.links.retain(|&node, _| !roster.excludes(node));
            self.have_links_changed = true;
            self.publish_links();
            shared.learn(&roster);
        }
        if news.reports.iter().any(|report| matches!(report, Report::Trusted)) {
            shared.mark().end_doubt();
        }
        news.reports.iter().for_each(|report| self.report(report, shared));
    }

    fn show_live_runs(&self, shared: &Shared) {
        let live = self.links.iter().filter(|(_, link)| link.silent_ticks <= LIVE_TICKS_MAX);
        let runs = &mut shared.state().copies.live_runs;
        runs.clear();
        runs.extend(live.map(|(&node, link)| (node, link.run)));
    }

    fn publish_links(&mut self) {
        if std::mem::take(&mut self.have_links_changed) {
            let wires = self.links.iter().map(|(&node, link)| (node, Arc::clone(&link.wire)));
            self.sender.set_wires(wires.collect());
        }
    }

    /// Gathers events until there is something to do.
    async fn wait(&mut self, mut timer: Pin<&mut Sleep>) -> Result<(), HostError> {
        let mut polls = 0_u64;
        poll_fn(|context| {
            polls += 1;
            self.poll(context, timer.as_mut())
        })
        .await?;
        if polls == 1 {
            // The runtime looks at sockets, timers and other tasks only while this task rests.
            tokio::task::yield_now().await;
            let _ = poll_fn(|context| Poll::Ready(self.poll(context, timer.as_mut()))).await?;
        }
        Ok(())
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
        timer: Pin<&mut Sleep>,
    ) -> Poll<Result<(), HostError>> {
        self.is_step_due |= timer.poll(context).is_ready();
        self.poll_links(context);
        let mut has_event = false;
        while let Poll::Ready(Some(event)) = self.events.poll_recv(context) {
            has_event = true;
            self.is_step_due |= !matches!(event, Event::Send);
            match event {
                Event::Input(input) => self.inputs.push(input),
                Event::Wake | Event::Send => {}
                Event::Admitted(node, epoch) => {
                    self.link_events.push(LinkEvent::Admitted(node, epoch));
                }
                Event::Linked(node, link) => self.add_link(node, link),
                Event::Failed(error) => return Poll::Ready(Err(error)),
            }
        }
        let has_work = has_event || self.is_step_due || !self.link_events.is_empty();
        if has_work { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    fn poll_links(&mut self, context: &Context<'_>) {
        let mut broken = Vec::new();
        for (&node, link) in &mut self.links {
            let deliver = |frame: &[u8]| {
                self.link_events.push(LinkEvent::Frame(node, Arrival::decode(frame)));
            };
            if let Err(error) = link.poll(context, deliver) {
                if error.kind() == io::ErrorKind::InvalidData && self.warnings.report().is_some() {
                    tracing::warn!("closed the connection to node {node}: {error}");
                }
                broken.push(node);
            }
        }
        broken.into_iter().for_each(|node| self.close_link(node));
    }

    fn close_link(&mut self, node: NodeNumber) {
        self.links.remove(&node);
        self.have_links_changed = true;
        self.link_events.push(LinkEvent::Disconnected(node));
    }

    fn add_link(&mut self, node: NodeNumber, link: Box<Link>) {
        let old = self.links.get(&node);
        if old.is_some_and(|old| old.run != link.run && old.silent_ticks <= LIVE_TICKS_MAX) {
            return warn_of_second_process(node);
        }
        if link.wire.claims.is_replaced() {
            return;
        }
        self.link_events.push(LinkEvent::Admitted(node, link.wire.claims.epoch));
        self.have_links_changed = true;
        if self.links.insert(node, link).is_some() {
            self.link_events.push(LinkEvent::Disconnected(node));
        }
    }

    fn close_silent_links(&mut self) {
        self.links.values_mut().for_each(|link| link.silent_ticks += 1);
        let silent = self.links.iter().filter(|(_, link)| link.silent_ticks > SILENT_TICKS_MAX);
        for node in Vec::from_iter(silent.map(|(&node, _)| node)) {
            self.close_link(node);
        }
    }

    fn report(&mut self, report: &Report, shared: &Shared) {
        match report {
            Report::Relayed(node) => {
                self.detours.insert(*node, Instant::now());
                return;
            }
            Report::Direct(node) if self.detours.remove(node).is_some() => return,
            Report::Unreachable(node) => drop(self.detours.remove(node)),
            _ => {}
        }
        if let Report::BadFrame(node, _) = report {
            self.close_link(*node);
            if self.warnings.report().is_none() {
                return;
            }
        }
        shared.journal.record(report);
        if report.is_warning() {
            tracing::warn!("{report}");
        } else {
            tracing::info!("{report}");
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.stepper.stop();
    }
}
