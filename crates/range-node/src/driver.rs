//! The loop around the core. It reads and writes the peers' sockets itself, so a frame passes no
//! queue between threads, and each step takes everything that waits.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_net::rate_limit::RateLimit;
use quorate_range_cluster::{Access, Core, HostError, Input, Report};
use quorate_range_placement::NodeNumber;
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::lanes::Lanes;
use crate::link::Link;
use crate::shared::Shared;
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
    /// A task has orders for the core.
    Wake,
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
    core: Core,
    disk: DiskWatch,
    events: mpsc::UnboundedReceiver<Event>,
    links: BTreeMap<NodeNumber, Box<Link>>,
    /// For each link.
    unsent_bytes_max: usize,
    inputs: Vec<Input>,
    warnings: RateLimit,
    /// The peers whose detour is not logged yet, and since when they have it.
    detours: BTreeMap<NodeNumber, Instant>,
}

impl Driver {
    pub(crate) fn new(
        core: Core,
        disk: DiskWatch,
        events: mpsc::UnboundedReceiver<Event>,
        unsent_bytes_max: usize,
    ) -> Self {
        let (links, inputs, warnings, detours) = Default::default();
        Self { core, disk, events, links, unsent_bytes_max, inputs, warnings, detours }
    }

    /// `epoch` is the start of the core's clock.
    pub(crate) async fn run(
        mut self,
        shared: &Shared,
        lanes: &Lanes,
        epoch: Instant,
    ) -> Result<Infallible, HostError> {
        let mut timer = pin!(sleep_until(epoch));
        let mut tick_due = epoch;
        loop {
            self.wait(timer.as_mut()).await?;
            if timer.is_elapsed() && Instant::now() >= tick_due {
                // Together with the timers of the core.
                while tick_due <= Instant::now() {
                    tick_due += TICK;
                }
                let arriving = self.links.iter().filter(|(_, link)| link.is_within_frame());
                self.inputs.extend(arriving.map(|(&node, _)| Input::Arriving(node)));
                for access in [Access::Read, Access::Write] {
                    self.inputs.push(Input::Disk(access, self.disk.pulse(access)));
                }
                self.close_silent_links();
                for (node, _) in
                    self.detours.extract_if(.., |_, it| it.elapsed() >= DETOUR_PATIENCE)
                {
                    tracing::warn!("{}", Report::Relayed(node));
                }
            }
            let outputs = self.core.step(self.inputs.drain(..))?;
            for (node, frame) in outputs.frames {
                if let Some(link) = self.links.get_mut(&node) {
                    link.queue(frame, self.unsent_bytes_max);
                }
            }
            if let Some(roster) = outputs.roster {
                // An excluded node learns the reason when it connects again.
                self.links.retain(|&node, _| !roster.excludes(node));
                shared.learn(&roster);
            }
            lanes.submit(outputs.jobs);
            outputs.reports.iter().for_each(|report| self.report(report));
            // An early step is harmless, and cheaper than moving the timer each time.
            let deadline = tick_due.min(epoch + Duration::from_millis(outputs.deadline_ms));
            if timer.is_elapsed() || deadline < timer.deadline() {
                timer.as_mut().reset(deadline);
            }
        }
    }

    /// Sends the queued frames, and gathers inputs until a step is due.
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
        let mut is_due = timer.poll(context).is_ready();
        self.poll_links(context);
        while let Poll::Ready(Some(event)) = self.events.poll_recv(context) {
            is_due = true;
            match event {
                Event::Input(input) => self.inputs.push(input),
                Event::Wake => {}
                Event::Linked(node, link) => self.add_link(node, link),
                Event::Failed(error) => return Poll::Ready(Err(error)),
            }
        }
        if is_due || !self.inputs.is_empty() { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    fn poll_links(&mut self, context: &mut Context<'_>) {
        self.links.retain(|&node, link| {
            let result = match link.poll_send(context) {
                Poll::Ready(Err(error)) => Err(error),
                _ => link.receive(context, |frame| self.inputs.push(Input::Frame(node, frame))),
            };
            let Err(error) = result else { return true };
            if error.kind() == io::ErrorKind::InvalidData && self.warnings.report().is_some() {
                tracing::warn!("closed the connection to node {node}: {error}");
            }
            self.inputs.push(Input::Disconnected(node));
            false
        });
    }

    fn add_link(&mut self, node: NodeNumber, link: Box<Link>) {
        let old = self.links.get(&node);
        if old.is_some_and(|old| old.run != link.run && old.silent_ticks <= LIVE_TICKS_MAX) {
            if self.warnings.report().is_some() {
                tracing::warn!(
                    "refused a second process of node {node}: if this repeats, stop the process \
                     that runs on a copy of its directory"
                );
            }
        } else if self.links.insert(node, link).is_some() {
            self.inputs.push(Input::Disconnected(node));
        }
    }

    fn close_silent_links(&mut self) {
        self.links.values_mut().for_each(|link| link.silent_ticks += 1);
        let silent = self.links.extract_if(.., |_, link| link.silent_ticks > SILENT_TICKS_MAX);
        self.inputs.extend(silent.map(|(node, _)| Input::Disconnected(node)));
    }

    fn report(&mut self, report: &Report) {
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
            self.links.remove(node);
            self.inputs.push(Input::Disconnected(*node));
            if self.warnings.report().is_none() {
                return;
            }
        }
        if report.is_warning() {
            tracing::warn!("{report}");
        } else {
            tracing::info!("{report}");
        }
    }
}
